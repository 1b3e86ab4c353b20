//! The admin socket: where it lies, who may use it, and that it is nobody else's.
//!
//! Whoever can connect may do all, so it lies in a folder of the user's own, has mode 0600, and
//! every connection's peer must be the same user (or root).
//!
//! Where no file can be written, such as in a pod with a read-only root, it is an abstract socket of the
//! same name. That has no permissions, and anybody may take its name: both ends ask who the other is.

use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::net::UnixStream;
use tollgate_runtime::unix::{SocketFile, UnixError, UnixSocket};

/// The variable that names the socket, for nodes and for the command line.
const PATH_VARIABLE: &str = "TOLLGATE_ADMIN_SOCKET";

/// The variable that keeps a node from having an abstract socket, unless it says `true`.
const ABSTRACT_VARIABLE: &str = "TOLLGATE_ADMIN_SOCKET_ABSTRACT";

/// The variable of the XDG base directory specification that names the user's own folder.
const RUNTIME_FOLDER_VARIABLE: &str = "XDG_RUNTIME_DIR";

/// Only its owner may connect.
const MODE: u32 = 0o600;

/// What a user looks like whom a process's user namespace does not know: user_namespaces(7). Many containers
/// run as this one.
const UNKNOWN_USER: u32 = 65_534;

/// Why there is no admin socket.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    /// It cannot be had.
    #[error(transparent)]
    Unix(#[from] UnixError),
    /// Its folder is not the user's own.
    #[error("{} must be a folder of the user {wanted} with mode 0700; it has owner {owner} and mode {mode:04o}", path.display())]
    OpenFolder {
        /// The folder.
        path: PathBuf,
        /// The user that this process runs as.
        wanted: u32,
        /// The folder's owner.
        owner: u32,
        /// Its permissions.
        mode: u32,
    },
}

/// Where the socket lies unless a flag says otherwise: the file that `TOLLGATE_ADMIN_SOCKET` names,
/// else `tollgate.sock` in `XDG_RUNTIME_DIR`, else `/tmp/tollgate-UID/admin.sock`.
pub fn default_path() -> PathBuf {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    if let Some(path) = set(PATH_VARIABLE) {
        return path;
    }
    match set(RUNTIME_FOLDER_VARIABLE) {
        Some(folder) => folder.join("tollgate.sock"),
        None => shared_folder(user()).join("admin.sock"),
    }
}

/// The path for a client: in the folder that every user can make for another one, only if it is the
/// user's own.
///
/// # Errors
/// [`SocketError::OpenFolder`] if it is not.
pub fn usable_path(path: PathBuf) -> Result<PathBuf, SocketError> {
    let user = user();
    let folder = shared_folder(user);
    if path.starts_with(&folder) && folder.exists() {
        expect_own(&folder, user)?;
    }
    Ok(path)
}

/// A bound admin socket. Dropped, its file is removed.
#[derive(Debug)]
pub struct AdminSocket {
    socket: UnixSocket,
    user: u32,
}

impl AdminSocket {
    /// Binds the socket at `path`. The file of a process that is gone is replaced.
    ///
    /// # Errors
    /// [`SocketError`], which names the path.
    pub fn bind(path: &Path) -> Result<Self, SocketError> {
        let user = user();
        let folder = shared_folder(user);
        if path.starts_with(&folder) {
            make_own(&folder, user)?;
        }
        Ok(Self { socket: UnixSocket::bind(path, MODE)?, user })
    }

    /// Binds the abstract socket that stands for the one at `path`, if `refusal` says that no file can be
    /// written there and nothing speaks against it.
    ///
    /// # Errors
    /// `refusal`, or why there is no such socket either.
    pub fn bind_abstract(path: &Path, refusal: SocketError) -> Result<Self, SocketError> {
        let user = user();
        let is_wanted = is_wanted(std::env::var_os(ABSTRACT_VARIABLE).as_deref());
        if !(refusal.is_of_no_file() && is_wanted && is_known(user)) {
            return Err(refusal);
        }
        let place = || PathBuf::from(format!("@{}", path.display()));
        let socket = UnixSocket::bind_abstract(path).map_err(|source| system(place(), source))?;
        Ok(Self { socket, user })
    }

