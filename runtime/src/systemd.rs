//! Reports the process's state to systemd (`sd_notify(3)`). Without `NOTIFY_SOCKET`, it does
//! nothing.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use sd_notify::NotifyState;

use crate::events::{self, log};
use crate::os::abstract_address;

/// The status of a process that serves requests with its newest configuration.
pub const SERVING: &str = "serving requests";

/// Keep-alive messages per watchdog interval; `sd_watchdog_enabled(3)` asks for at least two.
const PINGS_PER_INTERVAL: u32 = 4;

/// Longest wait for a manager whose queue is full. The sending thread also accepts connections.
const SEND_TIMEOUT: Duration = Duration::from_millis(100);

const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// Keeps a reload during the shutdown from reporting that the process is ready.
static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// Whether a service manager waits for this process's reports.
pub fn is_supervised() -> bool {
    std::env::var_os(SOCKET_VARIABLE).is_some()
}

/// Ends a start or a reload. `systemctl status` shows `status`.
pub fn ready(status: &str) {
    if !IS_STOPPING.load(Ordering::Relaxed) {
        notify(&[NotifyState::Ready, NotifyState::Status(status)]);
    }
}

/// Begins a reload, which [`ready`] ends.
pub fn reloading() {
    if IS_STOPPING.load(Ordering::Relaxed) {
        return;
    }
    // `Type=notify-reload` ignores the message without the time.
    let time = NotifyState::monotonic_usec_now().ok();
    notify(&[NotifyState::Reloading].into_iter().chain(time).collect::<Vec<_>>());
}

/// Begins the shutdown, which may last for `time_max` even if `TimeoutStopSec` is shorter.
pub fn stopping(time_max: Duration) {
    IS_STOPPING.store(true, Ordering::Relaxed);
    // The library's own variant cannot hold more than 71 minutes.
    let extension = format!("EXTEND_TIMEOUT_USEC={}", time_max.as_micros());
    let status = NotifyState::Status("shutting down");
    notify(&[NotifyState::Stopping, status, NotifyState::Custom(&extension)]);
}

/// Makes another process of the unit its main process, so that this one can exit.
pub fn hand_over(pid: u32) {
    IS_STOPPING.store(true, Ordering::Relaxed);
    // systemd has ignored that process's own report, if it came first.
    notify(&[NotifyState::MainPid(pid), NotifyState::Ready, NotifyState::Status(SERVING)]);
}

/// Keeps the watchdog from restarting the process, for as long as it is polled. Never returns.
pub async fn feed_watchdog() {
    let Some(interval) = sd_notify::watchdog_enabled().filter(|interval| !interval.is_zero())
    else {
        return std::future::pending().await;
    };
    loop {
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(interval / PINGS_PER_INTERVAL).await;
    }
}

fn notify(states: &[NotifyState<'_>]) {
    let Some(address) = std::env::var_os(SOCKET_VARIABLE) else { return };
    if let Err(error) = send(&address, states) {
        log!(events::SYSTEMD_NOT_NOTIFIED, %error, "cannot send a message to `NOTIFY_SOCKET`");
    }
}

/// `sd_notify::notify` knows no abstract addresses, and blocks without a bound.
fn send(address: &OsStr, states: &[NotifyState<'_>]) -> io::Result<()> {
    let address = match address.as_bytes().strip_prefix(b"@") {
        Some(name) => abstract_address(name)?,
        None => SocketAddr::from_pathname(address)?,
    };
    let message = states.iter().fold(String::new(), |mut message, state| {
        let _ = writeln!(message, "{state}");
        message
    });
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(message.as_bytes(), &address).map(drop)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    fn bind(test: &str) -> (String, UnixDatagram) {
        let name = format!("tollgate-{test}-{}", std::process::id());
        let socket = UnixDatagram::bind_addr(&abstract_address(name.as_bytes()).unwrap());
        (format!("@{name}"), socket.unwrap())
    }

    #[test]
    fn reaches_an_abstract_socket() {
        let ((address, manager), mut buffer) = (bind("abstract"), [0; 64]);
        send(address.as_ref(), &[NotifyState::Ready, NotifyState::Status("up")]).unwrap();
        let length = manager.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], b"READY=1\nSTATUS=up\n");
    }

    #[test]
    fn gives_up_on_a_manager_that_does_not_read() {
        let (address, _manager) = bind("full");
        let error = (0..100_000).find_map(|_| send(address.as_ref(), &[NotifyState::Ready]).err());
        assert_eq!(error.map(|error| error.kind()), Some(io::ErrorKind::WouldBlock));
    }
}
