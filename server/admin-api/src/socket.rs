//! The admin socket: its path, permissions and peer checks.
//!
//! A connection has full admin rights, so the socket is in a private directory, has mode 0600, and
//! admits only the same user or root.
//!
//! Where no file can be written, such as in a pod with a read-only root, it is an abstract socket
//! of the same name. That has no permissions, and anybody may take its name: both ends check peer
//! credentials.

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
const RUNTIME_DIR_VARIABLE: &str = "XDG_RUNTIME_DIR";

/// Only its owner may connect.
const MODE: u32 = 0o600;

/// The UID of users unmapped in a process's user namespace: user_namespaces(7). Many containers run
/// as it.
const OVERFLOW_UID: u32 = 65_534;

/// Why there is no admin socket.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    /// Binding failed.
    #[error(transparent)]
    Unix(#[from] UnixError),
    /// The socket's directory is not private to the user.
    #[error("insecure admin socket directory {}: expected a directory with owner uid {expected} \
        and mode 0700, found uid {owner} and mode {mode:04o}", path.display())]
    InsecureDir {
        /// The folder.
        path: PathBuf,
        /// The user that this process runs as.
        expected: u32,
        /// The folder's owner.
        owner: u32,
        /// The directory's permissions.
        mode: u32,
    },
}

/// The socket's path unless a flag says otherwise: the file that `TOLLGATE_ADMIN_SOCKET` names,
/// else `tollgate.sock` in `XDG_RUNTIME_DIR`, else `/tmp/tollgate-UID/admin.sock`.
pub fn default_path() -> PathBuf {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    if let Some(path) = set(PATH_VARIABLE) {
        return path;
    }
    match set(RUNTIME_DIR_VARIABLE) {
        Some(dir) => dir.join("tollgate.sock"),
        None => tmp_dir(effective_uid()).join("admin.sock"),
    }
}

/// Checks a client's path: the directory in `/tmp`, which anyone could have created, must be the
/// user's own.
///
/// # Errors
/// [`SocketError::InsecureDir`] if it is not.
pub fn usable_path(path: PathBuf) -> Result<PathBuf, SocketError> {
    let user = effective_uid();
    let dir = tmp_dir(user);
    if path.starts_with(&dir) && dir.exists() {
        check_private_dir(&dir, user)?;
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
        let user = effective_uid();
        let dir = tmp_dir(user);
        if path.starts_with(&dir) {
            create_private_dir(&dir, user)?;
        }
        Ok(Self { socket: UnixSocket::bind(path, MODE)?, user })
    }

    /// Binds the abstract equivalent of `path`, if `refusal` shows that no file can be written
    /// there and abstract sockets are allowed.
    ///
    /// # Errors
    /// `refusal`, or why there is no such socket either.
    pub fn bind_abstract(path: &Path, refusal: SocketError) -> Result<Self, SocketError> {
        let user = effective_uid();
        let is_allowed = allows_abstract(std::env::var_os(ABSTRACT_VARIABLE).as_deref());
        if !(refusal.is_unwritable() && is_allowed && is_unambiguous(user)) {
            return Err(refusal);
        }
        let name = || PathBuf::from(format!("@{}", path.display()));
        match UnixSocket::bind_abstract(path) {
            Ok(socket) => Ok(Self { socket, user }),
            Err(source) if source.kind() == io::ErrorKind::Unsupported => Err(refusal),
            Err(source) => Err(io_error(name(), source)),
        }
    }

    /// The socket's path; an abstract one is shown with `@` before its name.
    pub fn path(&self) -> &Path {
        self.socket.path()
    }

    /// The user who may connect.
    pub fn user(&self) -> u32 {
        self.user
    }

    /// A duplicate for the startup listener.
    ///
    /// # Errors
    /// If the system has no descriptor for it.
    pub fn try_clone(&self) -> io::Result<UnixSocket> {
        self.socket.try_clone()
    }

    /// The listener, and what removes its file when it is dropped.
    pub fn into_parts(self) -> (UnixListener, Option<Arc<SocketFile>>) {
        self.socket.into_parts()
    }
}

