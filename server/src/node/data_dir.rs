//! Settles a node's data directory at its start, and tells a first start from a lost directory.
//!
//! A missing volume looks like a new installation. So a node that has data leaves a *mark* outside
//! its directory, and a later start that finds the mark refuses to begin empty.

use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use rustix::fs::{Access, access};
use tollgate_config::Config;
use tollgate_config::state_dir::{DefaultDir, OWNER_FILE, SINGLE_NODE_DIR, StateDirs};
use tollgate_raft::durable::{DataRequirement, create_dir_synced, write_atomic};
use tollgate_reload::Role;

use crate::events::{self, log};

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
    let default = dirs.default_dir(file);
    let key = if file.cluster.is_some() { "cluster.data_dir" } else { "node.data_dir" };
    if file.needs_default_dir() {
        let Some(default) = &default else {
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
    let Some(root) = config.data_root() else { return Ok(config) };
    let mark = dirs.mark_of(root).filter(|mark| mark.exists());
    let earlier = match default {
        Some(default) if !file.needs_default_dir() => earlier_data(&default, member),
        _ => None,
    };
    if config.node.requires_data.is_none() {
        config.node.requires_data =
            earlier.map(DataRequirement::DefaultDir).or(mark.map(DataRequirement::Mark));
    }
    Ok(config)
}

/// Notes that the directory has data now. A host without a place for the mark can still serve.
pub(super) fn leave_mark(config: &Config, role: Role, name: &str) {
    let Some(dir) = of_process(config, role, name) else { return };
    let Some(root) = config.data_root() else { return };
    let mark = match StateDirs::from_variables(std::env::var_os).mark_of(root) {
        Some(mark) => match write_mark(&mark, root) {
            Ok(()) => mark.display().to_string(),
            Err(error) => format!("none, because {} cannot be written: {error}", mark.display()),
        },
        None => "none, because `TOLLGATE_MARK_DIR` and `HOME` are not set".to_owned(),
    };
    log!(events::DATA_DIR_OPENED, folder = %dir.display(), mark, "using the data directory");
}

fn write_mark(mark: &Path, root: &Path) -> io::Result<()> {
    let Some(dir) = mark.parent() else { return Ok(()) };
    if mark.exists() {
        return Ok(());
    }
    create_dir_synced(dir)?;
    // Only the file's existence counts, so members on one machine may write it at once.
    std::fs::write(mark, [root.as_os_str().as_bytes(), b"\n"].concat())?;
    std::fs::File::open(dir)?.sync_all()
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

/// Refuses a directory in a container's own file system.
fn require_volume(root: &Path, key: &str) -> anyhow::Result<()> {
    if std::env::var_os(REQUIRE_VOLUME).is_none_or(|value| value != "true") {
        return Ok(());
    }
    let root = std::path::absolute(root).with_context(|| format!("cannot use `{key}`"))?;
    let device = |path: &Path| Some(path.metadata().ok()?.dev());
    if root.ancestors().find_map(device) == device(Path::new("/")) {
        bail!(
            "the data directory {} is on no volume, so it would be deleted with the container; {}",
            root.display(),
            remedies(key)
        );
    }
    Ok(())
}

fn remedies(key: &str) -> String {
    format!("mount a volume there or set `{key}` to one, or write `{key}: \"off\"` to keep nothing")
}

/// The default directory in which this node has stored data.
fn earlier_data(default: &DefaultDir, member: Option<&str>) -> Option<PathBuf> {
    if default.other_owner().is_some() {
        return None;
    }
    let names = member.into_iter().chain([SINGLE_NODE_DIR]);
    names.map(|name| default.root.join(name)).find(|dir| dir.join("identity").exists())
}
