//! Hashes the configuration file and the files and directories it lists.
//!
//! Hashing never fails: validation is up to the loader.

use std::hash::Hasher as _;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use siphasher::sip::SipHasher13;
use tollgate_config::{included_paths, ratelimit};
use tollgate_runtime::files::open_regular;

/// Bytes hashed per file; more than the loader accepts.
const FILE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Bytes that are read at once.
const CHUNK_BYTES: usize = 64 * 1024;

/// A hash of the configuration's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ContentHash {
    /// `tollgate.yaml` and what it includes; the same for every configuration that is in no file.
    config: u64,
    /// The files that it lists, in their order, with their names.
    listed: u64,
    /// The files that `${file:…}` names. Not part of [`Self::hash`], which is shown and would let
    /// its reader test guesses of a secret.
    referenced: u64,
}

impl ContentHash {
    /// Hashes the file at `config`, if any, what it includes now, and everything in `listed`.
    pub(super) fn from_files(config: Option<&Path>, listed: &[PathBuf]) -> Self {
        let files = ratelimit::files(listed);
        let config = config.map(|main| [vec![main.to_owned()], included_paths(main)].concat());
        let config = config.unwrap_or_default();
        Self { config: hash(&config), listed: hash(&files), referenced: hash(&[]) }
    }

    /// Also hashes the files that `${file:…}` names.
    pub(super) fn with_referenced(self, files: &[PathBuf]) -> Self {
        Self { referenced: hash(files), ..self }
    }

    /// Hashes in-memory `text`.
    pub(super) fn from_text(text: &str) -> Self {
        let mut hasher = SipHasher13::new();
        hasher.write(text.as_bytes());
        Self { config: hasher.finish(), listed: hash(&[]), referenced: hash(&[]) }
    }

    /// Whether the configuration itself is the same, whatever it lists.
    pub(super) fn is_same_config(self, other: Self) -> bool {
        self.config == other.config
    }

    /// One number for operators to compare.
    pub(super) fn hash(self) -> u64 {
        let mut hasher = SipHasher13::new();
        write_number(&mut hasher, self.config);
        write_number(&mut hasher, self.listed);
        hasher.finish()
    }
}

/// Hashes the names and bytes of `files` in order. Directories are left out, so nodes with
/// different mounts agree.
fn hash(files: &[PathBuf]) -> u64 {
    // Constant keys: the number compares contents over time and between nodes, it guards nothing.
    let mut hasher = SipHasher13::new();
    let mut chunk = vec![0; CHUNK_BYTES];
    for path in files {
        let name = path.file_name().unwrap_or_default().as_encoded_bytes();
        write_number(&mut hasher, name.len() as u64);
        hasher.write(name);
        let length = write_file(&mut hasher, path, &mut chunk);
        // An unreadable file hashes unlike any readable one.
        write_number(&mut hasher, length.unwrap_or(u64::MAX));
    }
    hasher.finish()
}

fn write_file(hasher: &mut SipHasher13, path: &Path, chunk: &mut [u8]) -> std::io::Result<u64> {
    let mut file = open_regular(path)?.take(FILE_BYTES_MAX);
    let mut length = 0;
    loop {
        let read = file.read(chunk)?;
        if read == 0 {
            return Ok(length);
        }
        hasher.write(chunk.get(..read).unwrap_or_default());
        length += read as u64;
    }
}

fn write_number(hasher: &mut SipHasher13, number: u64) {
    hasher.write(&number.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    struct Files(tempfile::TempDir);

    impl Files {
        fn new(files: &[(&str, &str)]) -> Self {
            let dir = Self(tempfile::tempdir().unwrap());
            for (name, text) in files {
                dir.write(name, text);
            }
            dir
        }

        fn write(&self, name: &str, text: &str) {
            let path = self.0.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }

        fn content(&self) -> ContentHash {
            ContentHash::from_files(
                Some(&self.0.path().join("t.yaml")),
                &[self.0.path().join("limits")],
            )
        }
    }

    const FILES: [(&str, &str); 3] =
        [("t.yaml", "t"), ("limits/b.yaml", "b"), ("limits/a.yaml", "a")];

    #[test]
    fn hash_is_independent_of_directory() {
        let (one, other) = (Files::new(&FILES), Files::new(&FILES));
        assert_eq!(one.content(), other.content());
        // Operators compare it between nodes, whose versions may differ.
        assert_eq!(one.content().hash(), 1_131_777_386_614_206_691);
    }

    #[test]
    fn bytes_and_names_change_the_hash() {
        let base = Files::new(&FILES);
        let before = base.content();
        let edits: [(&str, &str); 4] = [
            ("limits/a.yaml", "A"),
            ("limits/a.yaml", "ab"),
            ("limits/c.yaml", ""),
            ("t.yaml", "tt"),
        ];
        for (name, text) in edits {
            let files = Files::new(&FILES);
            files.write(name, text);
            let after = files.content();
            assert_ne!(after.hash(), before.hash(), "{name}");
            assert_eq!(after.is_same_config(before), name != "t.yaml");
        }
        // Bytes that move from one file to the next.
        let moved = Files::new(&[("t.yaml", "t"), ("limits/a.yaml", ""), ("limits/b.yaml", "ab")]);
        assert_ne!(moved.content(), before);
    }

    #[test]
    fn ignored_files_keep_the_hash() {
        let files = Files::new(&FILES);
        let before = files.content();
        files.write("limits/.a.yaml.swp", "x");
        files.write("limits/inner/d.yaml", "x");
        files.write("beside.yaml", "x");
        assert_eq!(files.content(), before);
    }

    #[test]
    fn fifo_is_unreadable_without_blocking() {
        let files = Files::new(&[("limits/a.yaml", "a")]);
        let missing = files.content();
        let pipe = files.0.path().join("t.yaml");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        assert_eq!(files.content(), missing);
    }

    #[test]
    fn missing_file_differs_from_empty() {
        let files = Files::new(&[("limits/a.yaml", "a")]);
        let missing = files.content();
        files.write("t.yaml", "");
        assert_ne!(files.content(), missing);
        fs::remove_file(files.0.path().join("t.yaml")).unwrap();
        assert_eq!(files.content(), missing);
    }
}
