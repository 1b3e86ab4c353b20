//! The checked-in corpus: a few small inputs that reach the most code, in one file per target.
//!
//! Each line is one percent-encoded input. The inputs are sorted by length and content, so a diff
//! shows only those that came or went. `fuzz/tests/replay.rs` reads the same format.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::FuzzTarget;
use crate::process;

/// Inputs of one target. Their replay is an ordinary test, which takes seconds.
const INPUTS_MAX: usize = 300;
/// Bytes of all inputs of one target.
const BYTES_MAX: usize = 1 << 20;

/// Adds each input of `corpus`, if there is one, to `dir` as a file.
pub(super) fn unpack(corpus: &Path, dir: &Path) -> Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("cannot make {}", dir.display()))?;
    let text = if corpus.exists() { fs::read_to_string(corpus)? } else { String::new() };
    for (number, line) in (1..).zip(text.lines()) {
        let input = decode(line)
            .with_context(|| format!("{}:{number}: invalid escape", corpus.display()))?;
        fs::write(dir.join(format!("line-{number}")), input)?;
    }
    Ok(())
}

fn decode(line: &str) -> Option<Vec<u8>> {
    let mut parts = line.split('%');
    let mut input = Vec::from(parts.next()?);
    for part in parts {
        let (hex, plain) = part.split_at_checked(2)?;
        input.push(u8::from_str_radix(hex, 16).ok()?);
        input.extend(plain.bytes());
    }
    Some(input)
}

fn pack(inputs: &[Vec<u8>]) -> String {
    let encode = |&byte: &u8| match byte {
        b'!'..=b'~' if byte != b'%' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    inputs.iter().flat_map(|input| input.iter().map(encode).chain(["\n".into()])).collect()
}

/// Replaces the target's corpus with the fewest inputs that reach the same code, or with a sample
/// if those are too many. `scratch` has the unpacked corpus and the new inputs.
pub(super) fn minimize(fuzzer: &FuzzTarget<'_>, scratch: &Path) -> Result<()> {
    let merged = scratch.with_extension("merged");
    if merged.exists() {
        fs::remove_dir_all(&merged)?;
    }
    fs::create_dir_all(&merged).with_context(|| format!("cannot make {}", merged.display()))?;
    let mut merge = fuzzer.command();
    merge.arg("-set_cover_merge=1").arg(&merged).arg(fuzzer.inputs("seeds"));
    process::run(merge.arg(scratch))?;
    let (inputs, corpus) = (sample(&merged)?, fuzzer.corpus());
    fs::write(&corpus, pack(&inputs))
        .with_context(|| format!("cannot write {}", corpus.display()))?;
    let (count, bytes) = (inputs.len(), inputs.iter().map(Vec::len).sum::<usize>());
    eprintln!("xtask: {}: the corpus has {count} inputs, {bytes} bytes", fuzzer.target);
    // Remove the directory if it is empty.
    let _ = fs::remove_dir(fuzzer.inputs("regressions"));
    Ok(())
}

/// A folder's inputs within the bounds, sorted: all of them, or an even sample of every length.
fn sample(dir: &Path) -> Result<Vec<Vec<u8>>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir)? {
        all.push(fs::read(entry?.path())?);
    }
    all.sort_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
    let count = all.len().min(INPUTS_MAX);
    let chosen = (0..count).filter_map(|index| all.get(index * all.len() / count).cloned());
    let mut bytes = 0;
    let within = chosen.take_while(|input| {
        bytes += input.len();
        bytes <= BYTES_MAX
    });
    Ok(within.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_spans_all_lengths() {
        let dir = tempfile::tempdir().unwrap();
        for length in 0..(2 * INPUTS_MAX) {
            fs::write(dir.path().join(format!("{length}")), vec![b'x'; length]).unwrap();
        }
        let lengths: Vec<_> = sample(dir.path()).unwrap().iter().map(Vec::len).collect();
        assert_eq!(lengths, (0..INPUTS_MAX).map(|index| 2 * index).collect::<Vec<_>>());
    }

    #[test]
    fn any_bytes_survive_packing() {
        let (corpus, dir) = (tempfile::NamedTempFile::new().unwrap(), tempfile::tempdir().unwrap());
        let inputs = [Vec::new(), b"%41 \r".to_vec(), (0..=255).collect()];
        fs::write(&corpus, pack(&inputs)).unwrap();
        unpack(corpus.path(), dir.path()).unwrap();
        assert_eq!(sample(dir.path()).unwrap(), inputs);
    }

    #[test]
    fn repacking_leaves_each_corpus_unchanged() {
        for corpus in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../fuzz/corpus")).unwrap()
        {
            let (corpus, dir) = (corpus.unwrap().path(), tempfile::tempdir().unwrap());
            unpack(&corpus, dir.path()).unwrap();
            let repacked = pack(&sample(dir.path()).unwrap());
            assert!(repacked == fs::read_to_string(&corpus).unwrap(), "{}", corpus.display());
        }
    }
}
