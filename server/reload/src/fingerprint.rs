//! Detects file changes from metadata alone: paths, link targets, modification times and lengths.
//!
//! A change that preserves all of these is caught only by file system events.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use tollgate_config::ratelimit;

/// Metadata of the configuration's files and directories.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct FileFingerprints(Vec<(PathBuf, Option<Fingerprint>)>);

/// Metadata of one path.
#[derive(Debug, PartialEq, Eq)]
struct Fingerprint {
    resolved: PathBuf,
    modified: Option<SystemTime>,
    length: u64,
}

impl FileFingerprints {
    /// Fingerprints `file`, if any, and everything in `listed`.
    pub(super) fn capture(file: Option<&Path>, listed: &[PathBuf]) -> Self {
        let mut paths: Vec<_> = file.map(ToOwned::to_owned).into_iter().collect();
        paths.extend(listed.iter().cloned());
        paths.extend(ratelimit::files(listed));
        let fingerprint = |path: PathBuf| {
            let fingerprint = fingerprint(&path);
            (path, fingerprint)
        };
        Self(paths.into_iter().map(fingerprint).collect())
    }
}

fn fingerprint(path: &Path) -> Option<Fingerprint> {
    let metadata = fs::metadata(path).ok()?;
    Some(Fingerprint {
        resolved: fs::canonicalize(path).ok()?,
        modified: metadata.modified().ok(),
        length: metadata.len(),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    struct Files(tempfile::TempDir);

    impl Files {
        fn new() -> Self {
            let files = Self(tempfile::tempdir().unwrap());
            fs::create_dir(files.path("limits")).unwrap();
            fs::write(files.path("tollgate.yaml"), "a").unwrap();
            fs::write(files.path("limits/a.yaml"), "a").unwrap();
            files
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn fingerprints(&self) -> FileFingerprints {
            FileFingerprints::capture(Some(&self.path("tollgate.yaml")), &[self.path("limits")])
        }

        /// Sets the time by hand: two writes of a test may fall into one tick of the file system.
        fn set_mtime(&self, name: &str, seconds: u64) {
            let file = fs::File::options().write(true).open(self.path(name)).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
        }
    }

    #[test]
    fn untouched_files_keep_their_fingerprint() {
        let files = Files::new();
        assert_eq!(files.fingerprints(), files.fingerprints());
    }

    #[test]
    fn detects_length_or_mtime_change() {
        for name in ["tollgate.yaml", "limits/a.yaml"] {
            let files = Files::new();
            files.set_mtime(name, 1);
            let before = files.fingerprints();
            files.set_mtime(name, 2);
            assert_ne!(files.fingerprints(), before, "{name}");
            files.set_mtime(name, 1);
            assert_eq!(files.fingerprints(), before, "{name}");
            fs::write(files.path(name), "longer").unwrap();
            files.set_mtime(name, 1);
            assert_ne!(files.fingerprints(), before, "{name}");
        }
    }

    #[test]
    fn detects_added_or_removed_file() {
        let files = Files::new();
        let before = files.fingerprints();
        fs::write(files.path("limits/b.yaml"), "b").unwrap();
        let with_another = files.fingerprints();
        assert_ne!(with_another, before);
        fs::remove_file(files.path("limits/a.yaml")).unwrap();
        assert_ne!(files.fingerprints(), with_another);
        fs::remove_file(files.path("tollgate.yaml")).unwrap();
        files.fingerprints();
    }

    #[cfg(unix)]
    #[test]
    fn detects_changed_symlink_target() {
        use std::os::unix::fs::symlink;

        let files = Files::new();
        for version in ["..1", "..2"] {
            fs::create_dir(files.path("limits").join(version)).unwrap();
            fs::write(files.path("limits").join(version).join("k.yaml"), "k").unwrap();
            files.set_mtime(&format!("limits/{version}/k.yaml"), 1);
        }
        symlink("..1", files.path("limits/..data")).unwrap();
        symlink("..data/k.yaml", files.path("limits/k.yaml")).unwrap();
        let before = files.fingerprints();
        symlink("..2", files.path("limits/..data_tmp")).unwrap();
        fs::rename(files.path("limits/..data_tmp"), files.path("limits/..data")).unwrap();
        assert_ne!(files.fingerprints(), before);
    }
}
