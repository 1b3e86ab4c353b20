//! Active health checks, which find failed endpoints before clients do.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use tokio::time::{sleep, timeout};
use tollgate_core::time::Clock;
use tollgate_http::{Body, Connection, read_body};
use tollgate_runtime::backoff;

use super::attempt_error::cause;
use super::endpoint::Endpoint;
use super::service::Service;
use super::{outlier_detection, transport};
use crate::events::{self, log};
use crate::grpc::grpc_status;
use crate::protocol::Protocol;
use crate::status_match::StatusMatch;

/// Consecutive successes that mark an endpoint healthy.
const HEALTHY_THRESHOLD: u32 = 2;

/// Consecutive failures that mark it unhealthy.
const UNHEALTHY_THRESHOLD: u32 = 3;

/// Maximum response size.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// `grpc.health.v1.HealthCheckRequest` for the server as a whole, as gRPC frames it.
const GRPC_REQUEST: &[u8] = &[0, 0, 0, 0, 0];

/// `SERVING`, in the same way.
const GRPC_SERVING: &[u8] = &[0, 0, 0, 0, 2, 8, 1];

/// Health check configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// The kind of check.
    pub kind: HealthCheckKind,
    /// The `Host` of the request; by default the service's, or else the endpoint's name.
    pub host: Option<HeaderValue>,
    /// Headers that the request carries.
    pub headers: HeaderMap,
    /// How often.
    pub interval: Duration,
    /// The timeout of one check.
    pub timeout: Duration,
}

/// What an endpoint must do to be healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealthCheckKind {
    /// Take a connection.
    Tcp,
    /// Answer a `GET` for this path with one of these statuses.
    Http(Box<str>, Box<[StatusMatch]>),
    /// Say `SERVING` to `grpc.health.v1.Health/Check`.
    Grpc,
}

/// Runs active health checks and outlier detection for one service.
pub(crate) async fn monitor(service: Arc<Service>, clock: Arc<dyn Clock>) {
    let detection = outlier_detection::run(&service, &*clock);
    join(run_checks(&service, &*clock), detection).await;
}

async fn run_checks(service: &Service, clock: &dyn Clock) {
    let Some(check) = &service.check else {
        // A reload may have removed the checks that marked an endpoint down.
        return service
            .members()
            .endpoints
            .iter()
            .for_each(|one| one.is_down.store(false, Relaxed));
    };
    // Per endpoint, the consecutive results that contradict its current state.
    let mut streaks = std::collections::HashMap::<Arc<str>, u32>::new();
    loop {
        let members = Arc::clone(&service.members());
        streaks
            .retain(|address, _| members.endpoints.iter().any(|one| one.addr.address == *address));
        let probes = members.endpoints.iter().map(|endpoint| async move {
            let checked = async {
                match transport::open(&endpoint.addr, service.tls.as_ref()).await {
                    Ok(stream) => Some(probe(stream, service, endpoint, check).await),
                    Err(error) if transport::is_own_shortage(&endpoint.addr, &error) => None,
                    Err(error) => Some(Err(text(error))),
                }
            };
            let late = |_| Some(Err("the health check timed out".to_owned()));
            Some((endpoint, timeout(check.timeout, checked).await.unwrap_or_else(late)?))
        });
        for (endpoint, response) in join_all(probes).await.into_iter().flatten() {
            let is_healthy = response.is_ok();
            let count = streaks.entry(Arc::clone(&endpoint.addr.address)).or_default();
            let was_healthy = !endpoint.is_down.load(Relaxed);
            *count = if is_healthy == was_healthy { 0 } else { *count + 1 };
            if *count >= if is_healthy { HEALTHY_THRESHOLD } else { UNHEALTHY_THRESHOLD } {
                *count = 0;
                endpoint.warmup.restart();
                endpoint.is_down.store(!is_healthy, Relaxed);
                if is_healthy {
                    // Otherwise it would stay ejected although it has recovered.
                    endpoint.breaker.wake(clock.monotonic());
                }
                let (service, endpoint) = (&*service.name, &*endpoint.addr.address);
                // The failed check's status or connection error.
                let got = response.err();
                let state = if is_healthy { "healthy" } else { "unhealthy" };
                log!(
                    events::UPSTREAM_HEALTH,
                    service,
                    endpoint,
                    is_well = is_healthy,
                    got,
                    "health checks marked the endpoint as {state}"
                );
            }
        }
        sleep(backoff::around(check.interval)).await;
    }
}

/// Runs one health check.
///
/// # Errors
/// A readable description of the failure.
async fn probe(
    stream: transport::Transport,
    service: &Service,
    endpoint: &Endpoint,
    check: &HealthCheck,
) -> Result<(), String> {
    let kind = &check.kind;
    let (method, path, body) = match kind {
        HealthCheckKind::Tcp => return Ok(()),
        HealthCheckKind::Http(path, _) => (Method::GET, &**path, Bytes::new()),
        HealthCheckKind::Grpc => {
            (Method::POST, "/grpc.health.v1.Health/Check", Bytes::from_static(GRPC_REQUEST))
        }
    };
    let is_h2 = service.protocol == Protocol::Http2;
    let host = check.host.as_ref().or(service.host.as_ref()).and_then(|host| host.to_str().ok());
    let host = host.unwrap_or(&endpoint.addr.name);
    let uri = match is_h2 {
        true => format!("{}://{host}{path}", service.scheme()),
        false => path.to_owned(),
    };
    let mut request = Request::builder().method(method).uri(uri);
    request = match kind {
        HealthCheckKind::Grpc => {
            request.header("content-type", "application/grpc").header("te", "trailers")
        }
        _ => request.header("user-agent", "tollgate-health"),
    };
    if !is_h2 {
        request = request.header("host", host);
    }
    let mut request = request.body(body).map_err(text)?;
    request.headers_mut().extend(check.headers.clone());
    let mut connection = Connection::open(Box::new(stream), is_h2).await.map_err(text)?;
    check_response(connection.send(request).await.map_err(text)?, kind).await
}

fn text(error: impl std::error::Error) -> String {
    cause(&error).into()
}

async fn check_response(response: Response<Body>, kind: &HealthCheckKind) -> Result<(), String> {
    let status = response.status();
    let is_healthy = match kind {
        HealthCheckKind::Http(_, expected) => expected.iter().any(|it| it.matches(status)),
        _ => status == StatusCode::OK,
    };
    if !is_healthy {
        return Err(format!("status {}", status.as_u16()));
    }
    if *kind != HealthCheckKind::Grpc {
        return Ok(());
    }
    if let Some(status) = grpc_status(response.headers()).filter(|status| *status != 0) {
        return Err(format!("gRPC status {status}"));
    }
    let body = read_body(response.into_body(), RESPONSE_BYTES_MAX).await.map_err(text)?;
    let status = body.trailers().and_then(grpc_status).unwrap_or(0);
    match &*body.to_bytes() {
        GRPC_SERVING => Ok(()),
        _ if status != 0 => Err(format!("gRPC status {status}")),
        _ => Err("the gRPC health status is not SERVING".to_owned()),
    }
}
