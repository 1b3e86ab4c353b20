//! TLS for listeners and clients: certificates from files, one provider, rustls's own safe defaults
//! (TLS 1.2 and 1.3; between the nodes of a cluster 1.3 alone).
//!
//! `client` is outbound TLS; `sni.rs` selects a certificate by SNI; `settings` configures a
//! listener; `acceptor.rs` runs the handshake and `budgeted_stream.rs` bounds its memory;
//! `cert_reload.rs` reloads certificates and `cert_status.rs` reports on them; `san` allows clients
//! by name; `peer_certificate` revalidates them after the handshake; `cluster_peer.rs` is mTLS
//! between nodes; `handshake_error.rs` describes failed handshakes; `managed.rs` serves a certificate
//! from an ACME CA; `crl.rs` reads revocations, and `revocation_watch.rs` applies them to open
//! connections. `secret.rs` needs no certificates: it derives its keys from the cluster's secret.
//! `file_format.rs` and `diagnosis.rs` say what is wrong with a file.

mod acceptor;
mod budgeted_stream;
mod cert_reload;
mod cert_status;
mod client;
mod cluster_peer;
mod crl;
mod diagnosis;
pub mod file_format;
mod handshake_error;
mod joined_write;
mod managed;
mod peer_certificate;
pub mod pem;
mod raw_key_verifier;
mod revocation_watch;
mod san;
mod secret;
mod settings;
mod sni;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "a test fixture")]
pub mod test_certs;

pub use rustls::{AlertDescription as Alert, Error as TlsError};
pub use tollgate_trust::{DefaultCas, HandshakeError, Trust};

pub use self::acceptor::{MaybeTlsStream, PEER_HANDSHAKE_MAX, Protocol, TlsAcceptor};
pub use self::cert_reload::{CertReloader, run as renew};
pub use self::cert_status::{CertSnapshot, CertStatus};
pub use self::client::ClientTls;
pub use self::handshake_error::{certificate_alert, describe_error, find_tls_error};
pub use self::managed::{AcmeStatus, Challenge, ManagedCert};
pub use self::peer_certificate::PeerCertificate;
pub use self::pem::{KeyPairFiles, PemError};
pub use self::san::San;
pub use self::secret::{SecretTls, TLS_HANDSHAKE};
pub use self::settings::{ClientAuth, ClientCertPolicy, Tls};
