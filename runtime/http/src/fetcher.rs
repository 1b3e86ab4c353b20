//! Sends requests to external servers, without following redirects.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, select};
use http::{Request, Response, StatusCode, header, response};
use hyper::client::conn::http1;
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::time::timeout;
use tollgate_runtime::connect::{self, AddressPolicy, BoxIo};
use tollgate_runtime::dns::Name;

use crate::connection::{Connection, read_body};
use crate::error::FetchError;
use crate::origin::Origin;
use crate::policy::{FetchPolicy, refuse_private};
use crate::proxy::{Proxies, ProxyVar};
use crate::public_address::is_public;
use crate::tunnel;

/// The `User-Agent` of requests to other parties' servers.
pub const USER_AGENT: &str = concat!("tollgate/", env!("CARGO_PKG_VERSION"));

/// Maximum size of a response head.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// The most of an unwanted body that is read to keep the connection.
const DISCARDED_BYTES_MAX: usize = 64 << 10;
/// The time that such a body may take.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(200);
/// Minimum wait for a pooled connection before a new one is tried beside it.
const HEDGE_DELAY_MIN: Duration = Duration::from_millis(500);
/// The wait for a pooled connection is the fetch's timeout divided by this.
const HEDGE_DIVISOR: u32 = 4;
/// Pooled connections: discovery and JWKS may be on two servers.
const POOLED_MAX: usize = 2;

const NOT_INTERNAL: &str =
    "the host has only public addresses; use `https://`, or set `insecure_http: true`";

/// Looks up the addresses of a host and port.
pub(super) type Resolver =
    Box<dyn Fn(&str, u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync>;

type Fetched = Result<Response<Bytes>, FetchError>;

/// Fetches over HTTP/1.1. Connections are kept for as long as their servers keep them.
pub struct HttpFetcher {
    tls: Arc<ClientConfig>,
    policy: FetchPolicy,
    is_internal: bool,
    resolver: Resolver,
    proxies: Proxies,
    hedge_delay: Duration,
    pooled: Mutex<Vec<(Origin, Connection)>>,
}

/// The responses that a caller takes, with the most bytes of their bodies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Document(usize),
    AnyStatus(usize),
    HeadOnly,
}

impl HttpFetcher {
    /// Fetches with the roots of `tls`; what it says of protocols (ALPN) is not used.
    pub fn new(tls: &ClientConfig, policy: FetchPolicy) -> Self {
        let resolver: Resolver = Box::new(|host, port| {
            let name = Name::shared(host);
            Box::pin(async move { Ok(name.resolve(port).await?) })
        });
        Self::with_resolver(tls, policy, resolver)
    }

    /// Like [`Self::new`], with another resolver.
    pub(super) fn with_resolver(
        tls: &ClientConfig,
        policy: FetchPolicy,
        resolver: Resolver,
    ) -> Self {
        let mut tls = tls.clone();
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        Self {
            tls: Arc::new(tls),
            policy,
            is_internal: false,
            resolver,
            proxies: Proxies::default(),
            hedge_delay: HEDGE_DELAY_MIN,
            pooled: Mutex::default(),
        }
    }

    /// Sends requests through these proxies.
    pub fn with_proxies(self, proxies: Proxies) -> Self {
        Self { proxies, ..self }
    }

    /// Connects to no public address, for credentials that travel without TLS.
    pub fn internal_only(self) -> Self {
        Self { is_internal: true, ..self }
    }