impl SocketError {
    /// Whether the path is unwritable: a read-only file system, or a missing or foreign directory.
    fn is_unwritable(&self) -> bool {
        use io::ErrorKind::{NotFound, PermissionDenied, ReadOnlyFilesystem};
        let Self::Unix(UnixError::System { source, .. }) = self else { return false };
        matches!(source.kind(), NotFound | PermissionDenied | ReadOnlyFilesystem)
    }
}

/// The abstract socket name for `path`.
pub fn abstract_name(path: &Path) -> PathBuf {
    let mut name = OsString::from("\0");
    name.push(path);
    name.into()
}

/// Whether the peer of a file socket is a user whose node may serve this process. In a shared
/// directory, someone else may have created it.
pub fn is_trusted_server(stream: &UnixStream) -> bool {
    stream.peer_cred().is_ok_and(|peer| may_serve(peer.uid(), effective_uid()))
}

/// Whether a node of the user `owner` serves `effective_uid`: root may ask any.
const fn may_serve(owner: u32, user: u32) -> bool {
    may_connect(user, owner) || owner == 0
}

/// Whether a node of this process's user, or of root, is at the other end.
pub fn is_own_node(stream: &UnixStream) -> bool {
    let user = effective_uid();
    is_unambiguous(user) && admitted_uid(stream, user).is_some()
}

/// The peer's user, if it is the socket's `owner` or root, who could take it anyway. `None` also if
/// the credentials are unavailable.
pub fn admitted_uid(stream: &UnixStream, owner: u32) -> Option<u32> {
    let user = stream.peer_cred().ok()?.uid();
    may_connect(user, owner).then_some(user)
}

const fn may_connect(user: u32, owner: u32) -> bool {
    user == owner || user == 0
}

/// Whether the variable's value allows an abstract socket. Unclear values do not.
fn allows_abstract(value: Option<&OsStr>) -> bool {
    value.is_none_or(|value| value.is_empty() || value == "true")
}

/// Whether no other user appears as `user` to this process. File permissions do not have this
/// ambiguity.
fn is_unambiguous(user: u32) -> bool {
    user != OVERFLOW_UID || maps_all_uids(&tollgate_runtime::os::process_file("uid_map"))
}

/// Whether a user namespace knows every user there is: the third column counts them.
fn maps_all_uids(uid_map: &str) -> bool {
    let counts =
        uid_map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok());
    counts.sum::<u64>() == u64::from(u32::MAX)
}

/// The user that this process runs as. Not the owner of `/proc/self`, which is root where the
/// binary has capabilities of its own.
fn effective_uid() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// The fallback for users without a runtime directory.
fn tmp_dir(user: u32) -> PathBuf {
    PathBuf::from(format!("/tmp/tollgate-{user}"))
}

fn create_private_dir(dir: &Path, user: u32) -> Result<(), SocketError> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Ok(()) => check_private_dir(dir, user),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => check_private_dir(dir, user),
        Err(source) => Err(io_error(dir.to_owned(), source)),
    }
}

/// Refuses anything but a directory that only `user` owns and can enter.
fn check_private_dir(dir: &Path, user: u32) -> Result<(), SocketError> {
    let path = dir.to_owned();
    let found = match fs::symlink_metadata(dir) {
        Ok(found) => found,
        Err(source) => return Err(io_error(path, source)),
    };
    let (owner, mode) = (found.uid(), found.mode() & 0o7777);
    if found.is_dir() && owner == user && mode & 0o077 == 0 {
        return Ok(());
    }
    Err(SocketError::InsecureDir { path, expected: user, owner, mode })
}

