//! Minimizes the checked-in corpus to a few small inputs with the same coverage.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::FuzzTarget;
use crate::process;

/// Files of one target. Their replay is an ordinary test, which takes seconds.
const FILES_MAX: usize = 300;
/// Bytes of all files of one target.
const BYTES_MAX: u64 = 1 << 20;

/// Replaces the target's corpus with the fewest inputs of it and of `scratch` that reach the same
/// code; where there are too many, with a sample of them.
pub(super) fn minimize(fuzzer: &FuzzTarget<'_>, scratch: &Path) -> Result<()> {
    let merged = scratch.with_extension("merged");
    if merged.exists() {
        fs::remove_dir_all(&merged)?;
    }
    fs::create_dir_all(&merged).with_context(|| format!("cannot make {}", merged.display()))?;
    let corpus = fuzzer.inputs("corpus");
    let mut merge = fuzzer.command();
    merge.arg("-set_cover_merge=1").arg(&merged).arg(fuzzer.inputs("seeds"));
    merge.args([&corpus, scratch].into_iter().filter(|dir| dir.is_dir()));
    process::run(&mut merge)?;
    let selected = sample(&merged)?;
    let count = selected.len();
    if corpus.exists() {
        fs::remove_dir_all(&corpus)?;
    }
    fs::create_dir_all(&corpus)?;
    let mut bytes = 0;
    for (length, path) in selected {
        let name = path.file_name().unwrap_or_default();
        fs::copy(&path, corpus.join(name))
            .with_context(|| format!("cannot copy {}", path.display()))?;
        bytes += length;
    }
    eprintln!("xtask: {}: the corpus has {count} files, {bytes} bytes", fuzzer.target);
    // Remove the directory if it is empty.
    let _ = fs::remove_dir(fuzzer.inputs("regressions"));
    Ok(())
}

/// Files of a folder within the bounds, with their lengths: all of them, or an even sample of every
/// length.
fn sample(dir: &Path) -> Result<Vec<(u64, PathBuf)>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        all.push((entry.metadata()?.len(), entry.path()));
    }
    all.sort();
    let count = all.len().min(FILES_MAX);
    let chosen = (0..count).filter_map(|index| all.get(index * all.len() / count).cloned());
    let mut bytes = 0;
    let within = chosen.take_while(|(length, _)| {
        bytes += length;
        bytes <= BYTES_MAX
    });
    Ok(within.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_spans_all_lengths() {
        let dir = std::env::temp_dir().join(format!("xtask-corpus-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        for length in 0..(2 * FILES_MAX) {
            fs::write(dir.join(format!("{length}")), vec![b'x'; length]).unwrap();
        }
        let lengths: Vec<u64> =
            sample(&dir).unwrap().into_iter().map(|(length, _)| length).collect();
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(lengths, (0..FILES_MAX as u64).map(|index| 2 * index).collect::<Vec<_>>());
    }
}
