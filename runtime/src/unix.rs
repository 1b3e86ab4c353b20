//! Unix sockets owned by one process: bound with a mode, never taken from a live process, and
//! removed on drop.
//!
//! A lock file beside the socket, held as long as the process lives, says whether a socket that is
//! found belongs to a running process; a killed one leaves the socket behind and the lock free.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions, TryLockError};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{
    FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::OFlags;
use socket2::{Domain, SockAddr, Socket, Type};

/// Connections that the kernel holds before they are accepted.
const BACKLOG: i32 = 1_024;

/// Opening the lock path neither blocks nor follows a link.
const LOCK_OPEN_FLAGS: i32 = OFlags::NONBLOCK.union(OFlags::NOFOLLOW).bits().cast_signed();

/// Why a socket could not be bound.
#[derive(Debug, thiserror::Error)]
pub enum UnixError {
    /// A running process has it.
    #[error("socket {} is in use by a running node", .0.display())]
    InUse(PathBuf),
    /// The path exists and is not a socket.
    #[error("{} already exists and is not a socket", .0.display())]
    NotASocket(PathBuf),
    /// The lock path is not a regular file.
    #[error("lock file {} already exists and is not a regular file", .0.display())]
    InvalidLock(PathBuf),
    /// An I/O error.
    #[error("{}: {source}", path.display())]
    System {
        /// The file or directory.
        path: PathBuf,
        /// The OS error.
        source: io::Error,
    },
}

/// A listening socket. Dropped, its file is removed.
#[derive(Debug)]
pub struct UnixSocket {
    listener: UnixListener,
    path: PathBuf,
    /// An abstract one has none.
    file: Option<Arc<SocketFile>>,
}

/// The socket's file and the lock beside it.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    identity: (u64, u64),
    /// Released after the file is removed: fields are dropped after their struct.
    _lock: File,
}

impl UnixSocket {
    /// Listens at `path`; the write bits of `mode` decide who may connect. A dead process's socket
    /// is replaced.
    ///
    /// # Errors
    /// [`UnixError`], which names the path.
    pub fn bind(path: &Path, mode: u32) -> Result<Self, UnixError> {
        let failed = |source| UnixError::System { path: path.to_owned(), source };
        let lock = lock(path)?;
        remove_stale(path)?;
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None).map_err(failed)?;
        let address = SockAddr::unix(path).map_err(failed)?;
        socket.bind(&address).map_err(failed)?;
        // Before it listens, nobody can connect: there is no moment with another mode.
        fs::set_permissions(path, Permissions::from_mode(mode)).map_err(failed)?;
        socket.listen(BACKLOG).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        let identity = fs::symlink_metadata(path).map(|file| identity(&file)).map_err(failed)?;
        let file = Arc::new(SocketFile { path: path.to_owned(), identity, _lock: lock });
        Ok(Self { listener: socket.into(), path: path.to_owned(), file: Some(file) })
    }

    /// Binds the abstract socket of this name, which has neither a file nor permissions.
    ///
    /// # Errors
    /// If the name is taken or too long, or the system has no such sockets.
    pub fn bind_abstract(name: &Path) -> io::Result<Self> {
        let address = crate::os::abstract_address(name.as_os_str().as_bytes())?;
        let listener = UnixListener::bind_addr(&address)?;
        listener.set_nonblocking(true)?;
        let mut display = OsString::from("@");
        display.push(name);
        Ok(Self { listener, path: display.into(), file: None })
    }

    /// Duplicates the listener for an earlier or later acceptor. The file is removed with the last
    /// clone.
    ///
    /// # Errors
    /// If the system has no descriptor for it.
    pub fn try_clone(&self) -> io::Result<Self> {
        let listener = self.listener.try_clone()?;
        Ok(Self { listener, path: self.path.clone(), file: self.file.clone() })
    }

    /// The socket's path; an abstract one is shown with `@` before its name.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The listener, and what removes its file when it is dropped.
    pub fn into_parts(self) -> (UnixListener, Option<Arc<SocketFile>>) {
        (self.listener, self.file)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let is_ours = |file: &fs::Metadata| identity(file) == self.identity;
        if fs::symlink_metadata(&self.path).is_ok_and(|file| is_ours(&file)) {
            // On failure, the next node replaces the file.
            drop(fs::remove_file(&self.path));
        }
    }
}

/// Takes the lock beside `path`, which only the process that has the socket holds.
fn lock(path: &Path) -> Result<File, UnixError> {
    let mut lock_path = path.as_os_str().to_owned();
    lock_path.push(".lock");
    let lock_path = PathBuf::from(lock_path);
    let failed = |source| UnixError::System { path: lock_path.clone(), source };
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).write(true).mode(0o600).custom_flags(LOCK_OPEN_FLAGS);
    let file = match options.open(&lock_path) {
        Ok(file) => file,
        Err(source) => {
            let is_special =
                fs::symlink_metadata(&lock_path).is_ok_and(|metadata| !metadata.is_file());
            return Err(if is_special {
                UnixError::InvalidLock(lock_path)
            } else {
                failed(source)
            });
        }
    };
    if !file.metadata().map_err(failed)?.is_file() {
        return Err(UnixError::InvalidLock(lock_path));
    }
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(UnixError::InUse(path.to_owned())),
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

/// Removes a socket that nobody listens on.
fn remove_stale(path: &Path) -> Result<(), UnixError> {
    let failed = |source| UnixError::System { path: path.to_owned(), source };
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(failed(error)),
        Ok(metadata) if !metadata.file_type().is_socket() => {
            Err(UnixError::NotASocket(path.to_owned()))
        }
        // A process that ignores the lock may be listening.
        Ok(_) if is_in_use(path).map_err(failed)? => Err(UnixError::InUse(path.to_owned())),
        Ok(_) => fs::remove_file(path).map_err(failed),
    }
}

