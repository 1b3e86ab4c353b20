//! Pebble, Let's Encrypt's test CA, with its DNS server.
//!
//! Clients reach it through a relay that records their requests and can withhold a response. Its
//! validation requests go through a balancer, which takes turns among the edges.

use std::collections::VecDeque;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::client::TlsStream;

use crate::certificates::{self, SanType, TestCa};
use crate::held_port::HeldPort;
use crate::http::{post, send_over};
use crate::process::Process;
use crate::wait::{self, Probe};

/// The HMAC key of the external account `kid-1`.
pub const EXTERNAL_KEY: &str = "YSBrZXkgdGhhdCBvbmx5IHRoZXNlIHRlc3RzIGV2ZXIgdXNl";

/// The addresses that get validation requests: for HTTP, then for TLS.
type Targets = watch::Receiver<Option<[Vec<SocketAddr>; 2]>>;

const TIMEOUT: Duration = Duration::from_secs(60);
const LOOPBACK: &str = "127.0.0.1";

/// A running CA. Dropped, its processes are killed.
#[derive(Debug)]
pub struct Pebble {
    process: Process,
    _dns: Process,
    dns_management: SocketAddr,
    management: SocketAddr,
    relay_address: SocketAddr,
    relay: Arc<Relay>,
    targets: watch::Sender<Option<[Vec<SocketAddr>; 2]>>,
    dir: TempDir,
    _held: Vec<HeldPort>,
    _tasks: JoinSet<()>,
}

/// A reverse proxy before the CA.
#[derive(Debug)]
struct Relay {
    ca: SocketAddr,
    /// The root of the CA's own HTTPS certificate.
    root: String,
    targets: Targets,
    /// Each request's path and JWS payload.
    requests: Mutex<Vec<(String, Value)>>,
    /// The paths whose next response is withheld, in this order.
    traps: Mutex<VecDeque<&'static str>>,
    /// The `Retry-After` with which orders are refused.
    rate_limit: Mutex<Option<u64>>,
    /// Replaces the CA's renewal information.
    advice: Mutex<Option<Value>>,
}

