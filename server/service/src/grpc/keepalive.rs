//! Pings a connection on which no call starts, to find out whether its peer is still there.

use std::task::Context;
use std::time::Duration;

use h2::{Ping, PingPong};
use tollgate_runtime::poll_timer::PollTimer;

/// Timer ticks in one interval. A ping is at most one tick late, so it precedes the read timeout.
const TICKS: u32 = 4;

/// One connection's HTTP/2 keepalive.
#[derive(Debug)]
pub(super) struct Keepalive {
    pings: PingPong,
    tick: Duration,
    timeout: Duration,
    timer: PollTimer,
    /// Ticks until the next ping.
    ticks_left: u32,
    awaits_pong: bool,
}

impl Keepalive {
    pub(super) fn new(pings: PingPong, interval: Duration, timeout: Duration) -> Self {
        let tick = interval / TICKS;
        let timer = PollTimer::after(tick);
        Self { pings, tick, timeout, timer, ticks_left: TICKS, awaits_pong: false }
    }

    /// Records a sign of life, without reading a clock.
    pub(super) const fn record_activity(&mut self) {
        // The current tick has begun already.
        self.ticks_left = TICKS + 1;
    }

    /// Sends a ping if one is due. True if the last one has timed out.
    pub(super) fn poll_timed_out(&mut self, cx: &mut Context<'_>) -> bool {
        if self.awaits_pong && self.pings.poll_pong(cx).is_ready() {
            (self.awaits_pong, self.ticks_left) = (false, TICKS);
            self.timer.reset_after(self.tick);
        }
        while self.timer.poll_elapsed(cx) {
            if self.awaits_pong {
                return true;
            }
            self.ticks_left = self.ticks_left.saturating_sub(1);
            if self.ticks_left > 0 {
                self.timer.reset_after(self.tick);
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

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;
    use crate::grpc::Http2Bounds;

    #[tokio::test(start_paused = true)]
    async fn ping_precedes_the_read_timeout() {
        let (near, far) = tokio::io::duplex(4_096);
        let (server, _client) =
            tokio::join!(h2::server::handshake(near), h2::client::handshake(far));
        let (mut server, bounds) = (server.unwrap(), Http2Bounds::default());
        let pings = server.ping_pong().unwrap();
        let mut keepalive = Keepalive::new(pings, bounds.ping_after, bounds.ping_timeout);
        keepalive.record_activity();
        let (step, mut idle) = (Duration::from_millis(100), Duration::ZERO);
        while !keepalive.awaits_pong {
            assert!(!keepalive.poll_timed_out(&mut Context::from_waker(Waker::noop())));
            tokio::time::advance(step).await;
            idle += step;
        }
        assert!((bounds.ping_after..bounds.io_timeouts.read).contains(&idle), "{idle:?}");
    }
}
