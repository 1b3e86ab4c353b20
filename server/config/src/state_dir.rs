//! Where a node stores its data if its configuration names no directory, and where it leaves the
//! mark that a directory has data. This module only finds the places, and creates nothing.
//!
//! ```text
//! $STATE_DIRECTORY/                          a root that systemd or the image gives one service
//! $XDG_STATE_HOME/tollgate/NAME-HASH/        a root for each configuration of a user
//! FILE'S DIRECTORY/.tollgate/FILE.data/      the root of a process without a home directory
//!
//! ROOT/single       a single node's data directory
//! ROOT/MEMBER       a member's
//! ROOT/owner.json   the paths under which the configuration was named
//! ```
//!
//! A file is known by its path, because its content changes. Links in that path are not resolved:
//! Kubernetes and release tools point them elsewhere with every update.

use std::ffi::OsString;
use std::fs;
use std::io::Read as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use aws_lc_rs::digest::{SHA256, digest};
use tollgate_raft::node::DataOptions;
use tollgate_runtime::files::open_regular;

use crate::Config;

/// A single node's data directory within a root.
pub const SINGLE_NODE_DIR: &str = "single";

/// The file that says whose a root is.
pub const OWNER_FILE: &str = "owner.json";

/// The owner of a root if no file configures the node.
const VARIABLES: &str = "variables";

/// The paths that an owner's file keeps. A release tool can add one with every release.
const OWNER_NAMES_MAX: usize = 64;

/// Room for that many of the longest paths.
const OWNER_BYTES_MAX: u64 = 1 << 20;

/// Roots among which another name of a file is looked for.
const ROOTS_MAX: usize = 10_000;

/// Characters of a file's name that go into its root's name.
const STEM_CHARS_MAX: usize = 40;

/// The places that this process's environment offers for state.
#[derive(Clone, Debug)]
pub struct StateDirs {
    /// The directory of one service.
    service: Option<PathBuf>,
    /// The directory that all of a user's nodes share.
    user: Option<PathBuf>,
    marks: Option<PathBuf>,
    /// The working directory as the shell names it.
    working_dir: Option<PathBuf>,
}

/// The root of a configuration's default data directories.
#[derive(Clone, Debug)]
pub struct DefaultDir {
    /// The directory, which may not exist yet.
    pub root: PathBuf,
    /// How the configuration is named; `None` if the root's place already says whose it is.
    owner: Option<String>,
}

impl StateDirs {
    /// Reads the variables. Relative paths do not count, as the XDG specification demands.
    pub fn from_variables(variable: impl Fn(&'static str) -> Option<OsString>) -> Self {
        let path = |name| variable(name).map(PathBuf::from).filter(|path| path.is_absolute());
        // systemd separates several directories with colons.
        let service = path("STATE_DIRECTORY").and_then(|list| std::env::split_paths(&list).next());
        let state_home =
            path("XDG_STATE_HOME").or_else(|| Some(path("HOME")?.join(".local/state")));
        let user = state_home.map(|dir| dir.join("tollgate"));
        // The home directory is the likelier to be on another volume than the service's data.
        let marks = path("TOLLGATE_MARK_DIR")
            .or_else(|| Some(user.as_ref().or(service.as_ref())?.join("marks")));
        Self { service, user, marks, working_dir: path("PWD") }
    }

    /// The root that `config` has if it names no directory. `None` without a file and a home.
    pub fn default_dir(&self, config: &Config) -> Option<DefaultDir> {
        let Some(file) = &config.file else { return self.default_for_variables(config) };
        let file = self.absolute(file);
        let name = Path::new(".tollgate").join(file.file_name()?).with_added_extension("data");
        let beside = DefaultDir { root: file.with_file_name(name), owner: None };
        // An earlier start had no home directory. One that was refused has left this empty.
        if fs::read_dir(&beside.root).is_ok_and(|mut entries| entries.next().is_some()) {
            return Some(beside);
        }
        let root = match (&self.service, &self.user) {
            (Some(service), _) => service.clone(),
            (None, Some(user)) => root_of_file(user, &file),
            (None, None) => return Some(beside),
        };
        Some(DefaultDir { root, owner: Some(file.to_string_lossy().into_owned()) })
    }

    /// The file which says that `dir`, the value of a `data_dir`, has had data. That of a
    /// configuration file names the `data_dir` of its latest start.
    pub fn mark_of(&self, dir: &Path) -> Option<PathBuf> {
        // The Helm chart computes the same name.
        let name = short_hash(self.absolute(dir).as_os_str().as_bytes());
        Some(self.marks.as_ref()?.join(name))
    }

    /// How the paths start under which the edge or agent with this admin socket keeps its backlog.
    pub fn backlog_of(&self, socket: &Path) -> Option<PathBuf> {
        let name = format!("costs-{}", short_hash(self.absolute(socket).as_os_str().as_bytes()));
        Some(self.service.as_ref().or(self.user.as_ref())?.join(name))
    }

    /// Nodes without a file differ in their addresses, or in their limits.
    fn default_for_variables(&self, config: &Config) -> Option<DefaultDir> {
        if let Some(service) = &self.service {
            return Some(DefaultDir { root: service.clone(), owner: Some(VARIABLES.to_owned()) });
        }
        let listeners = &config.listeners;
        let mut identity = OsString::new();
        if let Some(address) = listeners.decide {
            identity.push(address.to_string());
        }
        for path in listeners.decide_socket.iter().chain(&config.ratelimit_files) {
            identity.push("\0");
            identity.push(self.absolute(path));
        }
        let name = format!("{VARIABLES}-{}", short_hash(identity.as_bytes()));
        Some(DefaultDir { root: self.user.as_ref()?.join(name), owner: None })
    }

    /// The absolute path as a shell user would write it: with its links, and without `..`.
    fn absolute(&self, path: &Path) -> PathBuf {
        let whole = match &self.working_dir {
            // A program that changes the directory for its child leaves the variable as it is.
            Some(dir) if is_same_dir(dir, Path::new(".")) => dir.join(path),
            _ => std::path::absolute(path).unwrap_or_else(|_| path.to_owned()),
        };
        let mut absolute = PathBuf::new();
        for component in whole.components() {
            if component != Component::ParentDir {
                absolute.push(component);
                continue;
            }
            // After a link, `..` leads to the parent of its target.
            if absolute.is_symlink()
                && let Ok(target) = absolute.canonicalize()
            {
                absolute = target;
            }
            absolute.pop();
        }
        absolute
    }
}

impl DefaultDir {
    /// The other configuration whose data this root has.
    pub fn other_owner(&self) -> Option<String> {
        let own = self.owner.as_ref()?;
        let mut names = read_owner(&self.root);
        if names.iter().any(|name| is_same_file(Path::new(name), Path::new(own))) {
            return None;
        }
        names.pop()
    }

