//! Permissions of the data directory, which may be world-accessible if an operator or an earlier
//! version created it.
//!
//! New files are private. Existing ones are restricted where they clearly belong to the node, and
//! the rest is logged. This never stops the node.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use tollgate_runtime::private_fs::{DIR_MODE, OTHER_BITS};

use super::data_dir::{GROUPS, LOST, PREVIOUS};
use crate::events::{self, log};

/// The entries of a dedicated data directory: the node's and the file system's.
const OWN_FILES: [&str; 11] = [
    "acme.key",
    "config-baseline",
    "route-versions",
    "counters",
    "lock",
    "identity",
    "identity.new",
    GROUPS,
    LOST,
    PREVIOUS,
    "lost+found",
];

/// Others may write.
const WRITABLE: u32 = 0o002;

/// Only owners may remove files.
const STICKY: u32 = 0o1000;

/// Removes other users' access to the directory, or else to the node's files in it. Group-only
/// access is taken as intentional.
pub(super) fn restrict_permissions(dir: &Path) {
    let Some(mode) = world_accessible_mode(dir) else { return };
    let at = dir.display();
    if has_only_own(dir) && make_private(dir) {
        log!(
            events::DATA_FOLDER_CLOSED,
            folder = %at,
            "restricted the data directory to its owner, because all users had access (mode \
             {mode:04o}); `chmod 750` restores access for its group"
        );
        return;
    }
    let are_closed = [GROUPS, LOST, PREVIOUS].iter().all(|name| make_private(&dir.join(name)));
    let is_writable = mode & WRITABLE != 0 && mode & STICKY == 0;
    if !are_closed || is_writable {
        let what = if is_writable { "change" } else { "read" };
        log!(
            events::DATA_FOLDER_OPEN,
            folder = %at,
            "other users can {what} the data directory (mode {mode:04o}); run `chmod 700 {at}`"
        );
    }
}

/// The mode of a folder that others may enter.
fn world_accessible_mode(dir: &Path) -> Option<u32> {
    let mode = fs::metadata(dir).ok()?.mode() & 0o7777;
    (mode & OTHER_BITS != 0).then_some(mode)
}

/// Restricts a directory; true if it is now private or absent. Volumes without modes may report
/// success and change nothing.
fn make_private(dir: &Path) -> bool {
    if world_accessible_mode(dir).is_none() {
        return true;
    }
    let closed = fs::set_permissions(dir, Permissions::from_mode(DIR_MODE));
    closed.is_ok() && world_accessible_mode(dir).is_none()
}

/// Whether the directory has only the node's files; otherwise it might be a home or system
/// directory.
fn has_only_own(dir: &Path) -> bool {
    let is_own = |name: &std::ffi::OsStr| OWN_FILES.iter().any(|own| name == *own);
    fs::read_dir(dir)
        .is_ok_and(|mut files| files.all(|file| file.is_ok_and(|file| is_own(&file.file_name()))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(dir: &Path) -> u32 {
        fs::metadata(dir).unwrap().mode() & 0o7777
    }

    /// A folder of an earlier version.
    fn create_with_mode(dir: &Path, bits: u32) {
        for path in [dir, &dir.join(GROUPS)] {
            fs::create_dir(path).unwrap();
            fs::set_permissions(path, Permissions::from_mode(bits)).unwrap();
        }
    }

    #[test]
    fn only_world_accessible_dirs_are_restricted() {
        let files = tempfile::tempdir().unwrap();
        for (before, after) in [(0o755, 0o700), (0o777, 0o700), (0o750, 0o750), (0o700, 0o700)] {
            let dir = files.path().join(format!("{before:o}"));
            create_with_mode(&dir, before);
            restrict_permissions(&dir);
            assert_eq!(mode(&dir), after, "from {before:o}");
        }
    }

    #[test]
    fn shared_dir_restricts_only_subdirs() {
        let files = tempfile::tempdir().unwrap();
        let dir = files.path().join("home");
        create_with_mode(&dir, 0o755);
        fs::write(dir.join("letter"), "").unwrap();
        restrict_permissions(&dir);
        assert_eq!((mode(&dir), mode(&dir.join(GROUPS))), (0o755, 0o700));
    }
}
