//! Client read timeouts.
//!
//! Each connection has one free-running timer that counts ticks, and progress resets the count. A
//! request thus costs one store instead of a timer.

use std::task::Context;
use std::time::Duration;

use tollgate_runtime::poll_timer::PollTimer;

/// Timeouts in ticks; expiry may be noticed one tick late.
#[derive(Clone, Copy, Debug)]
pub struct ReadTimeouts {
    /// The length of a tick.
    pub tick: Duration,
    /// From the first byte of a head to its last.
    pub head: u32,
    /// Between two requests.
    pub idle: u32,
    /// Between two pieces of a body.
    pub body: u32,
}

impl Default for ReadTimeouts {
    fn default() -> Self {
        Self { tick: Duration::from_secs(2), head: 5, idle: 37, body: 15 }
    }
}

/// What the edge is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Head,
    Idle,
    Body,
    /// Never expires. The timer keeps ticking, because hyper may not read again after the response.
    Response,
    /// The client is to read its response and close.
    Linger,
}

#[derive(Debug)]
pub(crate) struct ReadTimer {
    timeouts: ReadTimeouts,
    phase: Phase,
    /// Ticks without progress.
    ticks: u32,
    /// Ticks of the lingering close, which is the last phase.
    lingered: u32,
    alarm: Option<PollTimer>,
}

impl ReadTimer {
    pub(crate) const fn new(timeouts: ReadTimeouts) -> Self {
        Self { timeouts, phase: Phase::Idle, ticks: 0, lingered: 0, alarm: None }
    }

    /// The client has sent something. A head that comes byte by byte is no progress.
    pub(crate) fn record_progress(&mut self) {
        if self.phase != Phase::Head {
            self.ticks = 0;
        }
    }

    /// Whether the phase has timed out. Never true without a phase.
    pub(crate) fn is_expired(&mut self, cx: &mut Context<'_>, phase: Option<Phase>) -> bool {
        let Some(phase) = phase else {
            self.ticks = 0;
            return false;
        };
        if phase != self.phase {
            (self.phase, self.ticks) = (phase, 0);
        }
        let ReadTimeouts { tick, head, idle, body } = self.timeouts;
        let alarm = self.alarm.get_or_insert_with(|| PollTimer::after(tick));
        while alarm.poll_elapsed(cx) {
            self.ticks += 1;
            self.lingered += u32::from(phase == Phase::Linger);
            alarm.reset_after(tick);
        }
        let max = match phase {
            Phase::Head => head,
            Phase::Idle => idle,
            Phase::Body => body,
            Phase::Response => u32::MAX,
            // The next tick may be imminent.
            Phase::Linger => 1,
        };
        self.ticks > max || self.lingered > body
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use tokio::time::advance;

    use super::*;

    async fn is_expired(timer: &mut ReadTimer, phase: Phase) -> bool {
        poll_fn(|cx| Poll::Ready(timer.is_expired(cx, Some(phase)))).await
    }

    #[tokio::test(start_paused = true)]
    async fn linger_lasts_a_whole_tick() {
        let timeouts = ReadTimeouts::default();
        let (mut timer, step) = (ReadTimer::new(timeouts), timeouts.tick / 10);
        assert!(!is_expired(&mut timer, Phase::Idle).await);
        // Just before the next tick.
        advance(step * 9).await;
        let mut steps = 0;
        while !is_expired(&mut timer, Phase::Linger).await {
            advance(step).await;
            steps += 1;
        }
        assert!((10..=20).contains(&steps), "{steps}");
    }

    #[tokio::test(start_paused = true)]
    async fn progress_prolongs_linger_within_bound() {
        let timeouts = ReadTimeouts::default();
        let mut timer = ReadTimer::new(timeouts);
        for _ in 0..=timeouts.body {
            assert!(!is_expired(&mut timer, Phase::Linger).await);
            timer.record_progress();
            advance(timeouts.tick).await;
        }
        assert!(is_expired(&mut timer, Phase::Linger).await);
    }
}
