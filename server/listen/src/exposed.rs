//! Files with secrets that other users of the machine can read or change.
//!
//! They are logged and not refused: a node that ran with them yesterday runs today, and some volumes
//! give every file the same mode. A file that only its group can read is normal: systems share keys
//! so, and Kubernetes too.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tollgate_runtime::private::OF_OTHERS;

/// Others may write.
const WRITABLE: u32 = 0o002;

/// Others may open what is in a folder.
const PASSABLE: u32 = 0o001;

/// Files whose warnings are remembered: more than a configuration names.
const WARNINGS_MAX: usize = 4_096;

/// Files are read at the start, at each reload and by each listener.
static WARNINGS: Mutex<Warnings> = Mutex::new(Warnings::new());

/// Warns of a file with a secret that others can use, once as long as its mode is the same.
pub fn warn_of(path: &Path) {
    let judged = judge(path, Path::new("/"));
    let warning = WARNINGS.lock().due(path, judged);
    if let Some(what) = warning {
        warn(path, &what);
    }
}

/// Logs what was found before there was a log: a configuration says how to log, so it is read first,
/// and its secrets with it.
pub fn log_has_started() {
    let pending = WARNINGS.lock().pending.take();
    for (path, what) in pending.into_iter().flatten() {
        warn(&path, &what);
    }
}

fn warn(path: &Path, what: &str) {
    tracing::warn!(event = "secret_exposed", path = %path.display(), "{what}");
}

/// Warnings of files that others can use.
struct Warnings {
    /// The modes that each file was last warned of with.
    modes: BTreeMap<PathBuf, u32>,
    /// Warnings that wait for the log; nothing once there is one.
    pending: Option<BTreeMap<PathBuf, String>>,
}

impl Warnings {
    const fn new() -> Self {
        Self { modes: BTreeMap::new(), pending: Some(BTreeMap::new()) }
    }

    /// What is to be logged now of a file that was judged.
    fn due(&mut self, path: &Path, judged: Option<(u32, String)>) -> Option<String> {
        let Some((mode, what)) = judged else {
            self.modes.remove(path);
            return None;
        };
        if self.modes.get(path) == Some(&mode) {
            return None;
        }
        if self.modes.len() >= WARNINGS_MAX {
            self.modes.clear();
        }
        self.modes.insert(path.to_owned(), mode);
        let Some(pending) = &mut self.pending else { return Some(what) };
        if pending.len() < WARNINGS_MAX {
            pending.insert(path.to_owned(), what);
        }
        None
    }
}

/// The mode of a file that others can use, and what to do about it; `root` is the folder that everybody reaches.
fn judge(path: &Path, root: &Path) -> Option<(u32, String)> {
    let place = path.canonicalize().ok()?;
    let mode = fs::metadata(&place).ok()?.mode() & 0o7777;
    let mut folders = place.ancestors().skip(1).take_while(|folder| *folder != root);
    let lets_pass =
        |folder: &Path| fs::metadata(folder).is_ok_and(|found| found.mode() & PASSABLE != 0);
    if mode & OF_OTHERS & !PASSABLE == 0 || !folders.all(lets_pass) {
        return None;
    }
    let may = if mode & WRITABLE != 0 { "change" } else { "read" };
    let shown = path.display();
    // Kubernetes mounts what it has behind links into a folder such as `..2026_12_22`, where nobody changes modes.
    let is_mounted = place.iter().any(|part| part.as_encoded_bytes().starts_with(b".."));
    let help = match is_mounted {
        true => "give its volume `defaultMode: 0440`, and the pod an `fsGroup`".to_owned(),
        false => format!("chmod o= {shown}"),
    };
    let what = format!("every user may {may} the secret in {shown} (mode {mode:04o}): {help}");
    Some((mode, what))
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn what_is_found_before_there_is_a_log_waits_for_it() {
        let (mut warnings, path) = (Warnings::new(), Path::new("tls.key"));
        let judged = |mode| Some((mode, format!("{mode:o}")));
        assert_eq!(warnings.due(path, judged(0o644)), None);
        let pending = warnings.pending.take().unwrap();
        assert_eq!(pending.into_iter().collect::<Vec<_>>(), [(path.to_owned(), "644".to_owned())]);
        // The log is there: once for each mode.
        assert_eq!(warnings.due(path, judged(0o644)), None);
        assert_eq!(warnings.due(path, judged(0o666)).as_deref(), Some("666"));
        assert_eq!(warnings.due(path, None), None);
        assert_eq!(warnings.due(path, judged(0o666)).as_deref(), Some("666"));
    }

    #[test]
    fn a_secret_is_exposed_to_everybody_and_not_to_a_group() {
        let files = tempfile::tempdir().unwrap();
        let root = files.path().canonicalize().unwrap();
        let folder = root.join("keys");
        fs::create_dir(&folder).unwrap();
        let (file, link) = (folder.join("tls.key"), root.join("link.key"));
        fs::write(&file, "").unwrap();
        symlink("keys/tls.key", &link).unwrap();
        let chmod = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode));
        for (of_folder, of_file, expected) in [
            (0o755, 0o600, None),
            (0o755, 0o640, None),
            (0o755, 0o440, None),
            (0o755, 0o644, Some("may read")),
            (0o755, 0o666, Some("may change")),
            (0o777, 0o777, Some("may change")),
            // Nobody else comes so far.
            (0o750, 0o644, None),
            (0o700, 0o666, None),
        ] {
            chmod(&folder, of_folder).unwrap();
            chmod(&file, of_file).unwrap();
            for path in [&file, &link] {
                let found = judge(path, &root);
                let warning = found.as_ref().map(|(_, what)| what.as_str()).unwrap_or_default();
                let at = format!("{of_folder:o} {of_file:o}: {warning}");
                assert_eq!(found.is_some(), expected.is_some(), "{at}");
                assert!(warning.contains(expected.unwrap_or_default()), "{at}");
            }
        }
        assert_eq!(judge(&root.join("none"), &root), None);
        let mounted = root.join("..2026_12_22");
        fs::rename(&folder, &mounted).unwrap();
        chmod(&mounted, 0o755).unwrap();
        let (_, warning) = judge(&mounted.join("tls.key"), &root).unwrap();
        assert!(warning.contains("defaultMode") && !warning.contains("chmod"), "{warning}");
    }
}
