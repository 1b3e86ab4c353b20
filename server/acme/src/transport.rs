//! Carries `instant-acme`'s requests over our HTTP client, which bounds each response and uses the
//! environment's proxies.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use http::header::{RETRY_AFTER, USER_AGENT};
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient, Problem};
use serde_json::Value;
use tokio::time::timeout;
use tollgate_config::Acme;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_http::{FetchPolicy, HttpFetcher, Proxies};
use tollgate_runtime::backoff;

use crate::failure::error_type;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Bytes of a response. A certificate chain has about 5 KiB.
const RESPONSE_BYTES_MAX: usize = 128 << 10;

/// The longest `Retry-After` that is obeyed: the period of Let's Encrypt's longest limit.
pub(crate) const RETRY_AFTER_MAX: u64 = 7 * 86_400;

/// The longest pause between two reads of an unfinished order. A longer one would outlast the order.
const POLL_DELAY_MAX: u64 = 15 * 60;

/// The CA's response to one request.
pub(crate) type Reply<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

type SendFn = dyn Fn(Request<Bytes>) -> Reply<Response<Bytes>> + Send + Sync;

/// The connection settings for one CA. Clones share [`Transport::take_retry_after`].
#[derive(Clone)]
pub(crate) struct Transport {
    http: Arc<SendFn>,
    retry_after: Arc<AtomicU64>,
    /// When the step began.
    started: Wall,
}

impl Transport {
    pub(crate) fn new(acme: &Acme, now: u64) -> Self {
        // The operator has named the CA, and an internal one has a private address.
        let policy = FetchPolicy { insecure_http: false, private_networks: true };
        let proxies = Proxies::from_env(|name| std::env::var(name).ok());
        let http = HttpFetcher::new(&acme.tls, policy).with_proxies(proxies);
        let http = Arc::new(http.with_timeout(REQUEST_TIMEOUT / 3));
        let send = move |request| -> Reply<_> {
            let http = Arc::clone(&http);
            Box::pin(async move {
                let response = http.call(&request, RESPONSE_BYTES_MAX, 0).await;
                response.map_err(|error| Error::Other(error.into()))
            })
        };
        Self::over(Arc::new(send), now)
    }

    /// A transport that passes its requests to `http`.
    pub(crate) fn over(http: Arc<SendFn>, now: u64) -> Self {
        Self {
            http,
            retry_after: Arc::default(),
            started: Wall::from_nanos(now * NANOS_PER_SECOND),
        }
    }

    /// The seconds that the CA's last response asked us to wait. The library does not report them.
    pub(crate) fn take_retry_after(&self) -> u64 {
        self.retry_after.swap(0, Relaxed)
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Error> {
        let (mut head, body) = request.into_parts();
        let Ok(body) = body.collect().await;
        // The client sends its own.
        head.headers.remove(USER_AGENT);
        let is_signed = head.method == Method::POST;
        let request = Request::from_parts(head, body.to_bytes());
        let response = timeout(REQUEST_TIMEOUT, (self.http)(request));
        let response = response.await.map_err(|_| Error::Str("the CA did not respond in time"))?;
        let (mut parts, body) = response?.into_parts();
        // The library adds any number to the time, which can overflow.
        let seconds = backoff::retry_after(&parts.headers, Some(self.started));
        let seconds = seconds.map(|delay| delay.as_secs().min(RETRY_AFTER_MAX));
        parts.headers.remove(RETRY_AFTER);
        parts.headers.extend(seconds.map(|seconds| (RETRY_AFTER, seconds.into())));
        let delay_max = if parts.status.is_success() { POLL_DELAY_MAX } else { RETRY_AFTER_MAX };
        self.retry_after.store(seconds.unwrap_or(0).min(delay_max), Relaxed);
        if !parts.status.is_success() {
            let status = parts.status;
            let Some(problem) = parse_problem(status, &body) else {
                return Err(Error::Other(format!("the CA returned status {status}").into()));
            };
            // The library repeats such a request, with this response's nonce.
            if !is_signed || error_type(&problem) != "badNonce" {
                return Err(problem.into());
            }
        }
        Ok(BytesResponse { parts, body: Box::new(body) })
    }
}

impl HttpClient for Transport {
    fn request(&self, request: Request<BodyWrapper<Bytes>>) -> Reply<BytesResponse> {
        Box::pin(self.clone().send(request))
    }
}

/// The problem document in `body`; `None` for another page, such as a gateway's.
fn parse_problem(status: StatusCode, body: &[u8]) -> Option<Problem> {
    let document: Value = serde_json::from_slice(body).ok()?;
    let mut problem: Problem = serde_json::from_slice(body).ok()?;
    // The document's own status is optional.
    problem.status = Some(status.as_u16());
    // The page on which the operator accepts new terms (RFC 8555 §7.3.3).
    if let ("userActionRequired", Some(url)) = (error_type(&problem), document["instance"].as_str())
    {
        problem.detail.get_or_insert_default().extend(["; visit ", url]);
    }
    problem.r#type.is_some().then_some(problem)
}
