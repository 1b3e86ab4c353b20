//! Sends requests to external servers, without following redirects.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Either, select};
use http::{Request, Response, Uri, response};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::time::timeout;
use tollgate_runtime::connect::{self, AddressPolicy, BoxIo, ConnectError};
use tollgate_runtime::dns::Name;

use super::connection::{Connection, Expected, ForwardProxy};
use super::policy::{FetchPolicy, refuse_private};
use super::proxy::{Proxies, ProxyVar, authority};
use super::public_address::is_public;
use super::{FetchError, tunnel};

/// Minimum wait for a pooled connection before a new one is tried beside it.
const HEDGE_DELAY_MIN: Duration = Duration::from_millis(500);
/// The wait for a pooled connection is the fetch's timeout divided by this.
const HEDGE_DIVISOR: u32 = 4;
/// Pooled connections: discovery and JWKS may be on two servers.
const POOLED_MAX: usize = 2;

/// A DNS resolver.
pub(super) trait Resolve: Send + Sync {
    /// The addresses of a name, or the one that `host` is.
    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;
}

/// The operating system's resolver, with the last known addresses during an outage.
struct SystemResolver;

impl Resolve for SystemResolver {
    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        async move { Ok(Name::shared(host).resolve(port).await?) }.boxed()
    }
}

/// Fetches over HTTP/1.1. Connections are kept for as long as their servers keep them.
pub struct HttpFetcher {
    tls: Arc<ClientConfig>,
    policy: FetchPolicy,
    resolver: Box<dyn Resolve>,
    proxies: Proxies,
    hedge_delay: Duration,
    pooled: Mutex<Vec<(Origin, Connection)>>,
}

/// A server, as URLs name it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Origin {
    is_tls: bool,
    /// An IPv6 address has no brackets.
    host: Box<str>,
    port: u16,
}

impl Origin {
    fn from_url(url: &Uri) -> Self {
        let is_tls = url.scheme_str() == Some("https");
        // An IPv6 address stands in brackets there, and nowhere else.
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']).into();
        Self { is_tls, host, port: url.port_u16().unwrap_or(if is_tls { 443 } else { 80 }) }
    }
}

impl HttpFetcher {
    /// Fetches with the roots of `tls`; what it says of protocols (ALPN) is not used.
    pub fn new(tls: &ClientConfig, policy: FetchPolicy) -> Self {
        Self::with_resolver(tls, policy, SystemResolver)
    }

    /// Like [`Self::new`], with another resolver.
    pub(super) fn with_resolver(
        tls: &ClientConfig,
        policy: FetchPolicy,
        resolver: impl Resolve + 'static,
    ) -> Self {
        let mut tls = tls.clone();
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        Self {
            tls: Arc::new(tls),
            policy,
            resolver: Box::new(resolver),
            proxies: Proxies::default(),
            hedge_delay: HEDGE_DELAY_MIN,
            pooled: Mutex::default(),
        }
    }

    /// Sends requests through these proxies.
    pub fn with_proxies(self, proxies: Proxies) -> Self {
        Self { proxies, ..self }
    }

