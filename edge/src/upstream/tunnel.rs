//! Protocol upgrades such as WebSocket (RFC 9110 §7.8).

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncWriteExt as _, copy, copy_bidirectional, split};
use tokio::time::timeout;
use tollgate_core::traffic::Outcome;
use tollgate_runtime::io_timeout::TimeoutStream;
use tollgate_runtime::share::Permit;

use super::attempt_error::{AttemptError, Delivery};
use super::blame::{Finished, Waiting};
use super::endpoint::Endpoint;
use super::http1::Http1Connection;
use super::in_flight::InFlightGuard;
use super::request_kind::RequestKind;
use super::retry::{FAILURE, Failures};
use super::timeouts::Deadlines;
use super::transport::Transport;
use super::{
    AttemptLog, Call, RequestHead, TimeoutSource, Upload, UpstreamBody, UpstreamError, Upstreams,
};
use crate::meter::Meter;

/// How long a tunnel keeps its slots after one side has closed. WebSocket has no use for a
/// half-closed connection (RFC 6455 §7.1.1), and the other side may never notice it.
const HALF_CLOSED_MAX: Duration = Duration::from_secs(2);

/// An upgraded upstream connection.
#[derive(Debug)]
pub(crate) struct UpgradedStream {
    pub(super) stream: TimeoutStream<Transport>,
    /// Bytes already read from the upstream.
    pub(super) buffered: Bytes,
    pub(super) descriptor: Permit,
}

/// The upstream's response to an upgrade request.
pub(crate) enum UpgradeResponse {
    /// The upstream switched protocols.
    Accepted(Response<()>, UpgradedStream),
    /// The upstream sent an ordinary response.
    Declined(Response<UpstreamBody>),
}

impl UpgradeResponse {
    fn status(&self) -> http::StatusCode {
        match self {
            Self::Accepted(response, _) => response.status(),
            Self::Declined(response) => response.status(),
        }
    }

    /// The outcome for the endpoint.
    pub(super) fn outcome(&self, endpoint: &Endpoint) -> Outcome {
        match self {
            Self::Accepted(..) => Outcome::Success,
            Self::Declined(response) => {
                endpoint.breaker.classify(response.status(), response.headers())
            }
        }
    }
}

/// Both ends of a tunnel; the client's is available once the response is sent.
#[derive(Debug)]
pub(crate) struct Tunnel {
    pub(crate) client: OnUpgrade,
    pub(crate) upstream: UpgradedStream,
    /// Keeps the request's slots until the tunnel ends.
    pub(crate) meter: Option<Rc<Meter>>,
    /// The request's share of the connections.
    pub(crate) connections: Option<Permit>,
    pub(crate) is_websocket: bool,
}

impl Tunnel {
    /// Carries bytes until both sides have ended.
    pub(crate) async fn run(self) -> io::Result<()> {
        // Declared first, so that it is dropped after the upstream's connection.
        let meter = self.meter;
        let _connections = self.connections;
        let UpgradedStream { mut stream, buffered, descriptor: _descriptor } = self.upstream;
        let client: Upgraded = self.client.await.map_err(io::Error::other)?;
        let mut client = TokioIo::new(client);
        client.write_all(&buffered).await?;
        if meter.is_none() || !self.is_websocket {
            return copy_bidirectional(&mut client, &mut stream).await.map(drop);
        }
        let (mut from_client, mut to_client) = split(client);
        let (mut from_upstream, mut to_upstream) = split(stream);
        let mut download = pin!(async {
            copy(&mut from_upstream, &mut to_client).await?;
            to_client.shutdown().await
        });
        let mut upload = pin!(async {
            copy(&mut from_client, &mut to_upstream).await?;
            to_upstream.shutdown().await
        });
        tokio::select! {
            ended = &mut download => ended?,
            ended = &mut upload => {
                ended?;
                return timeout(HALF_CLOSED_MAX, download).await?;
            }
        }
        timeout(HALF_CLOSED_MAX, upload).await?
    }
}

impl Upstreams {
    /// Requests an upgrade on a dedicated connection.
    pub(crate) async fn upgrade(
        &self,
        call: &Call<'_>,
        head: &RequestHead,
        body: &Upload,
        attempts: &mut AttemptLog,
    ) -> Result<UpgradeResponse, UpstreamError> {
        let (service, mut now) = (call.service, self.clock.monotonic());
        // A handshake that was sent is never retried, so an attempt has no timeout of its own.
        let mut deadlines =
            Deadlines::new(&Call { timeout_source: TimeoutSource::Route, ..*call }, now);
        let mut failures = Failures::default();
        loop {
            let pick = self.choose(call, head, &failures, attempts, now)?;
            let mut guard = InFlightGuard::new(&pick, None, self.pools.clock().clone(), now);
            let traced = attempts.start_span(service, head, now);
            let head = traced.as_deref().unwrap_or(head);
            let result = {
                let mut attempt = Box::pin(self.request_upgrade(call, &pick.endpoint, head, body));
                let (guard, deadlines, upload) = (&mut guard, &mut deadlines, Upload::empty());
                let mut waiting = Waiting { call, guard, deadlines, is_over: false };
                let waited =
                    waiting.deadlines.wait(attempt.as_mut(), &upload, &*self.clock, now).await;
                waiting.is_over = true;
                waited.unwrap_or_else(|failed| Err(AttemptError::timeout(failed)))
            };
            now = self.clock.monotonic();
            attempts.end_span(result.as_ref().map(UpgradeResponse::status), now);
            let mut error = match result {
                Ok(result) => {
                    if let UpgradeResponse::Accepted(..) = result {
                        pick.endpoint.served.add(RequestKind::Upgrade);
                    }
                    attempts.reached_upstream = true;
                    guard.report(result.outcome(&pick.endpoint), None, false, now);
                    return Ok(result);
                }
                Err(error) if error.failed == UpstreamError::Shortage => {
                    attempts.cause = Some(error.cause);
                    return Err(error.failed);
                }
                Err(error) => error,
            };
            if (Finished { call, head, guard: &mut guard, now }).on_error(&mut error, &deadlines) {
                guard.report(FAILURE, None, false, now);
            }
            service.log_failure(&pick.endpoint, &error, now);
            attempts.cause = Some(error.cause);
            attempts.reached_upstream |= error.delivery == Delivery::Unknown;
            failures.last = error.failed;
            if error.delivery != Delivery::Unconnected || !deadlines.has_time_left(now) {
                return Err(failures.last);
            }
            failures.endpoints.push(pick.endpoint);
        }
    }

    async fn request_upgrade(
        &self,
        call: &Call<'_>,
        endpoint: &Arc<Endpoint>,
        head: &RequestHead,
        body: &Upload,
    ) -> Result<UpgradeResponse, AttemptError> {
        if super::logins::logs_in(&head.headers) {
            return self.upgrade_private(call, endpoint, head, body).await;
        }
        let conn = Http1Connection::new(self.connect(call, endpoint).await?, true);
        let pool = self.pools.get(endpoint, call.service.idle_max);
        call.note_connected();
        conn.upgrade(head, body.body(), pool, call.interim).await
    }
}
