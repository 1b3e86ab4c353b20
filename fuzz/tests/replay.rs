//! Replays every seed, corpus input and regression through its target.
//!
//! What libFuzzer found interesting once runs on every machine and toolchain; what it found wrong
//! once stays found.

use std::fs;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use tollgate_fuzz::{TARGETS, Target};

/// As `cargo xtask fuzz` keeps them, so that replaying stays a matter of seconds.
const CORPUS_FILES_MAX: usize = 300;
const CORPUS_BYTES_MAX: usize = 1 << 20;

fn input_dir(kind: &str, target: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(kind).join(target)
}

/// The files of a folder with their contents, by name; a folder that is not there has none.
fn files(dir: &Path) -> io::Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut files = Vec::new();
    if dir.is_dir() {
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            files.push((path.clone(), fs::read(path)?));
        }
    }
    files.sort();
    Ok(files)
}

fn replay(name: &str, run: Target) -> io::Result<()> {
    let mut inputs = files(&input_dir("seeds", name))?;
    assert!(!inputs.is_empty(), "no seeds");
    inputs.extend(files(&input_dir("corpus", name))?);
    inputs.extend(files(&input_dir("regressions", name))?);
    let breaks = |input: &Vec<u8>| catch_unwind(AssertUnwindSafe(|| run(input))).is_err();
    let broken: Vec<_> =
        inputs.iter().filter(|(_, input)| breaks(input)).map(|(path, _)| path).collect();
    assert!(broken.is_empty(), "of {} inputs these break a promise: {broken:?}", inputs.len());
    Ok(())
}

#[test]
fn rls_corpus_replays_cleanly() -> io::Result<()> {
    replay("rls", tollgate_fuzz::rls)
}

#[test]
fn json_corpus_replays_cleanly() -> io::Result<()> {
    replay("json", tollgate_fuzz::json)
}

#[test]
fn ratelimit_corpus_replays_cleanly() -> io::Result<()> {
    replay("ratelimit", tollgate_fuzz::ratelimit)
}

#[test]
fn config_corpus_replays_cleanly() -> io::Result<()> {
    replay("config", tollgate_fuzz::config)
}

#[test]
fn xds_corpus_replays_cleanly() -> io::Result<()> {
    replay("xds", tollgate_fuzz::xds)
}

#[test]
fn native_corpus_replays_cleanly() -> io::Result<()> {
    replay("native", tollgate_fuzz::native)
}

#[test]
fn native_json_corpus_replays_cleanly() -> io::Result<()> {
    replay("native_json", tollgate_fuzz::native_json)
}

#[test]
fn path_corpus_replays_cleanly() -> io::Result<()> {
    replay("path", tollgate_fuzz::path)
}

#[test]
fn jwt_corpus_replays_cleanly() -> io::Result<()> {
    replay("jwt", tollgate_fuzz::jwt)
}

#[test]
fn keys_corpus_replays_cleanly() -> io::Result<()> {
    replay("keys", tollgate_fuzz::keys)
}

#[test]
fn xfcc_corpus_replays_cleanly() -> io::Result<()> {
    replay("xfcc", tollgate_fuzz::xfcc)
}

#[test]
fn authorize_corpus_replays_cleanly() -> io::Result<()> {
    replay("authorize", tollgate_fuzz::authorize)
}

#[test]
fn edge_corpus_replays_cleanly() -> io::Result<()> {
    replay("edge", tollgate_fuzz::edge)
}

#[test]
fn targets_have_binaries_and_small_corpora() -> io::Result<()> {
    let manifest = fs::read_to_string(input_dir("run", "Cargo.toml"))?;
    assert_eq!(manifest.matches("[[bin]]").count(), TARGETS.len());
    for (name, _) in TARGETS {
        assert!(manifest.contains(&format!("name = \"{name}\"")), "fuzz/run has no {name}");
        let corpus = files(&input_dir("corpus", name))?;
        let bytes: usize = corpus.iter().map(|(_, input)| input.len()).sum();
        assert!(corpus.len() <= CORPUS_FILES_MAX, "{name}: {} files", corpus.len());
        assert!(bytes <= CORPUS_BYTES_MAX, "{name}: {bytes} bytes");
    }
    Ok(())
}

#[test]
fn body_corpus_replays_cleanly() -> io::Result<()> {
    replay("body", tollgate_fuzz::body)
}

#[test]
fn rls_view_corpus_replays_cleanly() -> io::Result<()> {
    replay("rls_view", tollgate_fuzz::rls_view)
}

#[test]
fn authz_view_corpus_replays_cleanly() -> io::Result<()> {
    replay("authz_view", tollgate_fuzz::authz_view)
}

#[test]
fn check_view_corpus_replays_cleanly() -> io::Result<()> {
    replay("check_view", tollgate_fuzz::check_view)
}

#[test]
fn upstream_response_corpus_replays_cleanly() -> io::Result<()> {
    replay("upstream_response", tollgate_fuzz::upstream_response)
}