    /// Adapts the wait for a pooled connection to the `timeout` that the caller applies to a fetch.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { hedge_delay: (timeout / HEDGE_DIVISOR).max(HEDGE_DELAY_MIN), ..self }
    }

    /// Sends a request to its absolute URL, and reads at most `bytes_max` of the response's body.
    /// Only 200 is a success, and 304 for a conditional request. The caller applies the timeout.
    ///
    /// The request must be safe to repeat: it is resent if a pooled connection fails or stalls.
    pub fn send<'a>(
        &'a self,
        request: &'a Request<Bytes>,
        bytes_max: usize,
    ) -> BoxFuture<'a, Fetched> {
        Box::pin(self.fetch(request, Expected::Document(bytes_max), POOLED_MAX))
    }

    /// Like [`Self::send`], but returns a response of any status. With a `pooled_max` of zero, no
    /// request is sent twice.
    pub fn call<'a>(
        &'a self,
        request: &'a Request<Bytes>,
        bytes_max: usize,
        pooled_max: usize,
    ) -> BoxFuture<'a, Fetched> {
        Box::pin(self.fetch(request, Expected::AnyStatus(bytes_max), pooled_max))
    }

    /// Like [`Self::call`], but discards the response's body, and waits for a slow server. The
    /// request needs an idempotency key, because it is resent if a pooled connection fails.
    pub fn deliver<'a>(
        &'a self,
        request: &'a Request<Bytes>,
        pooled_max: usize,
    ) -> BoxFuture<'a, Result<response::Parts, FetchError>> {
        let response = self.fetch(request, Expected::HeadOnly, pooled_max);
        Box::pin(async { Ok(response.await?.into_parts().0) })
    }

    async fn fetch(
        &self,
        request: &Request<Bytes>,
        expected: Expected,
        pooled_max: usize,
    ) -> Fetched {
        self.policy.permits(request.uri())?;
        let origin = Origin::from_url(request.uri());
        let send_on = |conn| self.send_on(&origin, conn, request, expected, pooled_max);
        let fresh = async { send_on(self.open(&origin).await?).await };
        let Some(conn) = self.take_pooled(&origin) else {
            return fresh.await;
        };
        let mut pooled = pin!(send_on(conn));
        let delay = if expected == Expected::HeadOnly { Duration::MAX } else { self.hedge_delay };
        match timeout(delay, pooled.as_mut()).await {
            // The server just closed the pooled connection.
            Ok(Err(FetchError::Http(_))) => return fresh.await,
            Ok(response) => return response,
            Err(_) => {}
        }
        // The server is slow or a middlebox dropped the connection. Hedge with a new connection:
        // the first good response wins, and a failure of the new one does not end the wait.
        match select(pooled, pin!(fresh)).await {
            Either::Left((Err(FetchError::Http(_)), fresh)) => fresh.await,
            Either::Right((Err(_), pooled)) => pooled.await,
            Either::Left((response, _)) | Either::Right((response, _)) => response,
        }
    }

    /// Sends one request and pools the connection if the response was fully read.
    async fn send_on(
        &self,
        origin: &Origin,
        mut conn: Connection,
        request: &Request<Bytes>,
        expected: Expected,
        pooled_max: usize,
    ) -> Fetched {
        let (head, body) = conn.send(self.prepare(origin, request)?).await?.into_parts();
        let is_unchanged = head.status == StatusCode::NOT_MODIFIED
            && request.headers().contains_key(header::IF_NONE_MATCH);
        let is_encoded =
            head.headers.get_all(header::CONTENT_ENCODING).iter().any(|it| it != "identity");
        let body = match expected {
            Expected::HeadOnly => {
                let discarded = timeout(DISCARD_TIMEOUT, read_body(body, DISCARDED_BYTES_MAX));
                // The status is the answer, even if the body never ends.
                matches!(discarded.await, Ok(Ok(_))).then(Bytes::new)
            }
            Expected::Document(_) if is_unchanged => Some(Bytes::new()),
            Expected::Document(_) if head.status != StatusCode::OK => {
                return Err(FetchError::Status(head.status.as_u16()));
            }
            _ if is_encoded => return Err(FetchError::Encoded),
            Expected::Document(bytes_max) | Expected::AnyStatus(bytes_max) => {
                Some(read_body(body, bytes_max).await?.to_bytes())
            }
        };
        if body.is_some() {
            let mut pooled = self.pooled.lock();
            pooled.insert(0, (origin.clone(), conn));
            pooled.truncate(pooled_max);
        }
        Ok(Response::from_parts(head, body.unwrap_or_default()))
    }

    /// The request as it is sent. A proxy that reads it needs the whole URL (RFC 9112 §3.2.2).
    fn prepare(&self, origin: &Origin, request: &Request<Bytes>) -> http::Result<Request<Bytes>> {
        let named = self.proxies.find(origin.is_tls, &origin.host, origin.port);
        let proxy = named.filter(|_| !origin.is_tls).and_then(|named| named.proxy.as_ref().ok());
        let url = request.uri();
        let path = url.path_and_query().map_or("/", |path| path.as_str());
        let mut builder = Request::builder()
            .method(request.method())
            .uri(if proxy.is_some() { url.clone() } else { path.parse()? })
            .header(header::HOST, url.authority().map_or("", |authority| authority.as_str()))
            .header(header::USER_AGENT, USER_AGENT)
            .header(header::ACCEPT_ENCODING, "identity");
        for (name, value) in request.headers() {
            builder = builder.header(name, value);
        }
        if let Some(credentials) = proxy.and_then(|proxy| proxy.credentials.as_ref()) {
            builder = builder.header(header::PROXY_AUTHORIZATION, credentials);
        }
        builder.body(request.body().clone())
    }

    /// Takes an open pooled connection to this origin.
    fn take_pooled(&self, origin: &Origin) -> Option<Connection> {
        let mut pooled = self.pooled.lock();
        pooled.retain(|(_, conn)| !conn.is_closed());
        let index = pooled.iter().position(|(other, _)| other == origin)?;
        Some(pooled.remove(index).1)
    }

    async fn open(&self, origin: &Origin) -> Result<Connection, FetchError> {
        let Origin { is_tls, host, port } = origin;
        let mut stream = match self.proxies.find(*is_tls, host, *port) {
            Some(named) => self.connect_via_proxy(origin, named).await?,
            None => self.connect(&self.addresses(host, *port).await?).await?,
        };
        if *is_tls {
            stream = Box::new(connect::start_tls(&self.tls, host, stream).await?);
        }
        Ok(Connection::http1(stream, http1::Builder::new().max_buf_size(HEAD_BYTES_MAX)).await?)
    }

    /// A stream to a server by way of a proxy: through a tunnel, or one that the proxy reads if
    /// there is no TLS.
    async fn connect_via_proxy(
        &self,
        origin: &Origin,
        ProxyVar { variable, proxy }: &ProxyVar,
    ) -> Result<BoxIo, FetchError> {
        let error = |reason| FetchError::Proxy { variable, reason };
        let proxy = proxy.as_ref().map_err(|reason| error((*reason).to_owned()))?;
        if !self.policy.private_networks {
            refuse_private(&origin.host)?;
        }
        let failed = |reason: String| error(format!("{}: {reason}", proxy.origin));
        // The proxy's own address is not checked; it is usually private.
        let addresses = (self.resolver)(&proxy.origin.host, proxy.origin.port).await;
        let addresses = addresses.map_err(|error| failed(FetchError::Dns(error).to_string()))?;
        let mut stream =
            self.connect(&addresses).await.map_err(|error| failed(error.to_string()))?;
        if proxy.origin.is_tls {
            let secured = connect::start_tls(&self.tls, &proxy.origin.host, stream).await;
            stream = Box::new(secured.map_err(|it| failed(FetchError::from(it).to_string()))?);
        }
        if origin.is_tls {
            let credentials = proxy.credentials.as_ref();
            tunnel::open(&mut stream, &origin.authority(), credentials).await.map_err(failed)?;
        }
        Ok(stream)
    }

    /// Connects to exactly the validated addresses; resolving again could return others.
    async fn connect(&self, addresses: &[SocketAddr]) -> Result<BoxIo, FetchError> {
        let tcp = timeout(self.hedge_delay * HEDGE_DIVISOR, connect::to_addresses(addresses)).await;
        let tcp = tcp.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        Ok(Box::new(tcp.map_err(FetchError::Connect)?))
    }

    /// The addresses of a host that may be connected to; one at least.
    pub(super) async fn addresses(
        &self,
        host: &str,
        port: u16,
    ) -> Result<Vec<SocketAddr>, FetchError> {
        let addresses = (self.resolver)(host, port).await.map_err(FetchError::Dns)?;
        if addresses.is_empty() {
            return Err(FetchError::Dns(io::ErrorKind::NotFound.into()));
        }
        if self.is_internal {
            let internal = AddressPolicy::Only(|address| !is_public(address)).filter(addresses);
            return internal.map_err(|_| FetchError::Url(NOT_INTERNAL));
        }
        let policy = match self.policy.private_networks {
            true => AddressPolicy::Any,
            false => AddressPolicy::Only(is_public),
        };
        Ok(policy.filter(addresses)?)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;
    use crate::fetcher_tests::{client_config, get, head, ok, resolve_to};

    /// Responds once, then again only after a failed request on another connection.
    async fn respond_late(listener: TcpListener, is_busy: bool) {
        let (mut first, _) = listener.accept().await.unwrap();
        head(&mut first).await.unwrap();
        first.write_all(ok("", "1").as_bytes()).await.unwrap();
        head(&mut first).await.unwrap();
        let (mut second, _) = listener.accept().await.unwrap();
        head(&mut second).await.unwrap();
        if is_busy {
            let busy = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n";
            second.write_all(busy).await.unwrap();
            assert_eq!(head(&mut second).await, None, "the connection is given up");
        }
        first.write_all(ok("", "2").as_bytes()).await.unwrap();
        head(&mut first).await;
    }

    #[tokio::test]
    async fn unpooled_request_is_sent_once() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let policy = FetchPolicy { insecure_http: true, private_networks: true };
        let fetcher = HttpFetcher::new(&client_config(None), policy);
        let request = Request::post(url).body(Bytes::new()).unwrap();
        let server = async {
            head(&mut listener.accept().await.unwrap().0).await.unwrap();
            listener.accept().await
        };
        tokio::select! {
            result = fetcher.call(&request, 9, 0) => assert_eq!(result.unwrap_err().name(), "http"),
            _ = server => panic!("the request was sent again"),
        }
    }

    #[tokio::test]
    async fn internal_fetcher_refuses_public_addresses() {
        for (address, is_permitted) in [("10.0.0.1:80", true), ("1.2.3.4:80", false)] {
            let policy = FetchPolicy { insecure_http: true, private_networks: true };
            let resolver = resolve_to(address.parse().unwrap());
            let fetcher = HttpFetcher::with_resolver(&client_config(None), policy, resolver);
            let found = fetcher.internal_only().addresses("accounts", 80).await;
            assert_eq!(found.is_ok(), is_permitted, "{address}");
        }
    }

    #[tokio::test]
    async fn slow_pooled_response_is_accepted() {
        for is_busy in [false, true] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let resolver = resolve_to(listener.local_addr().unwrap());
            let policy = FetchPolicy { insecure_http: true, private_networks: true };
            let fetcher = HttpFetcher::with_resolver(&client_config(None), policy, resolver);
            let fetcher = HttpFetcher { hedge_delay: Duration::from_millis(50), ..fetcher };
            let url = "http://idp.test/keys".parse().unwrap();
            let fetched = async {
                for body in ["1", "2"] {
                    assert_eq!(get(&fetcher, &url, 1000).await.unwrap().body(), body);
                }
            };
            tokio::select! {
                () = fetched => {}
                () = respond_late(listener, is_busy) => panic!("the connection was given up"),
            }
        }
    }
}
