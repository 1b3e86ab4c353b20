//! Pings a connection on which no call starts, to find out whether its peer is still there.

use std::task::Context;
use std::time::Duration;

use h2::{Ping, PingPong};
use tollgate_runtime::poll_timer::PollTimer;

/// One connection's HTTP/2 keepalive.
#[derive(Debug)]
pub(super) struct Keepalive {
    pings: PingPong,
    interval: Duration,
    timeout: Duration,
    timer: PollTimer,
    /// Whether a call has started since the timer was set.
    is_active: bool,
    awaits_pong: bool,
}

impl Keepalive {
    pub(super) fn new(pings: PingPong, interval: Duration, timeout: Duration) -> Self {
        let timer = PollTimer::after(interval);
        Self { pings, interval, timeout, timer, is_active: false, awaits_pong: false }
    }

    /// Records a sign of life, without reading a clock.
    pub(super) const fn record_activity(&mut self) {
        self.is_active = true;
    }

    /// Sends a ping if one is due. True if the last one has timed out.
    pub(super) fn poll_timed_out(&mut self, cx: &mut Context<'_>) -> bool {
        if self.awaits_pong && self.pings.poll_pong(cx).is_ready() {
            self.awaits_pong = false;
            self.timer.reset_after(self.interval);
        }
        while self.timer.poll_elapsed(cx) {
            if self.awaits_pong {
                return true;
            }
            if std::mem::take(&mut self.is_active) {
                self.timer.reset_after(self.interval);
            } else {
                // A ping that cannot be sent times out. Sending wakes this task, which then polls
                // for the pong.
                let _ = self.pings.send_ping(Ping::opaque());
                self.awaits_pong = true;
                self.timer.reset_after(self.timeout);
            }
        }
        false
    }
}