/// Whether any process may own the socket. Only a refused connection proves otherwise; a full
/// backlog, another socket type or denied access count as in use.
fn is_in_use(path: &Path) -> io::Result<bool> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    let connected = socket.connect(&SockAddr::unix(path)?);
    Ok(connected.err().is_none_or(|error| error.kind() != io::ErrorKind::ConnectionRefused))
}

fn identity(file: &fs::Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::{UnixDatagram, UnixStream};

    use super::*;

    #[test]
    fn socket_gets_mode_and_is_removed() {
        let _forks = crate::exclude_forks();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.sock");
        for mode in [0o600, 0o660] {
            let socket = UnixSocket::bind(&path, mode).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, mode);
            assert_eq!(socket.path(), path);
            drop(socket);
            assert!(!path.exists());
        }
    }

    #[test]
    fn socket_outlives_a_dropped_clone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.sock");
        let socket = UnixSocket::bind(&path, 0o600).unwrap();
        drop(socket.try_clone().unwrap());
        UnixStream::connect(&path).unwrap();
        drop(socket);
        assert!(!path.exists());
    }

    #[test]
    fn only_stale_sockets_are_replaced() {
        let _forks = crate::exclude_forks();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.sock");
        let first = UnixSocket::bind(&path, 0o600).unwrap();
        let error = UnixSocket::bind(&path, 0o600).unwrap_err();
        assert!(matches!(error, UnixError::InUse(_)), "{error}");
        assert!(error.to_string().contains("node.sock"), "{error}");
        UnixStream::connect(&path).unwrap();
        drop(first);
        // A killed process: the file is there, nobody listens, nobody holds the lock.
        drop(UnixListener::bind(&path).unwrap());
        assert!(path.exists());
        drop(UnixSocket::bind(&path, 0o600).unwrap());
    }

    #[test]
    fn foreign_listeners_and_files_are_preserved() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.sock");
        let foreign = UnixListener::bind(&path).unwrap();
        assert!(matches!(UnixSocket::bind(&path, 0o600), Err(UnixError::InUse(_))));
        drop(foreign);
        let file = dir.path().join("notes");
        fs::write(&file, "mine").unwrap();
        assert!(matches!(UnixSocket::bind(&file, 0o600), Err(UnixError::NotASocket(_))));
        assert_eq!(fs::read(&file).unwrap(), b"mine");
    }

    #[test]
    fn datagram_and_busy_sockets_are_preserved() {
        let dir = tempfile::tempdir().unwrap();
        let assert_in_use = |path: &Path| {
            let bound = UnixSocket::bind(path, 0o600);
            assert!(matches!(bound, Err(UnixError::InUse(_))), "{bound:?}");
            assert!(path.exists());
        };
        // Another kind of socket, such as a log's.
        let datagrams = dir.path().join("log.sock");
        let _log = UnixDatagram::bind(&datagrams).unwrap();
        assert_in_use(&datagrams);
        // The probe must not block on a full backlog.
        let busy = dir.path().join("busy.sock");
        let listener = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
        let address = SockAddr::unix(&busy).unwrap();
        listener.bind(&address).unwrap();
        listener.listen(0).unwrap();
        let mut queue = Vec::new();
        loop {
            let socket = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
            socket.set_nonblocking(true).unwrap();
            if socket.connect(&address).is_err() {
                break;
            }
            queue.push(socket);
        }
        assert_in_use(&busy);
    }

    #[test]
    fn symlink_at_socket_path_is_preserved() {
        let dir = tempfile::tempdir().unwrap();
        let (path, target) = (dir.path().join("node.sock"), dir.path().join("target"));
        fs::write(&target, "mine").unwrap();
        std::os::unix::fs::symlink(&target, &path).unwrap();
        assert!(matches!(UnixSocket::bind(&path, 0o600), Err(UnixError::NotASocket(_))));
        assert!(fs::symlink_metadata(&path).unwrap().is_symlink());
        assert_eq!(fs::read(&target).unwrap(), b"mine");
    }

    #[test]
    fn symlink_or_fifo_lock_is_refused() {
        let _forks = crate::exclude_forks();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.sock");
        let lock = dir.path().join("node.sock.lock");
        let target = dir.path().join("target");
        std::os::unix::fs::symlink(&target, &lock).unwrap();
        let error = UnixSocket::bind(&path, 0o600).unwrap_err();
        assert!(matches!(error, UnixError::InvalidLock(_)), "{error}");
        assert!(!target.exists());
        fs::remove_file(&lock).unwrap();
        assert!(std::process::Command::new("mkfifo").arg(&lock).status().unwrap().success());
        assert!(matches!(UnixSocket::bind(&path, 0o600), Err(UnixError::InvalidLock(_))));
        let _reader =
            OpenOptions::new().read(true).custom_flags(LOCK_OPEN_FLAGS).open(&lock).unwrap();
        assert!(matches!(UnixSocket::bind(&path, 0o600), Err(UnixError::InvalidLock(_))));
    }

    #[test]
    fn replaced_file_is_not_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.sock");
        let socket = UnixSocket::bind(&path, 0o600).unwrap();
        fs::rename(&path, dir.path().join("moved")).unwrap();
        fs::write(&path, "somebody else's").unwrap();
        drop(socket);
        assert!(path.exists());
    }
}
