//! A fake identity provider that signs JWTs and publishes its JWKS.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::Response;
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use parking_lot::Mutex;
use rcgen::{KeyPair, RsaKeySize};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// The `iss` claim of the issued tokens.
pub const ISSUER: &str = "https://idp.example";

/// The `aud` claim of the issued tokens.
pub const AUDIENCE: &str = "api";

/// Seconds since 1970, as tokens have them.
#[expect(clippy::disallowed_methods, reason = "an issuer has a clock of its own")]
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// A key that signs tokens.
pub struct Issuer {
    kid: String,
    key: EncodingKey,
    algorithm: Algorithm,
}

impl Issuer {
    /// A new key (ES256) of this name.
    ///
    /// # Errors
    /// When no key can be made.
    pub fn new(kid: &str) -> anyhow::Result<Self> {
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let key = EncodingKey::from_ec_pem(pair.serialize_pem().as_bytes())?;
        Ok(Self { kid: kid.to_owned(), key, algorithm: Algorithm::ES256 })
    }

    /// A new key of 2048 bits (RS256) of this name.
    ///
    /// # Errors
    /// When no key can be made.
    pub fn rsa(kid: &str) -> anyhow::Result<Self> {
        let pair = KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_2048)?;
        let key = EncodingKey::from_rsa_pem(pair.serialize_pem().as_bytes())?;
        Ok(Self { kid: kid.to_owned(), key, algorithm: Algorithm::RS256 })
    }

    /// A token valid for ten minutes; `more` adds or overrides claims.
    ///
    /// # Errors
    /// When it cannot be signed.
    pub fn token(&self, user: &str, more: &Value) -> anyhow::Result<String> {
        let now = now();
        let mut claims = json!({
            "iss": ISSUER, "aud": AUDIENCE, "sub": user, "iat": now, "exp": now + 600,
        });
        let objects =
            claims.as_object_mut().zip(more.as_object()).context("claims are an object")?;
        objects.0.extend(objects.1.clone());
        let header = Header { kid: Some(self.kid.clone()), ..Header::new(self.algorithm) };
        Ok(jsonwebtoken::encode(&header, &claims, &self.key)?)
    }

    /// A token of this header and payload, whatever they are.
    ///
    /// # Errors
    /// When it cannot be signed.
    pub fn sign_raw(&self, header: &str, payload: &str) -> anyhow::Result<String> {
        let message = [header, payload].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        let signature = jsonwebtoken::crypto::sign(message.as_bytes(), &self.key, self.algorithm)?;
        Ok(format!("{message}.{signature}"))
    }

    /// The JWKS with its public key.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn keys(&self) -> anyhow::Result<Value> {
        let mut key = serde_json::to_value(Jwk::from_encoding_key(&self.key, self.algorithm)?)?;
        key["kid"] = json!(self.kid);
        Ok(json!({"keys": [key]}))
    }
}

/// A JWKS server whose response a test can change. Stops when dropped.
#[derive(Debug)]
pub struct KeyServer {
    address: SocketAddr,
    reply: Arc<Mutex<(u16, String)>>,
    fetches: Arc<AtomicU64>,
    _accepting: JoinSet<()>,
}

impl KeyServer {
    /// Starts it in a task of the current runtime.
    ///
    /// # Errors
    /// When no port can be had.
    pub async fn start(keys: &Value) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.context("key server")?;
        let address = listener.local_addr()?;
        let (reply, fetches) = (Arc::new(Mutex::new((200, keys.to_string()))), Arc::default());
        let mut accepting = JoinSet::new();
        accepting.spawn(accept(listener, Arc::clone(&reply), Arc::clone(&fetches)));
        Ok(Self { address, reply, fetches, _accepting: accepting })
    }

    /// The URL of the key set.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/keys", self.address)
    }

    /// Sets the response.
    pub fn set_response(&self, status: u16, body: &Value) {
        *self.reply.lock() = (status, body.to_string());
    }

    /// Requests received.
    #[must_use]
    pub fn fetches(&self) -> u64 {
        self.fetches.load(Ordering::SeqCst)
    }
}

async fn accept(listener: TcpListener, reply: Arc<Mutex<(u16, String)>>, fetches: Arc<AtomicU64>) {
    // Owned by this task, so the connections end with it.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((stream, _peer)) = accepted else { return };
                let (reply, fetches) = (Arc::clone(&reply), Arc::clone(&fetches));
                connections.spawn(async move {
                    let service = service_fn(|_request| {
                        fetches.fetch_add(1, Ordering::SeqCst);
                        let (status, body) = reply.lock().clone();
                        let mut response = Response::new(Full::new(Bytes::from(body)));
                        *response.status_mut() = status.try_into().unwrap_or_default();
                        async { Ok::<_, Infallible>(response) }
                    });
                    let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
                });
            }
            Some(_ended) = connections.join_next() => {}
        }
    }
}
