//! Settles a node's data directory at its start.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use rustix::fs::{Access, access};
use tollgate_config::Config;
use tollgate_config::state_dir::{DefaultDir, OWNER_FILE, StateDirs};
use tollgate_raft::durable::{create_dir_synced, write_atomic};
use tollgate_reload::Role;

use super::marks;

/// The image sets this, because a container's own files end with it.
const REQUIRE_VOLUME: &str = "TOLLGATE_REQUIRE_VOLUME";

/// The data directory of the process `name`, if it has one.
pub(super) fn of_process(config: &Config, role: Role, name: &str) -> Option<PathBuf> {
    match &config.cluster {
        _ if role != Role::Node => None,
        Some(cluster) => Some(cluster.data.as_ref()?.dir.join(name)),
        None => config.node.data.clone(),
    }
}

/// The configuration with the directory that this process uses, and with the evidence of earlier
/// data. Creates the default directory if that applies.
pub(super) fn settle(file: &Config, member: Option<&str>, role: Role) -> anyhow::Result<Config> {
    let mut config = file.clone();
    if role != Role::Node {
        return Ok(config);
    }
    let dirs = StateDirs::from_variables(std::env::var_os);
    let key = match (&file.file, &file.cluster) {
        (None, _) => "TOLLGATE_DATA_DIR",
        (Some(_), Some(_)) => "cluster.data_dir",
        (Some(_), None) => "node.data_dir",
    };
    if file.needs_default_dir() {
        let Some(default) = &dirs.default_dir(file) else {
            bail!(
                "there is no default data directory, because none of `STATE_DIRECTORY`, \
                 `XDG_STATE_HOME` and `HOME` is set; set `TOLLGATE_DATA_DIR` to a directory, or to \
                 `off` to keep nothing"
            );
        };
        require_volume(&default.root, key)?;
        claim(default, key)?;
        config.store_by_default_in(&default.root);
    } else if let Some(root) = file.data_root() {
        require_volume(root, key)?;
    }
    if config.node.requires_data.is_none() {
        config.node.requires_data = marks::find_requirement(&config, member);
    }
    Ok(config)
}

/// Makes the default root this configuration's own.
fn claim(default: &DefaultDir, key: &str) -> anyhow::Result<()> {
    let root = &default.root;
    if let Some(owner) = default.other_owner() {
        bail!(
            "the default data directory {} belongs to another configuration ({owner}); set `{key}` \
             to another directory, or delete {} to continue with that data",
            root.display(),
            root.join(OWNER_FILE).display()
        );
    }
    if let Err(error) = create_root(default) {
        bail!(
            "cannot write to the default data directory {}: {error}; {}",
            root.display(),
            remedies(key)
        );
    }
    Ok(())
}

fn create_root(default: &DefaultDir) -> io::Result<()> {
    create_dir_synced(&default.root)?;
    access(&default.root, Access::WRITE_OK | Access::EXEC_OK)?;
    let Some(text) = default.owner_update() else { return Ok(()) };
    // Members that share a file may start at once, and would share the temporary file.
    let lock = std::fs::File::open(&default.root)?;
    lock.lock()?;
    write_atomic(&default.root, OWNER_FILE, text.as_bytes())
}

/// The place for the backlog of the edge or agent with this admin socket, if the machine has a
/// lasting one. A socket's own directory is emptied by a reboot, and by systemd at every stop.
pub(super) fn of_backlog(socket: &Path) -> Option<PathBuf> {
    let prefix = StateDirs::from_variables(std::env::var_os).backlog_of(socket)?;
    let existing = prefix.ancestors().find(|it| it.exists()).filter(|it| it.is_dir())?;
    access(existing, Access::WRITE_OK | Access::EXEC_OK).ok()?;
    if lacks_volume(&prefix) { None } else { Some(prefix) }
}

/// Refuses a directory in a container's own file system.
fn require_volume(root: &Path, key: &str) -> anyhow::Result<()> {
    let root = std::path::absolute(root).with_context(|| format!("cannot use `{key}`"))?;
    if lacks_volume(&root) {
        bail!(
            "the data directory {} is on no volume, so it would be deleted with the container; {}",
            root.display(),
            remedies(key)
        );
    }
    Ok(())
}

/// Whether this absolute path is in a container's own file system.
fn lacks_volume(path: &Path) -> bool {
    let device = |path: &Path| Some(path.metadata().ok()?.dev());
    std::env::var_os(REQUIRE_VOLUME).is_some_and(|value| value == "true")
        && path.ancestors().find_map(device) == device(Path::new("/"))
}

fn remedies(key: &str) -> String {
    format!("mount a volume there or set `{key}` to one, or to `off` to keep nothing")
}