impl Pebble {
    /// Starts the programs in the folder `programs`. `settings` adds to Pebble's configuration. The
    /// CA responds only after [`Self::validate_at`].
    ///
    /// # Errors
    /// When it does not listen in time.
    pub async fn start(programs: &Path, lifetime: u64, settings: Value) -> anyhow::Result<Self> {
        let (dir, authority) = (tempfile::tempdir()?, TestCa::new()?);
        let held = (0..4).map(|_| HeldPort::any()).collect::<Result<Vec<_>, _>>()?;
        let [ca, management] = [held[0].address()?, held[1].address()?];
        let [dns, dns_management] = [held[2].address()?, held[3].address()?];
        let issued = authority.issue_as(&[SanType::IpAddress(LOOPBACK.parse()?)], "*", false)?;
        let bind = || TcpListener::bind((LOOPBACK, 0));
        let (front, http, tls) = tokio::try_join!(bind(), bind(), bind())?;
        let mut config = json!({
            "listenAddress": ca.to_string(), "managementListenAddress": management.to_string(),
            "certificate": "cert.pem", "privateKey": "key.pem",
            "httpPort": http.local_addr()?.port(), "tlsPort": tls.local_addr()?.port(),
            "retryAfter": {"authz": 1, "order": 1},
            "externalAccountMACKeys": {"kid-1": EXTERNAL_KEY},
            "profiles": {"default": {"description": "", "validityPeriod": lifetime}},
        });
        settings.as_object().into_iter().flatten().for_each(|(key, it)| config[key] = it.clone());
        let (config, root) = (json!({"pebble": config}).to_string(), authority.pem());
        let files = [("cert.pem", &issued.cert), ("key.pem", &issued.key), ("ca.pem", &root)];
        for (name, text) in files.into_iter().chain([("config.json", &config)]) {
            fs::write(dir.path().join(name), text)?;
        }
        let mut resolver = Command::new(programs.join("pebble-challtestsrv"));
        resolver.args(["-http01=", "-https01=", "-tlsalpn01=", "-doh=", "-defaultIPv6="]);
        resolver.args([format!("-dnsserver={dns}"), format!("-management={dns_management}")]);
        let mut command = Command::new(programs.join("pebble"));
        command.args(["-config=config.json", &format!("-dnsserver={dns}")]).current_dir(&dir);
        // It still rejects 5% of the nonces, as a CA may.
        command.env("PEBBLE_VA_NOSLEEP", "1").env("PEBBLE_AUTHZREUSE", "0");
        let (targets, mut tasks) = (watch::Sender::new(None), JoinSet::new());
        let (requests, traps, rate_limit, advice) = Default::default();
        let relay =
            Relay { ca, root, targets: targets.subscribe(), requests, traps, rate_limit, advice };
        let (relay, relay_address) = (Arc::new(relay), front.local_addr()?);
        tasks.spawn(Arc::clone(&relay).accept(front, issued.acceptor()?));
        tasks.spawn(balance(http, 0, targets.subscribe()));
        tasks.spawn(balance(tls, 1, targets.subscribe()));
        let _dns = Process::start("pebble-challtestsrv", &mut resolver)?;
        let process = Process::start("pebble", &mut command)?;
        for address in [ca, management, dns_management] {
            let listening = wait::until("Pebble", TIMEOUT, async || {
                let connected = TcpStream::connect(address).await;
                connected.map_or_else(|_| Probe::NotYet(process.log_tail()), Probe::Ready)
            });
            listening.await?;
        }
        let (_held, _tasks) = (held, tasks);
        Ok(Self {
            process,
            _dns,
            dns_management,
            management,
            relay_address,
            relay,
            targets,
            dir,
            _held,
            _tasks,
        })
    }

    /// The keys of `tls.acme` that select this CA.
    #[must_use]
    pub fn settings(&self) -> String {
        let (address, ca) = (self.relay_address, self.dir.path().join("ca.pem"));
        format!("accept_terms: true, directory: 'https://{address}/dir', ca: '{}'", ca.display())
    }

    /// Sends validation requests for port 80 and for port 443 to these addresses.
    pub fn validate_at(&self, http: Vec<SocketAddr>, tls: Vec<SocketAddr>) {
        self.targets.send_replace(Some([http, tls]));
    }

    /// Makes the host resolve to an address where nothing listens.
    ///
    /// # Errors
    /// When the DNS server does not respond.
    pub async fn misdirect(&self, host: &str) -> anyhow::Result<()> {
        let record = json!({"host": host, "addresses": ["127.0.0.9"]}).to_string();
        post(self.dns_management, "/add-a", &[], record).await.map(drop)
    }

