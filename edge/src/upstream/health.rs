//! Asks servers whether they are well, so that no client has to find out.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, join3};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::time::{sleep, timeout};
use tollgate_core::time::Clock;

use super::endpoint::Endpoint;
use super::service::Service;
use super::unanswered::cause;
use super::{names, outliers, wire};
use crate::grpc::grpc_status;
use crate::protocol::Protocol;

/// Answers in a row after which a server that was down is asked again by clients.
const UP_AFTER: u32 = 2;

/// Failures in a row after which it is not.
const DOWN_AFTER: u32 = 3;

/// Bytes of an answer that are read.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// `grpc.health.v1.HealthCheckRequest` for the server as a whole, as gRPC frames it.
const GRPC_ASKED: &[u8] = &[0, 0, 0, 0, 0];

/// `SERVING`, in the same way.
const GRPC_SERVING: &[u8] = &[0, 0, 0, 0, 2, 8, 1];

/// How servers are asked whether they are well.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// In what way.
    pub by: CheckBy,
    /// How often.
    pub interval: Duration,
    /// How long it may take.
    pub timeout: Duration,
}

/// What a server has to do to be well.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckBy {
    /// Take a connection.
    Tcp,
    /// Answer a `GET` for this path with a status below 400.
    Http(Box<str>),
    /// Say `SERVING` to `grpc.health.v1.Health/Check`.
    Grpc,
}

/// Runs DNS refresh, active health checks and outlier detection for one service.
pub(crate) async fn monitor(service: Arc<Service>, clock: Arc<dyn Clock>) {
    let compared = outliers::compare(&service, &*clock);
    join3(names::follow(&service), watch(&service, &*clock), compared).await;
}

async fn watch(service: &Service, clock: &dyn Clock) {
    let Some(check) = &service.check else { return };
    // Of each endpoint, how often in a row it has said other than what is known of it.
    let mut others = std::collections::HashMap::<Arc<str>, u32>::new();
    for round in 0_u32.. {
        let members = Arc::clone(&service.members());
        others
            .retain(|address, _| members.endpoints.iter().any(|one| one.place.address == *address));
        let asked = members.endpoints.iter().map(|endpoint| async move {
            let answer = timeout(check.timeout, ask(service, endpoint, &check.by)).await;
            (endpoint, answer.unwrap_or_else(|_| Err("no answer in time".to_owned())))
        });
        for (endpoint, answer) in join_all(asked).await {
            let is_well = answer.is_ok();
            let count = others.entry(Arc::clone(&endpoint.place.address)).or_default();
            let was_well = !endpoint.is_down.load(Relaxed);
            *count = if is_well == was_well { 0 } else { *count + 1 };
            if *count >= if is_well { UP_AFTER } else { DOWN_AFTER } {
                *count = 0;
                endpoint.is_down.store(!is_well, Relaxed);
                if is_well {
                    // It would be left alone for as long as its failures say, although it is back.
                    endpoint.gate.wake(clock.monotonic());
                }
                let (service, endpoint) = (&*service.name, &*endpoint.place.address);
                // What a check got that failed: a status, or what was wrong with the connection.
                let got = answer.err();
                tracing::warn!(event = "upstream_health", service, endpoint, is_well, got);
            }
        }
        // Nodes that were started together need not ask together.
        let part = check.interval / 5;
        sleep(check.interval - part / 2 + part * (round % 5) / 5).await;
    }
}

/// Whether a server is well.
///
/// # Errors
/// What it answered instead, for people.
async fn ask(service: &Service, endpoint: &Endpoint, by: &CheckBy) -> Result<(), String> {
    let stream = wire::open(&endpoint.place, service.tls.as_ref()).await.map_err(text)?;
    let (method, path, body) = match by {
        CheckBy::Tcp => return Ok(()),
        CheckBy::Http(path) => (Method::GET, &**path, Bytes::new()),
        CheckBy::Grpc => {
            (Method::POST, "/grpc.health.v1.Health/Check", Bytes::from_static(GRPC_ASKED))
        }
    };
    let is_h2 = service.protocol == Protocol::Http2;
    let uri = match is_h2 {
        true => format!("{}://{}{path}", service.scheme(), endpoint.place.name),
        false => path.to_owned(),
    };
    let mut request = Request::builder().method(method).uri(uri);
    request = match by {
        CheckBy::Grpc => {
            request.header("content-type", "application/grpc").header("te", "trailers")
        }
        _ => request.header("user-agent", "tollgate-health"),
    };
    if !is_h2 {
        request = request.header("host", &*endpoint.place.name);
    }
    let request = request.body(Full::new(body)).map_err(text)?;
    let stream = TokioIo::new(stream);
    if is_h2 {
        let opened = http2::handshake(TokioExecutor::new(), stream).await;
        let (mut sender, connection) = opened.map_err(text)?;
        driven(connection, async {
            judge(sender.send_request(request).await.map_err(text)?, by).await
        })
        .await
    } else {
        let (mut sender, connection) = http1::handshake(stream).await.map_err(text)?;
        driven(connection, async {
            judge(sender.send_request(request).await.map_err(text)?, by).await
        })
        .await
    }
}

fn text(error: impl std::error::Error) -> String {
    cause(&error).into()
}

/// The answer that comes while the connection is driven.
async fn driven<C: Future, T>(connection: C, answer: impl Future<Output = T>) -> T {
    let (mut connection, mut answer) = (std::pin::pin!(connection), std::pin::pin!(answer));
    tokio::select! {
        biased;
        answer = &mut answer => answer,
        _ = &mut connection => answer.await,
    }
}

async fn judge(response: Response<Incoming>, by: &CheckBy) -> Result<(), String> {
    let status = response.status();
    let is_well = match by {
        CheckBy::Grpc => status == StatusCode::OK,
        _ => status.is_success() || status.is_redirection(),
    };
    if !is_well {
        return Err(format!("status {}", status.as_u16()));
    }
    if *by != CheckBy::Grpc {
        return Ok(());
    }
    if let Some(status) = grpc_status(response.headers()).filter(|status| *status != 0) {
        return Err(format!("gRPC status {status}"));
    }
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
    let body = body.map_err(|error| error.to_string())?;
    let status = body.trailers().and_then(grpc_status).unwrap_or(0);
    match &*body.to_bytes() {
        GRPC_SERVING => Ok(()),
        _ if status != 0 => Err(format!("gRPC status {status}")),
        _ => Err("it does not say SERVING".to_owned()),
    }
}
