//! Connections that go over to another protocol, as WebSocket does (RFC 9110 §7.8).

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncWriteExt as _, copy_bidirectional};
use tokio::time::timeout;
use tollgate_core::traffic::Outcome;
use tollgate_runtime::patience::Patient;

use super::endpoint::{Endpoint, Turn};
use super::judged::outcome;
use super::tries::Failures;
use super::unanswered::{Reach, Unanswered};
use super::wire::Wire;
use super::{Call, Failed, Head, Relayed, Sent, Service, Tried, Upload, Upstreams, link};

/// An upstream's connection that speaks another protocol from here on.
#[derive(Debug)]
pub(crate) struct Switched {
    pub(super) stream: Patient<Wire>,
    /// What the upstream has said already.
    pub(super) said: Bytes,
}

/// What an upstream says that was asked to go over.
pub(crate) enum Answered {
    /// It does.
    Switched(Response<()>, Switched),
    /// It does not: this is an answer like any other.
    Stays(Response<Relayed>),
}

impl Answered {
    /// What it says of the upstream.
    pub(super) fn outcome(&self) -> Outcome {
        match self {
            Self::Switched(..) => Outcome::Answered,
            Self::Stays(response) => outcome(response.status(), response.headers()),
        }
    }
}

/// Both ends of a tunnel, of which the client's is there once it has its answer.
#[derive(Debug)]
pub(crate) struct Tunnel {
    pub(crate) client: OnUpgrade,
    pub(crate) upstream: Switched,
}

impl Tunnel {
    /// Carries bytes until both sides have ended.
    pub(crate) async fn run(self) -> io::Result<()> {
        let client: Upgraded = self.client.await.map_err(io::Error::other)?;
        let mut client = TokioIo::new(client);
        let Switched { mut stream, said } = self.upstream;
        client.write_all(&said).await?;
        copy_bidirectional(&mut client, &mut stream).await.map(drop)
    }
}

impl Upstreams {
    /// Asks a service to go over to another protocol, on a connection of its own.
    pub(crate) async fn switch(
        &self,
        call: Call<'_>,
        head: &Head,
        tried: &mut Tried,
    ) -> Result<Answered, Failed> {
        let (service, began) = (call.service, self.clock.monotonic());
        let mut failures = Failures::default();
        let mut now = began;
        loop {
            let (endpoint, pass) = self.choose(&call, head, &failures, tried, now)?;
            let mut turn = Turn::new(&endpoint, pass, None, self.pools.clock().clone());
            let request = head.request(Upload::nothing().send(), &call);
            let left = call.answer_max.map(|most| most.saturating_sub(now.since(began)));
            let asked = Box::pin(self.request_upgrade(service, &endpoint, request));
            let answered = match left {
                // Whoever takes too long has failed like any other.
                Some(left) => timeout(left, asked)
                    .await
                    .unwrap_or_else(|_| Err(Unanswered::late(Failed::Late))),
                None => asked.await,
            };
            now = self.clock.monotonic();
            let unanswered = match answered {
                Ok(answered) => {
                    turn.end(answered.outcome(), None, false, now);
                    return Ok(answered);
                }
                Err(unanswered) => unanswered,
            };
            service.complain(&endpoint, &unanswered, now);
            tried.cause = Some(unanswered.cause);
            turn.end(Outcome::Failure { retry_after: None }, None, false, now);
            failures.last = unanswered.failed;
            if unanswered.reach != Reach::Unconnected {
                return Err(failures.last);
            }
            failures.endpoints.push(endpoint);
        }
    }

    async fn request_upgrade(
        &self,
        service: &Service,
        endpoint: &Arc<Endpoint>,
        request: Request<Sent>,
    ) -> Result<Answered, Unanswered> {
        let link = link(service, endpoint, true).await?;
        link.switch(request, self.pools.of(endpoint, service.idle_max)).await
    }
}
