//! A certificate that comes from an ACME CA at run time, and the responses to that CA's challenges.
//!
//! This module only serves them; `tollgate-acme` obtains them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::{Acceptor, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{Error, ServerConfig};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::budgeted_stream::BudgetedStream;
use super::pem::provider;
use super::sni::NamedCert;

/// The application protocol of TLS-ALPN-01 (RFC 8737 §6.2).
const ACME_ALPN: &[u8] = b"acme-tls/1";

/// How long a request waits for a challenge that is not here yet. The CA may be quicker than the
/// cluster's replication.
const CHALLENGE_WAIT: Duration = Duration::from_secs(2);

/// The certificate of all addresses with `tls.acme`. Clones see the same.
#[derive(Clone, Default)]
pub struct ManagedCert(Arc<Shared>);

#[derive(Default)]
struct Shared {
    certificates: ArcSwap<Vec<Arc<NamedCert>>>,
    challenges: watch::Sender<Vec<Challenge>>,
    status: ArcSwap<AcmeStatus>,
}

/// The response to a challenge for one host.
pub enum Challenge {
    /// HTTP-01.
    Http {
        /// The host.
        host: String,
        /// The response's body, which starts with the token.
        key_authorization: String,
    },
    /// TLS-ALPN-01.
    TlsAlpn {
        /// The host.
        host: String,
        /// The certificate that proves it.
        certificate: CertificateDer<'static>,
        /// That certificate's key, in PKCS#8.
        key: Vec<u8>,
    },
}

/// The state of the certificate, for operators. Times are seconds since the UNIX epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcmeStatus {
    /// The configured hosts.
    pub hosts: Vec<String>,
    /// The hosts that the certificate in use lacks.
    pub missing: Vec<String>,
    /// When that certificate expires; `None` until there is one.
    pub not_after: Option<u64>,
    /// When it is renewed.
    pub renew_at: Option<u64>,
    /// Why the last attempt failed, unless one has succeeded since.
    pub error: Option<String>,
    /// When the next attempt is due.
    pub retry_at: Option<u64>,
}

impl ManagedCert {
    /// Pairs a chain in DER with its key in PKCS#8.
    ///
    /// # Errors
    /// If either is invalid, or they do not belong together.
    pub fn identity(chain: &[Vec<u8>], key: Vec<u8>) -> Result<Arc<CertifiedKey>, Error> {
        let chain = chain.iter().cloned().map(CertificateDer::from).collect();
        CertifiedKey::from_der(chain, PrivatePkcs8KeyDer::from(key).into(), &provider())
            .map(Arc::new)
    }

    /// Serves these certificates on new connections. A host gets the first that names it.
    pub fn install(&self, identities: Vec<Arc<CertifiedKey>>) {
        let named = identities.into_iter().map(NamedCert::new).map(Arc::new);
        self.0.certificates.store(Arc::new(named.collect()));
    }

    /// Replaces the challenges that are answered.
    pub fn set_challenges(&self, challenges: Vec<Challenge>) {
        self.0.challenges.send_replace(challenges);
    }

    /// Replaces the status.
    pub fn set_status(&self, status: AcmeStatus) {
        self.0.status.store(Arc::new(status));
    }

    /// The status now.
    pub fn status(&self) -> Arc<AcmeStatus> {
        self.0.status.load_full()
    }

    pub(super) fn current(&self) -> Arc<Vec<Arc<NamedCert>>> {
        self.0.certificates.load_full()
    }

    /// The response to an HTTP-01 request, if its token is ours (RFC 8555 §8.3).
    pub async fn key_authorization(&self, host: &str, token: &str) -> Option<String> {
        let find = |challenge: &Challenge| match challenge {
            Challenge::Http { host: own, key_authorization } if own == host => key_authorization
                .strip_prefix(token)?
                .starts_with('.')
                .then(|| key_authorization.clone()),
            _ => None,
        };
        self.wait_for(host, find).await
    }

    /// Makes a handshake with `config`, or answers a challenge and returns `None`.
    pub(super) async fn accept(
        &self,
        stream: BudgetedStream,
        config: Arc<ServerConfig>,
    ) -> io::Result<Option<TlsStream<BudgetedStream>>> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let hello = start.client_hello();
        let is_challenge = hello.alpn().is_some_and(|offered| offered.eq([ACME_ALPN]));
        let host = hello.server_name().filter(|_| is_challenge).map(str::to_ascii_lowercase);
        let Some(host) = host else { return start.into_stream(config).await.map(Some) };
        let unknown =
            || io::Error::other("no TLS-ALPN-01 challenge is open for the requested host");
        let config = self.challenge_config(&host).await.ok_or_else(unknown)?;
        // The CA may have closed the connection first.
        let _ = start.into_stream(config).await?.shutdown().await;
        Ok(None)
    }

    /// The configuration for the handshake of a TLS-ALPN-01 challenge, if there is one for `host`.
    async fn challenge_config(&self, host: &str) -> Option<Arc<ServerConfig>> {
        let find = |challenge: &Challenge| match challenge {
            Challenge::TlsAlpn { host: own, certificate, key } if own == host => {
                Some((certificate.clone(), key.clone()))
            }
            _ => None,
        };
        let ((certificate, key), provider) = (self.wait_for(host, find).await?, provider());
        // Not through `from_der`, which refuses the certificate's critical extension.
        let key =
            provider.key_provider.load_private_key(PrivatePkcs8KeyDer::from(key).into()).ok()?;
        let resolver = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().ok()?.with_no_client_auth();
        let mut config = builder.with_cert_resolver(Arc::new(resolver));
        config.alpn_protocols = vec![ACME_ALPN.to_vec()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Some(Arc::new(config))
    }

    async fn wait_for<T>(&self, host: &str, find: impl Fn(&Challenge) -> Option<T>) -> Option<T> {
        let is_own = self.status().hosts.iter().any(|own| own == host);
        let (mut challenges, mut found) = (self.0.challenges.subscribe(), None);
        let arrived = challenges.wait_for(|all| {
            found = all.iter().find_map(&find);
            found.is_some() || !is_own
        });
        drop(timeout(CHALLENGE_WAIT, arrived).await);
        found
    }
}

/// A configuration says only whether an address has a managed certificate.
impl PartialEq for ManagedCert {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ManagedCert {}

tollgate_core::partial_debug!(ManagedCert, "ManagedCert");