    /// The new content of [`OWNER_FILE`], unless that already has this name of the configuration.
    pub fn owner_update(&self) -> Option<String> {
        let own = self.owner.as_ref()?;
        let mut names = read_owner(&self.root);
        if names.contains(own) {
            return None;
        }
        names.push(own.clone());
        names.drain(..names.len().saturating_sub(OWNER_NAMES_MAX));
        Some(format!("{}\n", serde_json::Value::from(names)))
    }
}

impl Config {
    /// The value of `node.data_dir` or `cluster.data_dir`, whichever applies.
    pub fn data_root(&self) -> Option<&Path> {
        match &self.cluster {
            Some(cluster) => Some(&cluster.data.as_ref()?.dir),
            None => self.node.data.as_deref(),
        }
    }

    /// Whether a node has yet to find its default data directory.
    pub fn needs_default_dir(&self) -> bool {
        self.default_data.is_some() && self.data_root().is_none()
    }

    /// Names the data directory in `root`, if the configuration has left it to the default.
    pub fn store_by_default_in(&mut self, root: &Path) {
        let Some(durability) = self.default_data else { return };
        if self.data_root().is_some() {
            return;
        }
        match &mut self.cluster {
            Some(cluster) => cluster.data = Some(DataOptions { dir: root.to_owned(), durability }),
            None => self.node.data = Some(root.join(SINGLE_NODE_DIR)),
        }
    }
}

/// The root of a file among those of a user, also if an earlier start has named it otherwise.
fn root_of_file(user: &Path, file: &Path) -> PathBuf {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let stem: String = stem.chars().take(STEM_CHARS_MAX).collect();
    let own = user.join(format!("{stem}-{}", short_hash(file.as_os_str().as_bytes())));
    if own.exists() {
        return own;
    }
    let mut same_file = None;
    for entry in fs::read_dir(user).into_iter().flatten().flatten().take(ROOTS_MAX) {
        for name in read_owner(&entry.path()) {
            if Path::new(&name) == file {
                return entry.path();
            }
            if is_same_file(Path::new(&name), file) {
                same_file = Some(entry.path());
            }
        }
    }
    same_file.unwrap_or(own)
}

/// Links to one file from two directories are two configurations, with other files beside them.
fn is_same_file(one: &Path, other: &Path) -> bool {
    if one == other {
        return true;
    }
    let Some(dir) = one.parent() else { return false };
    let Some(other_dir) = other.parent() else { return false };
    one.file_name() == other.file_name() && is_same_dir(dir, other_dir)
}

/// Whether two paths lead to one directory that exists.
pub fn is_same_dir(one: &Path, other: &Path) -> bool {
    matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// The names of a root's owner, oldest first.
fn read_owner(root: &Path) -> Vec<String> {
    let Ok(file) = open_regular(&root.join(OWNER_FILE)) else { return Vec::new() };
    let reader = std::io::BufReader::new(file.take(OWNER_BYTES_MAX));
    serde_json::from_reader(reader).unwrap_or_default()
}

/// The first 16 hexadecimal digits of the SHA-256.
fn short_hash(bytes: &[u8]) -> String {
    let first = digest(&SHA256, bytes).as_ref().first_chunk().copied();
    format!("{:016x}", first.map_or(0, u64::from_be_bytes))
}

#[cfg(test)]
#[path = "state_dir_tests.rs"]
mod tests;
