//! Replays every seed, corpus input and regression through its target.
//!
//! The inputs that libFuzzer found then run on every machine and toolchain.

use std::fs;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;
use tollgate_fuzz::{TARGETS, Target};

/// As `cargo xtask fuzz` keeps them, so that replaying stays a matter of seconds.
const CORPUS_INPUTS_MAX: usize = 300;
const CORPUS_BYTES_MAX: usize = 1 << 20;

fn input_dir(kind: &str, target: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(kind).join(target)
}

/// The files of a folder with their contents, by name; a folder that is not there has none.
fn files(dir: &Path) -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut files = Vec::new();
    if dir.is_dir() {
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            files.push((path.display().to_string(), fs::read(path)?));
        }
    }
    files.sort();
    Ok(files)
}

/// A target's corpus, if it has one: one percent-encoded input per line, named `FILE:LINE`.
fn corpus(target: &str) -> io::Result<Vec<(String, Vec<u8>)>> {
    let path = input_dir("corpus", target).with_extension("txt");
    let text = if path.exists() { fs::read_to_string(&path)? } else { String::new() };
    let input = |(number, line)| {
        (format!("{}:{number}", path.display()), percent_decode_str(line).collect())
    };
    Ok((1..).zip(text.lines()).map(input).collect())
}

fn replay(name: &str, run: Target) -> io::Result<()> {
    let mut inputs = files(&input_dir("seeds", name))?;
    assert!(!inputs.is_empty(), "no seeds");
    inputs.extend(corpus(name)?);
    inputs.extend(files(&input_dir("regressions", name))?);
    let breaks = |input: &Vec<u8>| catch_unwind(AssertUnwindSafe(|| run(input))).is_err();
    let broken: Vec<_> =
        inputs.iter().filter(|(_, input)| breaks(input)).map(|(path, _)| path).collect();
    assert!(broken.is_empty(), "of {} inputs these break a promise: {broken:?}", inputs.len());
    Ok(())
}

/// Defines a test for each target, so that they run side by side.
macro_rules! replay_tests {
    ($($target:ident)*) => {
        const REPLAYED: &[&str] = &[$(stringify!($target)),*];

        mod corpus_replays_cleanly {$(
            #[test]
            fn $target() -> std::io::Result<()> {
                super::replay(stringify!($target), tollgate_fuzz::$target)
            }
        )*}
    };
}

replay_tests! {
    access_log test_file
    rls json ratelimit config xds native native_json path jwt keys xfcc authorize edge body rls_view
    authz_view check_view upstream_response usage link authorize_json openapi
}

#[test]
#[should_panic(expected = "corpus/rls.txt:1\"")]
fn failing_input_is_named_by_line() {
    replay("rls", |_| std::panic::resume_unwind(Box::new(()))).unwrap();
}

#[test]
fn targets_have_binaries_and_small_corpora() -> io::Result<()> {
    let manifest = fs::read_to_string(input_dir("run", "Cargo.toml"))?;
    assert_eq!(manifest.matches("[[bin]]").count(), TARGETS.len());
    for (name, _) in TARGETS {
        assert!(manifest.contains(&format!("name = \"{name}\"")), "fuzz/run has no {name}");
        assert!(REPLAYED.contains(&name), "no test replays {name}");
        let corpus = corpus(name)?;
        let bytes: usize = corpus.iter().map(|(_, input)| input.len()).sum();
        assert!(corpus.len() <= CORPUS_INPUTS_MAX, "{name}: {} inputs", corpus.len());
        assert!(bytes <= CORPUS_BYTES_MAX, "{name}: {bytes} bytes");
    }
    Ok(())
}