    /// Adapts the wait for a pooled connection to the `timeout` that the caller applies to a fetch.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { hedge_delay: (timeout / HEDGE_DIVISOR).max(HEDGE_DELAY_MIN), ..self }
    }

    /// Sends a request to its absolute URL, and reads at most `bytes_max` of the response's body.
    /// Only 200 is a success, and 304 for a conditional request. The caller applies the timeout.
    ///
    /// The request must be safe to repeat: it is resent if a pooled connection fails or stalls.
    pub(crate) async fn send(
        &self,
        request: &Request<Bytes>,
        bytes_max: usize,
    ) -> Result<Response<Bytes>, FetchError> {
        let expected = Expected { bytes_max, is_any_status: false, pooled_max: POOLED_MAX };
        self.send_hedged(request, expected).await
    }

    /// Like a fetch, but returns a response of any status. With a `pooled_max` of zero, no request
    /// is sent twice.
    ///
    /// # Errors
    /// [`FetchError`] if there is no whole response.
    pub async fn call(
        &self,
        request: &Request<Bytes>,
        bytes_max: usize,
        pooled_max: usize,
    ) -> Result<Response<Bytes>, FetchError> {
        self.send_hedged(request, Expected { bytes_max, is_any_status: true, pooled_max }).await
    }

    async fn send_hedged(
        &self,
        request: &Request<Bytes>,
        expected: Expected,
    ) -> Result<Response<Bytes>, FetchError> {
        self.policy.permits(request.uri())?;
        let origin = Origin::from_url(request.uri());
        let fresh =
            async { self.send_on(&origin, self.open(&origin).await?, request, expected).await };
        let Some(conn) = self.take_pooled(&origin) else {
            return fresh.await;
        };
        let mut pooled = pin!(self.send_on(&origin, conn, request, expected));
        match timeout(self.hedge_delay, pooled.as_mut()).await {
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

    /// Sends a request once, and returns the head of the response, whatever its status. The caller
    /// applies the timeout, and may have `pooled_max` requests in flight.
    ///
    /// # Errors
    /// [`FetchError`] if there is no response.
    pub async fn deliver(
        &self,
        request: &Request<Bytes>,
        pooled_max: usize,
    ) -> Result<response::Parts, FetchError> {
        self.policy.permits(request.uri())?;
        let origin = Origin::from_url(request.uri());
        let exchange = async |mut conn: Connection| {
            let (head, is_read) = conn.exchange(request).await?;
            let mut pooled = self.pooled.lock();
            if is_read && pooled.len() < pooled_max {
                pooled.push((origin.clone(), conn));
            }
            Ok(head)
        };
        // The server may just have closed a pooled connection.
        if let Some(conn) = self.take_pooled(&origin)
            && let Ok(head) = exchange(conn).await
        {
            return Ok(head);
        }
        exchange(self.open(&origin).await?).await
    }

    /// Sends one request and pools the connection if the response was fully read.
    async fn send_on(
        &self,
        origin: &Origin,
        mut conn: Connection,
        request: &Request<Bytes>,
        expected: Expected,
    ) -> Result<Response<Bytes>, FetchError> {
        let response = conn.send(request, expected).await?;
        let mut pooled = self.pooled.lock();
        pooled.insert(0, (origin.clone(), conn));
        pooled.truncate(expected.pooled_max);
        Ok(response)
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
        let (mut stream, proxied) = match self.proxies.find(*is_tls, host, *port) {
            Some(named) => self.connect_via_proxy(origin, named).await?,
            None => (self.connect(&self.addresses(host, *port).await?).await?, None),
        };
        if *is_tls {
            stream = Box::new(connect::start_tls(&self.tls, host, stream).await?);
        }
        Connection::new(stream, proxied).await
    }

    /// A stream to a server by way of a proxy: through a tunnel, or one that the proxy reads if
    /// there is no TLS.
    async fn connect_via_proxy(
        &self,
        origin: &Origin,
        ProxyVar { variable, proxy }: &ProxyVar,
    ) -> Result<(BoxIo, Option<ForwardProxy>), FetchError> {
        let proxy = proxy.as_ref();
        let proxy =
            proxy.map_err(|reason| FetchError::Proxy { variable, reason: (*reason).to_owned() })?;
        if !self.policy.private_networks {
            refuse_private(&origin.host)?;
        }
        let failed =
            |reason: String| FetchError::Proxy { variable, reason: format!("{proxy}: {reason}") };
        // The proxy's own address is not checked; it is usually private.
        let addresses = self.resolver.resolve(&proxy.host, proxy.port).await;
        let addresses = addresses.map_err(|error| failed(FetchError::Dns(error).to_string()))?;
        let mut stream =
            self.connect(&addresses).await.map_err(|error| failed(error.to_string()))?;
        if proxy.is_tls {
            stream = match connect::start_tls(&self.tls, &proxy.host, stream).await {
                Ok(secured) => Box::new(secured),
                Err(ConnectError::ServerName(_)) => {
                    return Err(failed(
                        "the proxy's host is not a valid TLS server name".to_owned(),
                    ));
                }
                Err(error) => return Err(failed(FetchError::from(error).to_string())),
            };
        }
        if !origin.is_tls {
            let credentials = proxy.credentials.clone();
            return Ok((stream, Some(ForwardProxy { credentials })));
        }
        let server = authority(&origin.host, origin.port);
        tunnel::open(&mut stream, &server, proxy.credentials.as_ref()).await.map_err(failed)?;
        Ok((stream, None))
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
        let addresses = self.resolver.resolve(host, port).await.map_err(FetchError::Dns)?;
        if addresses.is_empty() {
            return Err(FetchError::Dns(io::ErrorKind::NotFound.into()));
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

    use super::super::fetcher_tests::{FakeResolver, client_config, head, ok};
    use super::*;
    use crate::jwks::{Fetch as _, FetchRequest};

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
    async fn slow_pooled_response_is_accepted() {
        for is_busy in [false, true] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let resolver = FakeResolver::always(listener.local_addr().unwrap());
            let policy = FetchPolicy { insecure_http: true, private_networks: true };
            let fetcher = HttpFetcher::with_resolver(&client_config(None), policy, resolver);
            let fetcher = HttpFetcher { hedge_delay: Duration::from_millis(50), ..fetcher };
            let url = "http://idp.test/keys".parse().unwrap();
            let request = FetchRequest { url: &url, etag: None, bytes_max: 1000 };
            let fetched = async {
                for body in ["1", "2"] {
                    assert_eq!(fetcher.get(request).await.unwrap().body.unwrap(), body);
                }
            };
            tokio::select! {
                () = fetched => {}
                () = respond_late(listener, is_busy) => panic!("the connection was given up"),
            }
        }
    }
}
