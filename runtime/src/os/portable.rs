//! Substitutes for Linux's facilities. They ask the system's programs, because `sysctl(3)` has no
//! safe binding among the dependencies.

use std::io;
use std::os::unix::net::SocketAddr;
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::net::TcpStream;

pub use super::scanner::Scanner as FileWatcher;

/// The longest path of a Unix socket: `sun_path`, less its final zero.
pub const SOCKET_PATH_BYTES_MAX: usize = 103;

/// The limit of open files that macOS always accepts: `setrlimit(2)`.
const OPEN_MAX: u64 = 10_240;

/// Fails, because every Unix socket has a file.
pub fn abstract_address(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has abstract sockets"))
}

/// The kernel's boot id, if available. The page cache does not outlive it.
pub fn boot_id() -> Option<String> {
    static ID: LazyLock<Option<String>> =
        LazyLock::new(|| output("sysctl", &["-n", "kern.bootsessionuuid"]));
    ID.clone()
}

/// This host's name; empty if it is unknown.
pub fn host_name() -> String {
    output("uname", &["-n"]).unwrap_or_default()
}

/// Returns no text, because there is no `/proc`.
pub fn process_file(_name: &str) -> String {
    String::new()
}

/// The most files that a process may open. The kernel has a bound even if the hard limit has none.
pub fn open_files_max(hard_limit: Option<u64>) -> Option<u64> {
    let kernel = output("sysctl", &["-n", "kern.maxfilesperproc"]).and_then(|it| it.parse().ok());
    Some(kernel.unwrap_or(OPEN_MAX).min(hard_limit.unwrap_or(u64::MAX)))
}

/// Returns no limit, because `ulimit -m` bounds the address space.
pub fn resident_bytes_max() -> Option<u64> {
    None
}

/// Does nothing, because `nice` would slow the whole process.
pub fn lower_thread_priority(_niceness: i32) -> io::Result<()> {
    Ok(())
}

/// Does nothing. TCP's keepalive and retransmission limits close the connection later.
pub fn set_tcp_user_timeout(_tcp: &TcpStream, _timeout: Duration) -> io::Result<()> {
    Ok(())
}

fn output(program: &str, args: &[&str]) -> Option<String> {
    let output = Command::new(program).args(args).env("PATH", "/usr/bin:/usr/sbin:/bin").output();
    let text = String::from_utf8(output.ok()?.stdout).ok()?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_name_is_the_kernels() {
        let _forks = crate::exclude_forks();
        assert!(!host_name().is_empty());
        assert_eq!(host_name(), crate::os::host_name());
    }

    #[test]
    fn open_files_are_always_bounded() {
        let _forks = crate::exclude_forks();
        assert!((OPEN_MAX..u64::MAX).contains(&open_files_max(None).unwrap()));
        assert_eq!(open_files_max(Some(256)), Some(256));
    }
}
