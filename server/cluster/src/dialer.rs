//! Connects to peers, and reports why a handshake has failed.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ::metrics::Counter;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tollgate_listen::tls::{self, Alert, SecretTls, TlsAcceptor, TlsError};
use tollgate_raft::network::{BoxIo, Dial, OldHandshake, Target, TcpDial, WrongSecret};
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_runtime::{connect, dns};
use tollgate_telemetry::metrics;

use super::LISTENER;
use crate::events::{self, log};

const ADVICE: &str = "the TLS handshake with a member failed; set `cluster.tls` on all members or \
                      on none, with certificates from the same CA that match the members' \
                      addresses; for a running cluster, see \
                      docs/operations/cluster.md#change-the-secret-tls-or-the-ca";

const NO_TLS: &str = "the other side does not speak TLS, so it is no member, or runs 0.1.4; a \
                      member of 0.1.4 must call this node first, unless this node joins by \
                      `cluster.auto_join` with `cluster.max_feature_level: 23`";

/// Connects to peers that prove the cluster's secret.
#[derive(Clone)]
pub(super) struct PeerDialer {
    /// Has the current certificate of `cluster.tls`, if this node calls with one.
    certificates: TlsAcceptor,
    secret: SecretTls,
    old_handshake: OldHandshake,
    failures: Arc<HandshakeFailures>,
}

impl PeerDialer {
    pub(super) fn new(
        certificates: TlsAcceptor,
        secret: SecretTls,
        old_handshake: OldHandshake,
    ) -> Self {
        let count = metrics::handshake_failures(LISTENER);
        let failures = Arc::new(HandshakeFailures { count, by_address: Mutex::default() });
        Self { certificates, secret, old_handshake, failures }
    }

    async fn connect(self, target: Target) -> io::Result<BoxIo> {
        // Read first, because the call that waits for this connection carries the secret only if the
        // old handshake was in use when it was made.
        let may_fall_back = self.old_handshake.is_in_use();
        let stream = self.open(&target).await?;
        let error = match self.secret.connect(stream).await {
            Ok(stream) => {
                self.failures.clear(&target.address);
                return Ok(Box::new(stream));
            }
            Err(error) => error,
        };
        let problem = match tls::find_tls_error(&error) {
            None => return Err(error),
            // Raft reports this one, with the member's name.
            Some(TlsError::AlertReceived(Alert::AccessDenied)) => {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, WrongSecret));
            }
            // TLS 1.3 refuses the certificate of `cluster.tls` only after its own handshake.
            Some(refusal) if tls::certificate_alert(refusal).is_some() => {
                tls::describe_error(&error)
            }
            Some(_) if may_fall_back => return self.open(&target).await,
            Some(TlsError::InvalidMessage(_)) => return Err(io::Error::other(NO_TLS)),
            Some(_) => "the member requires TLS with certificates, but this node has no \
                        `cluster.tls`, or has `plaintext: send`"
                .to_owned(),
        };
        Err(self.failures.report(&target.address, problem))
    }

    /// Connects, and verifies the peer's certificate if `cluster.tls` asks for that.
    async fn open(&self, target: &Target) -> io::Result<BoxIo> {
        let stream = TcpDial.dial(target.clone()).await?;
        let Some(config) = self.certificates.client_config() else { return Ok(stream) };
        let (host, _) = dns::split_host_port(&target.address)?;
        let error = match connect::start_tls(&config, host, stream).await {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(error) => io::Error::from(error),
        };
        let problem = match tls::find_tls_error(&error) {
            Some(TlsError::AlertReceived(Alert::AccessDenied)) => {
                "the member has no TLS certificate, because it lacks `cluster.tls`".to_owned()
            }
            _ => tls::describe_error(&error),
        };
        Err(self.failures.report(&target.address, problem))
    }
}

impl Dial for PeerDialer {
    fn dial(&self, target: Target) -> BoxFuture<'static, io::Result<BoxIo>> {
        Box::pin(self.clone().connect(target))
    }
}

/// Peers whose last handshake failed.
struct HandshakeFailures {
    count: Counter,
    /// By address: as many as members have had.
    by_address: Mutex<BTreeMap<String, LogThrottle>>,
}

impl HandshakeFailures {
    /// Logs with throttling: peers are dialed several times a second.
    fn report(&self, address: &str, error: String) -> io::Error {
        self.count.increment(1);
        let number = self.by_address.lock().entry(address.to_owned()).or_default().count();
        if let Some(number) = number {
            log!(events::PEER_HANDSHAKE_FAILED, address, number, error, "{ADVICE}");
        }
        io::Error::other(error)
    }

    fn clear(&self, address: &str) {
        self.by_address.lock().remove(address);
    }
}