    /// Where it lies; an abstract one is shown with `@` before its name.
    pub fn path(&self) -> &Path {
        self.socket.path()
    }

    /// The user who may connect.
    pub fn user(&self) -> u32 {
        self.user
    }

    /// The same for whoever answers before the node does.
    ///
    /// # Errors
    /// If the system has no descriptor for it.
    pub fn share(&self) -> io::Result<UnixSocket> {
        self.socket.share()
    }

    /// The listener, and what removes its file when it is dropped.
    pub fn into_parts(self) -> (UnixListener, Option<Arc<SocketFile>>) {
        self.socket.into_parts()
    }
}

impl SocketError {
    /// Whether nobody could write a file there: the system is read-only, or the folder is missing or
    /// somebody else's.
    fn is_of_no_file(&self) -> bool {
        use io::ErrorKind::{NotFound, PermissionDenied, ReadOnlyFilesystem};
        let Self::Unix(UnixError::System { source, .. }) = self else { return false };
        matches!(source.kind(), NotFound | PermissionDenied | ReadOnlyFilesystem)
    }
}

/// What connects to the abstract socket that stands for the one at `path`.
pub fn abstract_name(path: &Path) -> PathBuf {
    let mut name = OsString::from("\0");
    name.push(path);
    name.into()
}

/// Whether a node that serves this process can be at the other end of a socket with a file. In a folder where others
/// write, too, one of them may have made it.
pub fn may_be_node(stream: &UnixStream) -> bool {
    stream.peer_cred().is_ok_and(|peer| may_serve(peer.uid(), user()))
}

/// Whether a node of the user `owner` serves `user`: root may ask any.
const fn may_serve(owner: u32, user: u32) -> bool {
    may_connect(user, owner) || owner == 0
}

/// Whether a node of this process's user, or of root, is at the other end.
pub fn is_own_node(stream: &UnixStream) -> bool {
    let user = user();
    is_known(user) && admitted(stream, user).is_some()
}

/// The user at the other end of a connection, if it may have one: the socket's `owner` may, and root, who could take it
/// anyway. Nothing, too, if the system does not tell.
pub fn admitted(stream: &UnixStream, owner: u32) -> Option<u32> {
    let user = stream.peer_cred().ok()?.uid();
    may_connect(user, owner).then_some(user)
}

const fn may_connect(user: u32, owner: u32) -> bool {
    user == owner || user == 0
}

/// Whether a node may have an abstract socket by the variable's value. What is no clear yes keeps it closed.
fn is_wanted(value: Option<&OsStr>) -> bool {
    value.is_none_or(|value| value.is_empty() || value == "true")
}

/// Whether nobody else looks like `user` to this process. Before a file's permissions strangers are
/// strangers, whatever they look like.
fn is_known(user: u32) -> bool {
    user != UNKNOWN_USER
        || fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| knows_all(&map))
}

/// Whether a user namespace knows every user there is: the third column counts them.
fn knows_all(uid_map: &str) -> bool {
    let counts =
        uid_map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok());
    counts.sum::<u64>() == u64::from(u32::MAX)
}

/// The user that this process runs as. Not the owner of `/proc/self`, which is root where the binary
/// has capabilities of its own.
fn user() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Where users without a folder of their own meet.
fn shared_folder(user: u32) -> PathBuf {
    PathBuf::from(format!("/tmp/tollgate-{user}"))
}

fn make_own(folder: &Path, user: u32) -> Result<(), SocketError> {
    match DirBuilder::new().mode(0o700).create(folder) {
        Ok(()) => expect_own(folder, user),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => expect_own(folder, user),
        Err(source) => Err(system(folder.to_owned(), source)),
    }
}

/// Refuses a folder, or what stands in its place, that another user made or may enter.
fn expect_own(folder: &Path, user: u32) -> Result<(), SocketError> {
    let path = folder.to_owned();
    let found = match fs::symlink_metadata(folder) {
        Ok(found) => found,
        Err(source) => return Err(system(path, source)),
    };
    let (owner, mode) = (found.uid(), found.mode() & 0o7777);
    if found.is_dir() && owner == user && mode & 0o077 == 0 {
        return Ok(());
    }
    Err(SocketError::OpenFolder { path, wanted: user, owner, mode })
}

