//! Reports the process's state to systemd (`sd_notify(3)`). Without `NOTIFY_SOCKET`, it does
//! nothing.

use sd_notify::NotifyState;

use crate::events::{self, log};

/// The status of a process that serves requests with its newest configuration.
pub const SERVING: &str = "serving requests";

/// Keep-alive messages per watchdog interval; `sd_watchdog_enabled(3)` asks for at least two.
const PINGS_PER_INTERVAL: u32 = 4;

/// Whether a service manager waits for this process's reports.
pub fn is_supervised() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Ends a start or a reload. `systemctl status` shows `status`.
pub fn ready(status: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Begins a reload, which [`ready`] ends.
pub fn reloading() {
    // `Type=notify-reload` ignores the message without the time.
    let time = NotifyState::monotonic_usec_now().ok();
    notify(&[NotifyState::Reloading].into_iter().chain(time).collect::<Vec<_>>());
}

/// Begins the shutdown.
pub fn stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("shutting down")]);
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
    if let Err(error) = sd_notify::notify(states) {
        log!(events::SYSTEMD_NOT_NOTIFIED, %error, "cannot send a message to `NOTIFY_SOCKET`");
    }
}
