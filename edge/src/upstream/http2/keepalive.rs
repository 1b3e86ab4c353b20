//! Finds dead upstream HTTP/2 connections, with no more pings than gRPC servers allow.
//!
//! By default, those servers close a connection at the third ping that comes within 5 minutes of
//! the previous one, or without a call in flight. Any response resets that count (gRFC A8).

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use crate::upstream::transport::Transport;

/// The interval between pings while requests are in flight: 5 minutes and a margin.
const PING_INTERVAL: Duration = Duration::from_secs(330);

/// New requests avoid a connection whose ping has been unacknowledged for this long.
const SUSPECT_AFTER: Duration = Duration::from_secs(1);

/// A connection closes if its ping is unacknowledged for this long.
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// Decides when one connection is pinged.
#[derive(Debug, Default)]
pub(super) struct Keepalive {
    /// The number of response heads received.
    responses: Cell<u64>,
    /// The value of `responses` at the last ping.
    pinged_at: Cell<Option<u64>>,
    probe: Notify,
    is_suspect: Cell<bool>,
    is_retired: Cell<bool>,
}

/// A request that awaits its response. Dropping it means that the request timed out or was
/// abandoned.
#[derive(Debug)]
pub(super) struct ResponseWait<'a> {
    keepalive: &'a Keepalive,
    streams: &'a Cell<u32>,
    /// The connection's responses when the request was sent; `None` once it has finished.
    responses: Option<u64>,
}

/// Has the kernel close the connection if the peer's host acknowledges neither data nor TCP
/// keepalive probes for 50 s. No server counts those probes.
pub(super) fn set_user_timeout(transport: &Transport) -> std::io::Result<()> {
    let tcp = match transport {
        Transport::Left(tcp) => tcp,
        #[cfg(not(test))]
        Transport::Right(tls) => tls.get_ref().0,
        #[cfg(test)]
        Transport::Right(_) => return Ok(()),
    };
    tollgate_runtime::os::set_tcp_user_timeout(tcp, Duration::from_secs(50))
}

impl Keepalive {
    /// Whether the server has sent any response.
    pub(super) fn has_responses(&self) -> bool {
        self.responses.get() > 0
    }

    /// Whether the acknowledgement of a ping is overdue.
    pub(super) fn is_suspect(&self) -> bool {
        self.is_suspect.get()
    }

    /// Whether the connection is given up, because it is silent and may not be pinged.
    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.get()
    }

    /// Watches a request, which is one of the `streams` in flight.
    pub(super) fn await_response<'a>(&'a self, streams: &'a Cell<u32>) -> ResponseWait<'a> {
        ResponseWait { keepalive: self, streams, responses: Some(self.responses.get()) }
    }

    /// Sends pings until one fails or times out.
    pub(super) async fn run(&self, streams: &Cell<u32>, mut ping: impl AsyncFnMut() -> bool) {
        loop {
            let is_probe = timeout(PING_INTERVAL, self.probe.notified()).await.is_ok();
            if !is_probe && streams.get() == 0 {
                continue;
            }
            self.pinged_at.set(Some(self.responses.get()));
            let mut pong = pin!(ping());
            let mut result = timeout(SUSPECT_AFTER, &mut pong).await;
            if result.is_err() {
                self.is_suspect.set(true);
                result = timeout(PING_TIMEOUT - SUSPECT_AFTER, pong).await;
            }
            if result != Ok(true) {
                return;
            }
            self.is_suspect.set(false);
        }
    }
}

impl ResponseWait<'_> {
    /// Ends the wait with a response, or with an error of the stream or the connection.
    pub(super) fn finish(mut self, has_response: bool) {
        self.responses = None;
        let responses = &self.keepalive.responses;
        responses.set(responses.get() + u64::from(has_response));
    }
}

impl Drop for ResponseWait<'_> {
    fn drop(&mut self) {
        let Keepalive { responses, pinged_at, probe, is_retired, .. } = self.keepalive;
        if self.responses != Some(responses.get()) {
            return;
        }
        // The first ping after a response is always allowed.
        if pinged_at.replace(self.responses) != self.responses {
            probe.notify_one();
        } else if self.streams.get() == 1 {
            is_retired.set(true);
        }
    }
}

#[cfg(test)]
#[path = "keepalive_tests.rs"]
mod tests;
