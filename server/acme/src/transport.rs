//! Carries `instant-acme`'s requests over our HTTP client, which bounds each response and uses the
//! environment's proxies.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http::header::{RETRY_AFTER, USER_AGENT};
use http_body_util::BodyExt as _;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use tokio::time::timeout;
use tollgate_auth::jwks::{FetchPolicy, HttpFetcher, Proxies};
use tollgate_config::Acme;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_runtime::backoff;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Bytes of a response. A certificate chain has about 5 KiB.
const RESPONSE_BYTES_MAX: usize = 128 << 10;

/// The longest `Retry-After` that is obeyed: the period of Let's Encrypt's longest limit.
pub(crate) const RETRY_AFTER_MAX: u64 = 7 * 86_400;

/// The connection settings for one CA. Clones share [`Transport::take_retry_after`].
#[derive(Clone)]
pub(crate) struct Transport {
    http: Arc<HttpFetcher>,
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
        Self {
            http: Arc::new(http.with_timeout(REQUEST_TIMEOUT / 3)),
            retry_after: Arc::default(),
            started: Wall::from_nanos(now * NANOS_PER_SECOND),
        }
    }

    /// The seconds that the CA's last error asked us to wait. The library does not report them.
    pub(crate) fn take_retry_after(&self) -> u64 {
        self.retry_after.swap(0, Relaxed)
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Error> {
        let (mut head, body) = request.into_parts();
        let Ok(body) = body.collect().await;
        // The client sends its own.
        head.headers.remove(USER_AGENT);
        let request = Request::from_parts(head, body.to_bytes());
        let response = timeout(REQUEST_TIMEOUT, self.http.call(&request, RESPONSE_BYTES_MAX, 0));
        let response = response.await.map_err(|_| Error::Str("the CA did not respond in time"))?;
        let (mut parts, body) = response.map_err(|error| Error::Other(error.into()))?.into_parts();
        // The library adds any number to the time, which can overflow.
        let seconds = backoff::retry_after(&parts.headers, Some(self.started));
        let seconds = seconds.map(|delay| delay.as_secs().min(RETRY_AFTER_MAX));
        parts.headers.remove(RETRY_AFTER);
        parts.headers.extend(seconds.map(|seconds| (RETRY_AFTER, seconds.into())));
        if !parts.status.is_success() {
            self.retry_after.store(seconds.unwrap_or(0), Relaxed);
            if !body.trim_ascii_start().starts_with(b"{") {
                return Err(Error::Other(
                    format!("the CA returned status {}", parts.status).into(),
                ));
            }
        }
        Ok(BytesResponse { parts, body: Box::new(body) })
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        Box::pin(self.clone().send(request))
    }
}
