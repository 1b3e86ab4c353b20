//! Creates owner-only files and directories for state and secrets, regardless of the umask.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::Path;

/// Read and write for the owner only.
pub const FILE_MODE: u32 = 0o600;

/// Full access for the owner only.
pub const DIR_MODE: u32 = 0o700;

/// The mode bits for others.
pub const OTHER_BITS: u32 = 0o007;

/// The mode bits for group and others.
const NON_OWNER_BITS: u32 = 0o077;

/// Creates a directory and its missing parents. An existing one is unchanged.
///
/// # Errors
/// Any I/O error.
pub fn create_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(DIR_MODE).create(path)
}

/// Creates or truncates a file for writing.
///
/// # Errors
/// Any I/O error.
pub fn create(path: &Path) -> io::Result<File> {
    let file = write_options().create(true).truncate(true).open(path)?;
    // An earlier version may have left it. Volumes without modes refuse, and lose nothing by it.
    if file.metadata()?.mode() & NON_OWNER_BITS != 0 {
        drop(file.set_permissions(Permissions::from_mode(FILE_MODE)));
    }
    Ok(file)
}

/// Creates a file for writing; fails if anything, even a link, is at the path.
///
/// # Errors
/// Any I/O error.
pub fn create_new(path: &Path) -> io::Result<File> {
    write_options().create_new(true).open(path)
}

/// Opens or creates a lock file.
///
/// # Errors
/// Any I/O error.
pub fn open_lock(path: &Path) -> io::Result<File> {
    write_options().create(true).truncate(false).open(path)
}

fn write_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(FILE_MODE);
    options
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::fs;
    use std::process::Command;

    use super::*;

    /// Passes the working directory to the umask test's child process.
    const DIR_ENV: &str = "TOLLGATE_TEST_PRIVATE_FOLDER";

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    #[test]
    fn only_create_resets_mode_and_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("old");
        fs::write(&path, "text").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        drop(open_lock(&path).unwrap());
        assert_eq!((fs::read(&path).unwrap(), mode(&path)), (b"text".to_vec(), 0o644));
        assert!(create_new(&path).is_err());
        drop(create(&path).unwrap());
        assert_eq!((fs::read(&path).unwrap(), mode(&path)), (Vec::new(), FILE_MODE));
    }

    /// The umask is process-wide, so the test re-runs itself in a child process.
    #[test]
    fn modes_are_independent_of_umask() {
        if let Some(dir) = env::var_os(DIR_ENV) {
            let inner = Path::new(&dir).join("a/b");
            create_dir(&inner).unwrap();
            drop(create(&inner.join("file")).unwrap());
            drop(create_new(&inner.join("new")).unwrap());
            drop(open_lock(&inner.join("lock")).unwrap());
            return;
        }
        let _forks = crate::exclude_forks();
        for umask in ["000", "022", "077"] {
            let dir = tempfile::tempdir().unwrap();
            let output = Command::new("sh")
                .args(["-c", &format!("umask {umask}; exec \"$0\" \"$@\"")])
                .arg(env::current_exe().unwrap())
                .args(["modes_are_independent_of_umask", "--test-threads=1"])
                .env(DIR_ENV, dir.path())
                .output()
                .unwrap();
            assert!(output.status.success(), "{output:?}");
            for path in ["a", "a/b"] {
                assert_eq!(mode(&dir.path().join(path)), DIR_MODE, "{path}, umask {umask}");
            }
            for path in ["a/b/file", "a/b/new", "a/b/lock"] {
                assert_eq!(mode(&dir.path().join(path)), FILE_MODE, "{path}, umask {umask}");
            }
        }
    }
}
