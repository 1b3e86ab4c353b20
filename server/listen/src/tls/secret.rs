//! Mutual TLS 1.3 between processes that share the cluster's secret, without certificates.
//!
//! HKDF (RFC 5869) derives an Ed25519 key from the secret. Both sides present it as a raw public key
//! (RFC 7250) and accept no other, so each proves the secret without sending it. A raw key has no
//! dates, so a wrong clock cannot separate the members.
//!
//! The client names its secret by a second derived value, which it sends as the server's name. So a
//! server with two secrets knows which one to prove, and a stranger who merely connects gets no key
//! against which to test guesses.

use std::io;
use std::sync::Arc;

use aws_lc_rs::hkdf;
use aws_lc_rs::signature::Ed25519KeyPair;
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName};
use rustls::server::{Acceptor, ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, Error, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, client, server};
use tollgate_runtime::stream::Stream;

use super::acceptor::{HANDSHAKE_TIMEOUT, HandshakeInfo, MaybeTlsStream, Protocol};
use super::budgeted_stream::BudgetedStream;
use super::pem::provider;
use super::raw_key_verifier::RawKeyVerifier;
use crate::budget::MemoryBudget;

/// The first byte from a TLS client (RFC 8446 §5.1). HTTP/2 begins with `P`.
pub const TLS_HANDSHAKE: u8 = 22;

/// Sets these keys apart from all others that the secret yields.
const SALT: &[u8] = b"tollgate-member-tls-1";

/// The end of a secret's name. No real host is below `invalid` (RFC 6761 §6.4).
const NAME_SUFFIX: &str = ".tollgate.invalid";

/// Both ends of the connections of a process that has the cluster's secret.
#[derive(Clone, Debug)]
pub struct SecretTls {
    /// Proves the first secret, and requires it of the server.
    pub client: Arc<ClientConfig>,
    /// The name under which `client` calls.
    pub name: ServerName<'static>,
    server: Arc<ServerConfig>,
    keys: Arc<Keys>,
}

impl SecretTls {
    /// Calls with `secret`, and also accepts callers with `second_secret`.
    ///
    /// # Errors
    /// The cryptographic library has failed.
    pub fn new(secret: &[u8], second_secret: Option<&[u8]>) -> Result<Self, Error> {
        let own = Key::derive(secret)?;
        let name = ServerName::try_from(own.name.clone()).map_err(derivation_error)?;
        let versions = Protocol::Cluster.versions();
        let identity = AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&own.identity));
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)?
            .dangerous()
            .with_custom_certificate_verifier(RawKeyVerifier::new(own.identity.cert.clone()))
            .with_client_cert_resolver(Arc::new(identity));
        client.alpn_protocols = vec![b"h2".to_vec()];
        client.resumption = Resumption::disabled();

        let mut keys = vec![own];
        if let Some(second_secret) = second_secret {
            keys.push(Key::derive(second_secret)?);
        }
        let public_keys = keys.iter().flat_map(|key| key.identity.cert.clone()).collect();
        let keys = Arc::new(Keys(keys));
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)?
            .with_client_cert_verifier(RawKeyVerifier::new(public_keys))
            .with_cert_resolver(Arc::clone(&keys) as _);
        server.alpn_protocols.clone_from(&client.alpn_protocols);
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(Self { client: Arc::new(client), name, server: Arc::new(server), keys })
    }

    /// Whether the client that has sent these first bytes wants to prove some cluster's secret, rather
    /// than to see a certificate; `None` while its hello is incomplete.
    pub fn is_requested_by(mut received: &[u8]) -> Option<bool> {
        let mut acceptor = Acceptor::default();
        if acceptor.read_tls(&mut received).is_err() {
            return Some(false);
        }
        match acceptor.accept() {
            Ok(Some(accepted)) => Some(names_a_secret(&accepted.client_hello())),
            Ok(None) => None,
            Err(_) => Some(false),
        }
    }

    /// Runs the client's handshake.
    ///
    /// # Errors
    /// The server has not proven the secret. One with another secret sends the alert `AccessDenied`.
    pub async fn connect<S>(&self, stream: S) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        TlsConnector::from(Arc::clone(&self.client)).connect(self.name.clone(), stream).await
    }

    /// Runs the server's handshake.
    ///
    /// # Errors
    /// The client has not proven a secret. The kind is `PermissionDenied` if it has another one.
    pub async fn accept<S>(&self, stream: S) -> io::Result<server::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let started = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let hello = started.client_hello();
        let has_other_secret = names_a_secret(&hello) && self.keys.resolve(hello).is_none();
        let accepted = started.into_stream(Arc::clone(&self.server)).await;
        if has_other_secret {
            let message = "the caller has a different `cluster.secret`";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, message));
        }
        accepted
    }

    /// Accepts a connection to a listener without certificates: by TLS if it begins with a handshake,
    /// and otherwise in plaintext. `None` if the handshake fails, which the caller's side reports.
    pub async fn accept_beside_plaintext(
        &self,
        stream: Stream,
        budget: MemoryBudget,
    ) -> Option<MaybeTlsStream> {
        let mut first = [0];
        if let Stream::Left(tcp) = &stream {
            // A client that stays silent is left to the listener's own timeouts.
            drop(tokio::time::timeout(HANDSHAKE_TIMEOUT, tcp.peek(&mut first)).await);
        }
        if first != [TLS_HANDSHAKE] {
            return Some(MaybeTlsStream::Plain(stream));
        }
        // Boxed, so that the many plaintext connections do not each hold room for a handshake.
        let handshake = Box::pin(self.accept(BudgetedStream::new(stream, budget)));
        let mut stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await.ok()?.ok()?;
        stream.get_mut().0.finish_handshake();
        Some(MaybeTlsStream::Tls(Box::new(stream), HandshakeInfo::default()))
    }
}