fn io_error(path: PathBuf, source: io::Error) -> SocketError {
    UnixError::System { path, source }.into()
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn socket_is_private_and_cleaned_up() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("admin.sock");
        let socket = AdminSocket::bind(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(socket.path(), path);
        drop(socket);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn only_owner_and_root_are_admitted() {
        let (stream, _other) = UnixStream::pair().unwrap();
        assert_eq!(admitted_uid(&stream, effective_uid()), Some(effective_uid()));
        assert!(may_connect(0, 1_000));
        assert!(!may_connect(1_001, 1_000));
        assert!(!may_connect(1_000, 0));
    }

    #[tokio::test]
    async fn client_refuses_another_users_node() {
        let (stream, _other) = UnixStream::pair().unwrap();
        assert!(is_trusted_server(&stream));
        for (owner, user, expected) in
            [(1_000, 1_000, true), (0, 1_000, true), (1_000, 0, true), (1_001, 1_000, false)]
        {
            assert_eq!(may_serve(owner, user), expected, "{user} asks {owner}");
        }
    }

    fn unwritable(path: &Path) -> SocketError {
        io_error(path.to_owned(), io::ErrorKind::ReadOnlyFilesystem.into())
    }

    #[tokio::test]
    #[cfg(target_os = "linux")]
    async fn abstract_socket_checks_both_peers() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("none").join("admin.sock");
        let refusal = AdminSocket::bind(&path).unwrap_err();
        let socket = AdminSocket::bind_abstract(&path, refusal).unwrap();
        assert_eq!(socket.path().display().to_string(), format!("@{}", path.display()));
        let client = UnixStream::connect(abstract_name(&path)).await.unwrap();
        assert!(is_own_node(&client));
        let owner = socket.user();
        let (listener, _) = socket.into_parts();
        let listener = tokio::net::UnixListener::from_std(listener).unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        assert_eq!(admitted_uid(&stream, owner), Some(effective_uid()));
        assert_eq!(admitted_uid(&stream, owner + 1), (effective_uid() == 0).then_some(0));
        let taken = AdminSocket::bind_abstract(&path, unwritable(&path)).unwrap_err().to_string();
        assert!(taken.starts_with('@'), "{taken}");
    }

    #[test]
    fn writable_path_has_no_abstract_fallback() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("admin.sock");
        let _first = AdminSocket::bind(&path).unwrap();
        let refusal = AdminSocket::bind(&path).unwrap_err();
        let error = AdminSocket::bind_abstract(&path, refusal).unwrap_err();
        assert!(matches!(error, SocketError::Unix(UnixError::InUse(_))), "{error}");
        let open =
            SocketError::InsecureDir { path: path.clone(), expected: 1, owner: 2, mode: 0o777 };
        assert!(!open.is_unwritable() && unwritable(&path).is_unwritable());
    }

    #[test]
    fn variable_can_disable_abstract_socket() {
        assert!(allows_abstract(None));
        for (value, expected) in [("", true), ("true", true), ("false", false), ("off", false)] {
            assert_eq!(allows_abstract(Some(value.as_ref())), expected, "{value}");
        }
    }

    #[test]
    fn overflow_uid_needs_full_mapping() {
        assert!(maps_all_uids("         0          0 4294967295\n"));
        assert!(!maps_all_uids("         0     100000      65536\n"));
        assert!(!maps_all_uids(
            "         0       1000          1\n         1     100000      65535\n"
        ));
        assert!(is_unambiguous(1_000));
    }

    #[test]
    fn non_private_dir_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let own = dir.path().join("own");
        let user = effective_uid();
        create_private_dir(&own, user).unwrap();
        create_private_dir(&own, user).unwrap();
        fs::set_permissions(&own, Permissions::from_mode(0o750)).unwrap();
        let error = create_private_dir(&own, user).unwrap_err().to_string();
        assert!(error.contains("0750"), "{error}");
        fs::set_permissions(&own, Permissions::from_mode(0o700)).unwrap();
        assert!(matches!(check_private_dir(&own, user + 1), Err(SocketError::InsecureDir { .. })));
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&own, &link).unwrap();
        assert!(create_private_dir(&link, user).is_err());
    }
}