    /// Withholds one response for each of these path prefixes, after the CA has done its work.
    pub fn withhold(&self, paths: &[&'static str]) {
        self.relay.traps.lock().extend(paths);
    }

    /// The responses that are still to be withheld.
    #[must_use]
    pub fn traps(&self) -> usize {
        self.relay.traps.lock().len()
    }

    /// Refuses orders as Let's Encrypt does beyond a limit.
    pub fn rate_limit(&self, retry_after: u64) {
        *self.relay.rate_limit.lock() = Some(retry_after);
    }

    /// The payloads of the requests whose path has this prefix.
    #[must_use]
    pub fn requests(&self, prefix: &str) -> Vec<Value> {
        let all = self.relay.requests.lock();
        all.iter().filter(|(path, _)| path.starts_with(prefix)).map(|(_, it)| it.clone()).collect()
    }

    /// The orders and the certificates in the CA's log.
    #[must_use]
    pub fn counts(&self) -> [usize; 2] {
        let log = self.process.stdout().all();
        ["Added order", "Issued certificate"]
            .map(|it| log.iter().filter(|l| l.contains(it)).count())
    }

    /// Gives this renewal information (RFC 9773) for every certificate. Pebble's own window for a
    /// short lifetime starts at once.
    pub fn advise(&self, info: Value) {
        *self.relay.advice.lock() = Some(info);
    }

    /// The root of the certificates that this CA issues, in PEM.
    ///
    /// # Errors
    /// When the CA does not respond.
    pub async fn root(&self) -> anyhow::Result<String> {
        let (address, headers) = (self.management, [("user-agent", "test")]);
        let stream = self.relay.connect(address).await?;
        let root = send_over(stream, address, Method::GET, "/roots/0", &headers, Bytes::new());
        Ok(root.await?.text().into_owned())
    }
}

impl Relay {
    async fn connect(&self, address: SocketAddr) -> anyhow::Result<TlsStream<TcpStream>> {
        certificates::connect_trusting(&self.root, address, LOOPBACK).await
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, acceptor: TlsAcceptor) {
        let mut connections = JoinSet::new();
        while let Ok((stream, _peer)) = listener.accept().await {
            let (relay, handshake) = (Arc::clone(&self), acceptor.accept(stream));
            connections.spawn(async move {
                let Ok(stream) = handshake.await else { return };
                let service = service_fn(|request| relay.forward(request));
                let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
            });
        }
    }

    async fn forward(&self, request: Request<Incoming>) -> anyhow::Result<Response<Full<Bytes>>> {
        self.targets.clone().wait_for(Option::is_some).await?;
        let (head, body) = request.into_parts();
        let (path, body) = (head.uri.path(), body.collect().await?.to_bytes());
        self.requests.lock().push((path.to_owned(), payload(&body).unwrap_or_default()));
        if let Some(seconds) = self.rate_limit.lock().filter(|_| path == "/order-plz") {
            let kind = "urn:ietf:params:acme:error:rateLimited";
            let problem = json!({"type": kind, "detail": "too many certificates", "status": 429});
            let response = Response::builder().status(429).header("retry-after", seconds);
            return Ok(response.body(problem.to_string().into())?);
        }
        let headers = head.headers.iter().map(|(name, value)| Ok((name.as_str(), value.to_str()?)));
        let headers = headers.collect::<anyhow::Result<Vec<_>>>()?;
        let (stream, method) = (self.connect(self.ca).await?, head.method.clone());
        let answer = send_over(stream, self.ca, method, path, &headers, body).await?;
        let is_due = |trap: &mut &str| path.starts_with(*trap) && answer.status.is_success();
        if self.traps.lock().pop_front_if(is_due).is_some() {
            std::future::pending::<()>().await;
        }
        let mut response = Response::new(Full::new(answer.body));
        (*response.status_mut(), *response.headers_mut()) = (answer.status, answer.headers);
        if let Some(info) = self.advice.lock().as_ref().filter(|_| path.contains("/renewalInfo/")) {
            *response.body_mut() = info.to_string().into();
            response.headers_mut().remove(CONTENT_LENGTH);
        }
        Ok(response)
    }
}

fn payload(jws: &[u8]) -> anyhow::Result<Value> {
    let jws: Value = serde_json::from_slice(jws)?;
    let payload = URL_SAFE_NO_PAD.decode(jws["payload"].as_str().context("no payload")?)?;
    Ok(serde_json::from_slice(&payload)?)
}

/// Gives each connection to the next target of one port.
async fn balance(listener: TcpListener, port: usize, targets: Targets) {
    let mut connections = JoinSet::new();
    while let Ok((mut stream, _peer)) = listener.accept().await {
        let all = targets.borrow().as_ref().map(|all| all[port].clone()).unwrap_or_default();
        let Some(target) = all.into_iter().cycle().nth(connections.len()) else { continue };
        connections.spawn(async move {
            tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(target).await?).await
        });
    }
}
