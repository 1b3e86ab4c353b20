//! Tells a first start from a lost, mistyped or outdated data directory.
//!
//! A missing volume looks like a new installation. So a node that has data leaves a *mark* outside
//! its directory, and a later start that finds the mark refuses to begin empty. A second mark, for
//! its configuration file, names that directory, so that the file cannot move on without its data.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use tollgate_config::Config;
use tollgate_config::state_dir::{SINGLE_NODE_DIR, StateDirs, is_same_dir};
use tollgate_raft::backup::REPLACED;
use tollgate_raft::durable::{DataRequirement, create_dir_synced, member_dirs};
use tollgate_reload::Role;
use tollgate_runtime::files::open_regular;

use super::data_dir;
use crate::events::{self, log};

/// Room for the longest path.
const MARK_BYTES_MAX: u64 = 8 << 10;

/// Another directory in which this configuration has stored data.
struct OtherDir {
    dir: PathBuf,
    /// The mark that names it.
    mark: Option<PathBuf>,
}

/// The evidence that this node has had data.
pub(super) fn find_requirement(config: &Config, member: Option<&str>) -> Option<DataRequirement> {
    let root = config.data_root()?;
    let member = match &config.cluster {
        Some(cluster) => Some(cluster.local_member(member).ok()?.0),
        None => None,
    };
    if let Some(OtherDir { dir, mark }) = other_dirs(config, root, member).into_iter().next() {
        return Some(DataRequirement::OtherDir { dir, mark });
    }
    let dirs = StateDirs::from_variables(std::env::var_os);
    let mark = dirs.mark_of(root)?;
    if mark.exists() {
        return Some(DataRequirement::Mark(mark));
    }
    let mark = dirs.mark_of(config.file.as_deref()?)?;
    let dir = read_mark(&mark)?;
    // An operator who has deleted that directory's own mark has given its data up.
    let is_expected = dirs.mark_of(&dir)?.exists();
    if is_expected { Some(DataRequirement::LostDir { dir, mark }) } else { None }
}

/// Notes that the directory has data now. A host without a place for the marks can still serve.
/// `sources` are those of a restore.
pub(super) fn leave(config: &Config, role: Role, name: &str, sources: &[PathBuf]) {
    let Some(dir) = data_dir::of_process(config, role, name) else { return };
    let Some(root) = config.data_root() else { return };
    if !sources.is_empty() {
        let member = config.cluster.as_ref().map(|_| name);
        // Any other source may be another installation's, which goes on.
        for other in other_dirs(config, root, member) {
            if sources.iter().any(|source| is_same_dir(source, &other.dir)) {
                // Nothing can start on a read-only source either.
                let _ = write_mark(&other.dir.join(REPLACED), &dir);
            }
        }
    }
    let dirs = StateDirs::from_variables(std::env::var_os);
    let write_both = |mark: &Path| {
        if !mark.exists() {
            write_mark(mark, root)?;
        }
        let of_file = config.file.as_deref().and_then(|file| dirs.mark_of(file));
        // The Helm chart has only the first, in a read-only Secret.
        if let Some(of_file) = of_file {
            let _ = write_mark(&of_file, root);
        }
        io::Result::Ok(())
    };
    let mark = match dirs.mark_of(root) {
        Some(mark) => match write_both(&mark) {
            Ok(()) => mark.display().to_string(),
            Err(error) => format!("none, because {} cannot be written: {error}", mark.display()),
        },
        None => "none, because `TOLLGATE_MARK_DIR` and `HOME` are not set".to_owned(),
    };
    log!(events::DATA_DIR_OPENED, folder = %dir.display(), mark, "using the data directory");
}

/// The directory that a mark names.
pub(super) fn read_mark(mark: &Path) -> Option<PathBuf> {
    let mut bytes = Vec::new();
    open_regular(mark).ok()?.take(MARK_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(OsStr::from_bytes(bytes.strip_suffix(b"\n")?).into())
}

/// Members on one machine may do this at once, and write the same bytes.
fn write_mark(mark: &Path, dir: &Path) -> io::Result<()> {
    let Some(parent) = mark.parent() else { return Ok(()) };
    let dir = std::path::absolute(dir)?;
    if read_mark(mark).as_ref() == Some(&dir) {
        return Ok(());
    }
    create_dir_synced(parent)?;
    fs::write(mark, [dir.as_os_str().as_bytes(), b"\n"].concat())?;
    File::open(mark)?.sync_all()?;
    File::open(parent)?.sync_all()
}

/// The directories with data that this node may have used before, besides its own.
fn other_dirs(config: &Config, root: &Path, member: Option<&str>) -> Vec<OtherDir> {
    let dirs = StateDirs::from_variables(std::env::var_os);
    let mut roots = Vec::new();
    if let Some(default) = dirs.default_dir(config).filter(|it| it.other_owner().is_none()) {
        roots.push((default.root, None));
    }
    // An earlier start may have had other variables.
    for dirs in [dirs, StateDirs::from_variables(home_variables)] {
        let Some(mark) = config.file.as_deref().and_then(|file| dirs.mark_of(file)) else {
            continue;
        };
        if let Some(named) = read_mark(&mark) {
            roots.push((named, Some(mark)));
        }
    }
    let own = member.map_or(root.to_owned(), |name| root.join(name));
    let mut others = Vec::new();
    for (root, mark) in roots {
        let mut candidates = vec![root.join(SINGLE_NODE_DIR), root.clone()];
        match member {
            Some(name) => candidates.insert(0, root.join(name)),
            None => candidates.extend(member_dirs(&root).into_values()),
        }
        for dir in candidates {
            let is_current = dir.join("identity").exists() && !dir.join(REPLACED).exists();
            if is_current && !is_same_dir(&dir, &own) {
                others.push(OtherDir { dir, mark: mark.clone() });
            }
        }
    }
    others
}

/// The environment of a login shell. Without `HOME`, the user database has that directory.
fn home_variables(name: &'static str) -> Option<OsString> {
    match name {
        "HOME" => std::env::home_dir().map(PathBuf::into_os_string),
        "PWD" => std::env::var_os(name),
        _ => None,
    }
}
