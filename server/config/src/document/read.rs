//! Reads a file's text with a size limit.
//!
//! The bound holds whatever the file system says about the length: the file may be a pipe, or grow
//! while it is read. What a node reads again and again must be a regular file: a pipe gives its
//! text once, and opening one waits for a writer.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};
use tollgate_runtime::files::open_regular;

use super::{FILE_BYTES_MAX, encoding};
use crate::report::Issue;

/// The text of the file at `path`, which may be a pipe.
///
/// # Errors
/// The file cannot be read, is larger than [`FILE_BYTES_MAX`], or is no text.
pub(crate) fn read(path: &Path) -> Result<String, Issue> {
    read_from(path, File::open(path))
}

/// As [`read`], for what is read again later.
///
/// # Errors
/// As for [`read`]. Anything but a regular file is refused without being opened.
pub(crate) fn read_regular(path: &Path) -> Result<String, Issue> {
    read_from(path, open_regular(path))
}

/// Like [`read_regular`], with the first 48 bits of the SHA-256 of the file's bytes.
pub(crate) fn read_hashed(path: &Path) -> Result<(String, u64), Issue> {
    let source = path.display().to_string();
    let bytes =
        read_bytes(open_regular(path)).map_err(|message| Issue::with_file(&source, message))?;
    let hash =
        digest(&SHA256, &bytes).as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes);
    Ok((encoding::decode(&source, bytes)?, hash >> 16))
}

fn read_from(path: &Path, opened: io::Result<File>) -> Result<String, Issue> {
    let source = path.display().to_string();
    let bytes = read_bytes(opened).map_err(|message| Issue::with_file(&source, message))?;
    encoding::decode(&source, bytes)
}

fn read_bytes(opened: io::Result<File>) -> Result<Vec<u8>, String> {
    let unreadable = |error| format!("cannot read the file: {error}");
    let file = opened.map_err(unreadable)?;
    if file.metadata().map_err(unreadable)?.is_dir() {
        return Err("expected a file, found a directory".to_owned());
    }
    let mut bytes = Vec::new();
    let bound = FILE_BYTES_MAX as u64 + 1;
    file.take(bound).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(format!("the file is larger than the maximum of {} MiB", FILE_BYTES_MAX >> 20));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn message_for(bytes: &[u8]) -> String {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.yaml");
        fs::write(&path, bytes).unwrap();
        let issue = read(&path).unwrap_err();
        assert_eq!(*issue.source, *path.display().to_string());
        format!("{}:{} {}", issue.line, issue.column, issue.message)
    }

    #[test]
    fn oversized_file_is_rejected() {
        let fits = vec![b' '; FILE_BYTES_MAX];
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.yaml");
        fs::write(&path, &fits).unwrap();
        assert_eq!(read(&path).unwrap().len(), FILE_BYTES_MAX);
        let error = message_for(&[fits, vec![b' ']].concat());
        assert!(error.starts_with("0:0 ") && error.contains("4 MiB"), "{error}");
    }

    #[test]
    fn read_regular_rejects_pipe_without_blocking() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pipe");
        let status = std::process::Command::new("mkfifo").arg(&path).status().unwrap();
        assert!(status.success());
        let error = read_regular(&path).unwrap_err().message;
        assert!(error.contains(&open_regular(&path).unwrap_err().to_string()), "{error}");
        assert!(read_regular(Path::new("/dev/null")).is_err());
        let writer = std::thread::spawn({
            let path = path.clone();
            move || fs::write(path, "domain: d")
        });
        assert_eq!(read(&path).unwrap(), "domain: d");
        writer.join().unwrap().unwrap();
    }

    #[test]
    fn directory_and_missing_file_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        for read in [read, read_regular] {
            assert!(read(dir.path()).unwrap_err().message.contains("directory"));
        }
        let missing = read(&dir.path().join("none")).unwrap_err();
        assert!(missing.message.contains("os error 2"), "{}", missing.message);
    }
}