fn system(path: PathBuf, source: io::Error) -> SocketError {
    UnixError::System { path, source }.into()
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_its_owner_may_use_it_and_it_goes_with_its_node() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("admin.sock");
        let socket = AdminSocket::bind(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(socket.path(), path);
        drop(socket);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn only_its_owner_and_root_are_admitted() {
        let (stream, _other) = UnixStream::pair().unwrap();
        assert_eq!(admitted(&stream, user()), Some(user()));
        assert!(may_connect(0, 1_000));
        assert!(!may_connect(1_001, 1_000));
        assert!(!may_connect(1_000, 0));
    }

    #[tokio::test]
    async fn nobody_asks_a_strangers_node() {
        let (stream, _other) = UnixStream::pair().unwrap();
        assert!(may_be_node(&stream));
        for (owner, user, expected) in
            [(1_000, 1_000, true), (0, 1_000, true), (1_000, 0, true), (1_001, 1_000, false)]
        {
            assert_eq!(may_serve(owner, user), expected, "{user} asks {owner}");
        }
    }

    fn unwritable(path: &Path) -> SocketError {
        system(path.to_owned(), io::ErrorKind::ReadOnlyFilesystem.into())
    }

    #[tokio::test]
    async fn without_a_file_both_ends_know_each_other() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("none").join("admin.sock");
        let refusal = AdminSocket::bind(&path).unwrap_err();
        let socket = AdminSocket::bind_abstract(&path, refusal).unwrap();
        assert_eq!(socket.path().display().to_string(), format!("@{}", path.display()));
        let client = UnixStream::connect(abstract_name(&path)).await.unwrap();
        assert!(is_own_node(&client));
        let owner = socket.user();
        let (listener, _) = socket.into_parts();
        let listener = tokio::net::UnixListener::from_std(listener).unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        assert_eq!(admitted(&stream, owner), Some(user()));
        assert_eq!(admitted(&stream, owner + 1), (user() == 0).then_some(0));
        let taken = AdminSocket::bind_abstract(&path, unwritable(&path)).unwrap_err().to_string();
        assert!(taken.starts_with('@'), "{taken}");
    }

    #[test]
    fn where_a_file_could_be_it_stays_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("admin.sock");
        let _first = AdminSocket::bind(&path).unwrap();
        let refusal = AdminSocket::bind(&path).unwrap_err();
        let error = AdminSocket::bind_abstract(&path, refusal).unwrap_err();
        assert!(matches!(error, SocketError::Unix(UnixError::Taken(_))), "{error}");
        let open = SocketError::OpenFolder { path: path.clone(), wanted: 1, owner: 2, mode: 0o777 };
        assert!(!open.is_of_no_file() && unwritable(&path).is_of_no_file());
    }

    #[test]
    fn the_variable_closes_it_unless_it_says_true() {
        assert!(is_wanted(None));
        for (value, expected) in [("", true), ("true", true), ("false", false), ("off", false)] {
            assert_eq!(is_wanted(Some(value.as_ref())), expected, "{value}");
        }
    }

    #[test]
    fn strangers_of_another_user_namespace_are_not_taken_for_oneself() {
        assert!(knows_all("         0          0 4294967295\n"));
        assert!(!knows_all("         0     100000      65536\n"));
        assert!(!knows_all("         0       1000          1\n         1     100000      65535\n"));
        assert!(is_known(1_000));
    }

    #[test]
    fn a_folder_that_others_may_enter_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let own = folder.path().join("own");
        let user = user();
        make_own(&own, user).unwrap();
        make_own(&own, user).unwrap();
        fs::set_permissions(&own, Permissions::from_mode(0o750)).unwrap();
        let error = make_own(&own, user).unwrap_err().to_string();
        assert!(error.contains("0750"), "{error}");
        fs::set_permissions(&own, Permissions::from_mode(0o700)).unwrap();
        assert!(matches!(expect_own(&own, user + 1), Err(SocketError::OpenFolder { .. })));
        let link = folder.path().join("link");
        std::os::unix::fs::symlink(&own, &link).unwrap();
        assert!(make_own(&link, user).is_err());
    }
}
