//! The files that name the members whose data fences this one.
//!
//! Each has a line with `#` and a CRC-32, and then one name a line. There are two, because a missing
//! file means that nothing fences the member.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use crate::backup::CLAIMANTS;
use crate::durable::write_atomic;
use crate::meta::{MEMBERS_MAX, NAME_BYTES_MAX, is_valid_name};

const FILE_BYTES_MAX: usize = (2 * MEMBERS_MAX + 1) * (NAME_BYTES_MAX + 1);

/// Reads the names in both files, and repairs one from the other.
pub(super) fn load(dir: &Path) -> io::Result<Vec<String>> {
    let [first, copy] = CLAIMANTS.map(|name| read(&dir.join(name)));
    let files = [first?, copy?];
    let intact = files.iter().flatten().filter_map(|text| decode(text));
    let mut names: BTreeSet<_> = intact.flat_map(str::lines).collect();
    match &files {
        [None, None] => return Ok(Vec::new()),
        // Earlier versions wrote one file without a checksum.
        [Some(text), None] if text.lines().all(is_valid_name) => names.extend(text.lines()),
        _ if names.is_empty() => {
            return Err(io::Error::other(format!(
                "the files `{}` and `{}` are damaged; they name members that store other data; \
                 start those members, and then delete both files",
                CLAIMANTS[0], CLAIMANTS[1]
            )));
        }
        _ => {}
    }
    let names = Vec::from_iter(names.into_iter().map(str::to_owned));
    store(dir, &names)?;
    Ok(names)
}

pub(super) fn store(dir: &Path, names: &[String]) -> io::Result<()> {
    for file in CLAIMANTS {
        if !names.is_empty() {
            write_atomic(dir, file, encode(&names.join("\n")).as_bytes())?;
        } else if dir.join(file).try_exists()? {
            fs::remove_file(dir.join(file))?;
        }
    }
    File::open(dir)?.sync_all()
}

fn read(path: &Path) -> io::Result<Option<String>> {
    if !path.try_exists()? {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

fn encode(names: &str) -> String {
    format!("#{:08x}\n{names}", crc32fast::hash(names.as_bytes()))
}

fn decode(text: &str) -> Option<&str> {
    text.split_once('\n').map(|(_, names)| names).filter(|names| encode(names) == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_lifts_no_fence() {
        let dir = tempfile::tempdir().unwrap();
        let paths = CLAIMANTS.map(|name| dir.path().join(name));
        let names = ["b", "c"].map(String::from);
        store(dir.path(), &names).unwrap();
        let whole = fs::read(&paths[0]).unwrap();
        let changed = |at: usize, byte: u8| [&whole[..at], &[byte], &whole[at + 1..]].concat();
        let harms = |at: usize| [whole[..at].to_vec(), changed(at, 0), changed(at, whole[at] ^ 1)];
        for damaged in (0..whole.len()).flat_map(harms) {
            paths.iter().for_each(|path| fs::write(path, &damaged).unwrap());
            assert!(load(dir.path()).unwrap_err().to_string().contains(CLAIMANTS[1]));
            fs::write(&paths[1], &whole).unwrap();
            assert_eq!(load(dir.path()).unwrap(), names);
        }
        for path in &paths {
            fs::remove_file(path).unwrap();
            assert_eq!(load(dir.path()).unwrap(), names);
            fs::write(path, encode("b")).unwrap();
            assert_eq!(load(dir.path()).unwrap(), names);
        }
        store(dir.path(), &[]).unwrap();
        assert!(load(dir.path()).unwrap().is_empty());
    }

    #[test]
    fn file_without_a_checksum_is_migrated() {
        for text in ["", "b\nc"] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join(CLAIMANTS[0]), text).unwrap();
            for _ in 0..2 {
                assert_eq!(load(dir.path()).unwrap().join("\n"), text);
            }
        }
    }
}