fn names_a_secret(hello: &ClientHello<'_>) -> bool {
    hello.server_name().is_some_and(|name| name.ends_with(NAME_SUFFIX))
}

/// The keys that a server can prove.
#[derive(Debug)]
struct Keys(Vec<Key>);

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name()?;
        let key = self.0.iter().find(|key| key.name == name)?;
        Some(Arc::clone(&key.identity))
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }
}

/// The server name, certificate and private key derived from one cluster secret.
#[derive(Debug)]
struct Key {
    name: String,
    identity: Arc<CertifiedKey>,
}

impl Key {
    fn derive(secret: &[u8]) -> Result<Self, Error> {
        let seed = expand(secret, b"key")?;
        let pair = Ed25519KeyPair::from_seed_unchecked(&seed).map_err(derivation_error)?;
        let document = pair.to_pkcs8v1().map_err(derivation_error)?;
        let private_key = PrivatePkcs8KeyDer::from(document.as_ref());
        let signer = rustls::crypto::aws_lc_rs::sign::any_eddsa_type(&private_key)?;
        let public_key = signer.public_key().ok_or_else(|| derivation_error("no public key"))?;
        let public_key = CertificateDer::from(public_key.to_vec());

        let name = expand(secret, b"name")?;
        let name = u128::from_be_bytes(std::array::from_fn(|index| name[index]));
        Ok(Self {
            name: format!("{name:032x}{NAME_SUFFIX}"),
            identity: Arc::new(CertifiedKey::new(vec![public_key], signer)),
        })
    }
}

fn expand(secret: &[u8], purpose: &[u8]) -> Result<[u8; 32], Error> {
    let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(secret);
    let info = [purpose];
    let expanded = extracted.expand(&info, hkdf::HKDF_SHA256).map_err(derivation_error)?;
    let mut bytes = [0; 32];
    expanded.fill(&mut bytes).map_err(derivation_error)?;
    Ok(bytes)
}

fn derivation_error(cause: impl std::fmt::Display) -> Error {
    Error::General(format!("cannot derive a TLS key from the cluster's secret: {cause}"))
}

#[cfg(test)]
#[path = "secret_tests.rs"]
mod tests;
