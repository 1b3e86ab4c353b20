//! Linux's own system calls, and its files in `/proc`.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::SocketAddr;
use std::time::Duration;
use std::{fs, io};

use tokio::net::TcpStream;

pub use super::inotify::Inotify as FileWatcher;

/// The longest path of a Unix socket: `sun_path`, less its final zero.
pub const SOCKET_PATH_BYTES_MAX: usize = 107;

/// The address of a Unix socket that has no file.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// The kernel's boot id, if available. The page cache does not outlive it.
pub fn boot_id() -> Option<String> {
    read("/proc/sys/kernel/random/boot_id")
}

/// This host's name; empty if it is unknown.
pub fn host_name() -> String {
    read("/proc/sys/kernel/hostname").unwrap_or_default()
}

/// The text of a file in `/proc/self`; empty if it is unavailable.
pub fn process_file(name: &str) -> String {
    read(&format!("/proc/self/{name}")).unwrap_or_default()
}

/// The most files that a process with this hard limit may open; `None` is unlimited.
pub fn open_files_max(hard_limit: Option<u64>) -> Option<u64> {
    hard_limit
}

/// The limit of `ulimit -m`, if it is set. Linux does not enforce it.
pub fn resident_bytes_max() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Rss).current
}

/// Adds to the nice value of the calling thread.
pub fn lower_thread_priority(niceness: i32) -> io::Result<()> {
    rustix::process::nice(niceness)?;
    Ok(())
}

/// Closes the connection once the peer's host has acknowledged nothing for `timeout`.
pub fn set_tcp_user_timeout(tcp: &TcpStream, timeout: Duration) -> io::Result<()> {
    socket2::SockRef::from(tcp).set_tcp_user_timeout(Some(timeout))
}

fn read(path: &str) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}
