//! A receiver of webhooks that verifies their signatures.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering::SeqCst};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::Value;
use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tollgate_tests::wait::{self, Probe};

use super::TIMEOUT;

const KEY: &[u8] = b"the key of a receiver under test";

/// An event that contains this text gets 400.
pub(super) const REJECTED: &str = "rejected";

/// An event that contains this text gets no response.
pub(super) const IGNORED: &str = "ignored";

pub(crate) struct Receiver {
    address: SocketAddr,
    secret: NamedTempFile,
    state: Arc<State>,
    _server: JoinSet<()>,
}

#[derive(Default)]
struct State {
    status: AtomicU16,
    attempts: AtomicUsize,
    /// The accepted events, by their IDs.
    events: Mutex<BTreeMap<String, Value>>,
}

impl Receiver {
    /// Starts a receiver that answers with this status.
    pub(crate) async fn start(status: u16) -> anyhow::Result<Self> {
        let (listener, secret) = (TcpListener::bind("127.0.0.1:0").await?, NamedTempFile::new()?);
        std::fs::write(&secret, format!("whsec_{}\n", STANDARD.encode(KEY)))?;
        let state = Arc::new(State { status: status.into(), ..State::default() });
        let (address, shared, mut server) =
            (listener.local_addr()?, Arc::clone(&state), JoinSet::new());
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let state = Arc::clone(&shared);
                let service = service_fn(move |request| Arc::clone(&state).answer(request));
                connections
                    .spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Ok(Self { address, secret, state, _server: server })
    }

    /// The receiver's entry in `webhooks`.
    pub(crate) fn settings(&self) -> String {
        let (address, secret) = (self.address, self.secret.path().display());
        format!(
            "{{url: 'http://{address}/e', secret: '${{file:{secret}}}', insecure_http: true, private_networks: true}}"
        )
    }

    pub(super) fn set_status(&self, status: u16) {
        self.state.status.store(status, SeqCst);
    }

    pub(super) fn attempts(&self) -> usize {
        self.state.attempts.load(SeqCst)
    }

    pub(super) fn events(&self) -> BTreeMap<String, Value> {
        self.state.events.lock().clone()
    }

    /// Waits for an event of this type whose data has all of these fields.
    pub(crate) async fn wait(&self, kind: &str, fields: &Value) -> anyhow::Result<()> {
        let is_match = |event: &Value| {
            let mut fields = fields.as_object().into_iter().flatten();
            event["type"] == kind && fields.all(|(name, value)| event["data"][name] == *value)
        };
        wait::until(&format!("{kind} with {fields}"), TIMEOUT, async || match self.events() {
            events if events.values().any(is_match) => Probe::Ready(()),
            events => Probe::NotYet(format!("{events:?}")),
        })
        .await
    }
}

impl State {
    async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<String>, Infallible> {
        let (head, body) = request.into_parts();
        let body =
            body.collect().await.map(http_body_util::Collected::to_bytes).unwrap_or_default();
        let header =
            |name| head.headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
        if String::from_utf8_lossy(&body).contains(IGNORED) {
            std::future::pending::<()>().await;
        }
        let is_rejected = String::from_utf8_lossy(&body).contains(REJECTED);
        let status = if is_rejected { 400 } else { self.status.load(SeqCst) };
        let id = header("webhook-id");
        let signed = [format!("{id}.{}.", header("webhook-timestamp")).as_bytes(), &body].concat();
        let signature =
            STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, KEY), &signed));
        if status == 204 && header("webhook-signature") == format!("v1,{signature}") {
            self.events
                .lock()
                .insert(id.to_owned(), serde_json::from_slice(&body).unwrap_or_default());
        }
        self.attempts.fetch_add(1, SeqCst);
        Ok(Response::builder().status(status).body(String::new()).unwrap_or_default())
    }
}
