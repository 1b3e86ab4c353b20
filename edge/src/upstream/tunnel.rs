//! Protocol upgrades such as WebSocket (RFC 9110 §7.8).

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncWriteExt as _, copy_bidirectional};
use tokio::time::timeout;
use tollgate_core::traffic::Outcome;
use tollgate_runtime::io_timeout::TimeoutStream;

use super::attempt_error::{AttemptError, Delivery};
use super::classify::outcome;
use super::endpoint::{Endpoint, InFlightGuard};
use super::http1::Http1Connection;
use super::retry::Failures;
use super::transport::Transport;
use super::{
    AttemptLog, Call, RequestHead, Upload, UpstreamBody, UpstreamError, Upstreams, connect,
};

/// An upgraded upstream connection.
#[derive(Debug)]
pub(crate) struct UpgradedStream {
    pub(super) stream: TimeoutStream<Transport>,
    /// Bytes already read from the upstream.
    pub(super) buffered: Bytes,
}

/// The upstream's response to an upgrade request.
pub(crate) enum UpgradeResponse {
    /// It switched protocols.
    Accepted(Response<()>, UpgradedStream),
    /// It sent an ordinary response.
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
    pub(super) fn outcome(&self) -> Outcome {
        match self {
            Self::Accepted(..) => Outcome::Success,
            Self::Declined(response) => outcome(response.status(), response.headers()),
        }
    }
}

/// Both ends of a tunnel; the client's is available once the response is sent.
#[derive(Debug)]
pub(crate) struct Tunnel {
    pub(crate) client: OnUpgrade,
    pub(crate) upstream: UpgradedStream,
}

impl Tunnel {
    /// Carries bytes until both sides have ended.
    pub(crate) async fn run(self) -> io::Result<()> {
        let client: Upgraded = self.client.await.map_err(io::Error::other)?;
        let mut client = TokioIo::new(client);
        let UpgradedStream { mut stream, buffered } = self.upstream;
        client.write_all(&buffered).await?;
        copy_bidirectional(&mut client, &mut stream).await.map(drop)
    }
}

impl Upstreams {
    /// Requests an upgrade on a dedicated connection.
    pub(crate) async fn upgrade(
        &self,
        call: Call<'_>,
        head: &RequestHead,
        attempts: &mut AttemptLog,
    ) -> Result<UpgradeResponse, UpstreamError> {
        let (service, started) = (call.service, self.clock.monotonic());
        let mut failures = Failures::default();
        let mut now = started;
        loop {
            let (endpoint, pass) = self.choose(&call, head, &failures, attempts, now)?;
            let mut guard = InFlightGuard::new(&endpoint, pass, None, self.pools.clock().clone());
            let traced = attempts.start_span(service, head, now);
            let head = traced.as_deref().unwrap_or(head);
            let left = call.response_timeout.map(|max| max.saturating_sub(now.since(started)));
            let attempt = Box::pin(self.request_upgrade(&call, &endpoint, head));
            let result = match left {
                // A timeout counts like any other failure.
                Some(left) => timeout(left, attempt)
                    .await
                    .unwrap_or_else(|_| Err(AttemptError::timeout(UpstreamError::Late))),
                None => attempt.await,
            };
            now = self.clock.monotonic();
            attempts.end_span(result.as_ref().map(UpgradeResponse::status), now);
            let error = match result {
                Ok(result) => {
                    guard.report(result.outcome(), None, false, now);
                    return Ok(result);
                }
                Err(error) => error,
            };
            service.log_failure(&endpoint, &error, now);
            attempts.cause = Some(error.cause);
            guard.report(Outcome::Failure { retry_after: None }, None, false, now);
            failures.last = error.failed;
            if error.delivery != Delivery::Unconnected {
                return Err(failures.last);
            }
            failures.endpoints.push(endpoint);
        }
    }

    async fn request_upgrade(
        &self,
        call: &Call<'_>,
        endpoint: &Arc<Endpoint>,
        head: &RequestHead,
    ) -> Result<UpgradeResponse, AttemptError> {
        let conn = Http1Connection::new(connect(call.service, endpoint).await?, true);
        let pool = self.pools.get(endpoint, call.service.idle_max);
        conn.upgrade(head, Upload::empty().body(), pool, call.interim).await
    }
}
