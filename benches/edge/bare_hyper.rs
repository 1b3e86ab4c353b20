//! The baseline proxy: hyper's server wired directly to hyper's client pool.
//!
//! It has no routing, limits, framing validation or header stripping, so Tollgate's extra cost is
//! that of its features.

use std::mem;
use std::net::SocketAddr;

use http::header::HeaderValue;
use http::uri::{Authority, Scheme};
use http::{Request, Uri};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// Forwards until the process is ended.
pub(crate) async fn serve(address: SocketAddr, upstream: SocketAddr) -> anyhow::Result<()> {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let pool: Client<_, Incoming> = Client::builder(TokioExecutor::new()).build(connector);
    let upstream: Authority = upstream.to_string().parse()?;
    let listener = TcpListener::bind(address).await?;
    let mut connections = JoinSet::new();
    loop {
        let (stream, peer) = listener.accept().await?;
        stream.set_nodelay(true)?;
        // Reap finished tasks, which would accumulate otherwise.
        while connections.try_join_next().is_some() {}
        let (pool, upstream) = (pool.clone(), upstream.clone());
        let client = HeaderValue::try_from(peer.ip().to_string())?;
        let service = service_fn(move |mut request: Request<Incoming>| {
            let mut parts = mem::take(request.uri_mut()).into_parts();
            parts.scheme = Some(Scheme::HTTP);
            parts.authority = Some(upstream.clone());
            // Only a target without a path has none; the driver sends no such thing.
            *request.uri_mut() = Uri::from_parts(parts).unwrap_or_default();
            request.headers_mut().insert("x-forwarded-for", client.clone());
            pool.request(request)
        });
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}
