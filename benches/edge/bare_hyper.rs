//! The baseline proxy: hyper's server wired directly to hyper's client pool.
//!
//! It sends the same headers as Tollgate, with fixed values. It has no routing, limits, framing
//! validation or header stripping, so Tollgate's extra cost is that of its features.

use std::mem;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use http::uri::{Authority, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri, Version};
use http_body_util::Either;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::headers::{ADDED, DENIAL, REQUEST_ID};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    address: SocketAddr,
    secure: SocketAddr,
    upstream: SocketAddr,
    /// The certificate and its key.
    pem: PathBuf,
}

struct Forwarder {
    pool: Client<HttpConnector, Incoming>,
    upstream: Authority,
    added: [(HeaderName, HeaderValue); ADDED.len()],
    denial: HeaderMap,
}

/// Forwards until the process is ended.
pub(crate) async fn serve(arguments: &Arguments) -> anyhow::Result<()> {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let header = |(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
    let forwarder = Box::leak(Box::new(Forwarder {
        pool: Client::builder(TokioExecutor::new()).build(connector),
        upstream: arguments.upstream.to_string().parse()?,
        added: ADDED.map(header),
        denial: DENIAL.into_iter().map(header).collect(),
    }));
    let chain = vec![CertificateDer::from_pem_file(&arguments.pem)?];
    let key = PrivateKeyDer::from_pem_file(&arguments.pem)?;
    let provider = tokio_rustls::rustls::crypto::aws_lc_rs::default_provider().into();
    let mut tls = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let secure = forwarder.accept(arguments.secure, Some(Arc::new(tls).into()));
    tokio::try_join!(secure, forwarder.accept(arguments.address, None)).map(drop)
}

impl Forwarder {
    async fn accept(&'static self, at: SocketAddr, tls: Option<TlsAcceptor>) -> anyhow::Result<()> {
        let (listener, mut connections) = (TcpListener::bind(at).await?, JoinSet::new());
        loop {
            let (stream, _) = listener.accept().await?;
            stream.set_nodelay(true)?;
            // Reap finished tasks, which would accumulate otherwise.
            while connections.try_join_next().is_some() {}
            let (tls, service) = (tls.clone(), service_fn(|request| self.respond(request)));
            connections.spawn(async move {
                let server = auto::Builder::new(TokioExecutor::new());
                let Some(tls) = tls else {
                    return server.serve_connection(TokioIo::new(stream), service).await;
                };
                // Boxed, so that an idle connection in cleartext has no room for it.
                Box::pin(async {
                    server.serve_connection(TokioIo::new(tls.accept(stream).await?), service).await
                })
                .await
            });
        }
    }

    async fn respond(
        &self,
        mut request: Request<Incoming>,
    ) -> Result<Response<Either<Incoming, String>>, legacy::Error> {
        let mut response = if request.uri().path().starts_with("/spent/") {
            let body = r#"{"error":"rate_limited","message":"too many requests"}"#.to_owned();
            let mut denial = Response::new(Either::Right(body));
            *denial.status_mut() = StatusCode::TOO_MANY_REQUESTS;
            denial.headers_mut().clone_from(&self.denial);
            denial
        } else {
            let mut parts = mem::take(request.uri_mut()).into_parts();
            (parts.scheme, parts.authority) = (Some(Scheme::HTTP), Some(self.upstream.clone()));
            // Only a target without a path has none; the driver sends no such thing.
            *request.uri_mut() = Uri::from_parts(parts).unwrap_or_default();
            *request.version_mut() = Version::HTTP_11;
            request.headers_mut().extend(self.added.iter().cloned());
            self.pool.request(request).await?.map(Either::Left)
        };
        let id = const { HeaderValue::from_static(REQUEST_ID) };
        response.headers_mut().insert(const { HeaderName::from_static("x-request-id") }, id);
        Ok(response)
    }
}
