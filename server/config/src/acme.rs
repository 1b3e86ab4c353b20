//! The validated settings of the certificate that the edge obtains by ACME.

use std::sync::Arc;

use rustls::ClientConfig;
use serde::{Deserialize, Serialize};

use crate::cluster::PeerSecret;

/// Which certificate to obtain, from which CA.
#[derive(Clone, Debug)]
pub struct Acme {
    /// DNS names in lower case; one at least.
    pub hosts: Vec<String>,
    /// The URL of the CA's directory.
    pub directory: String,
    /// The account's contact; may be empty.
    pub email: String,
    /// The certificate's profile; empty for the CA's default.
    pub profile: String,
    /// The challenges in the order in which they are tried; one at least.
    pub challenges: Vec<ChallengeKind>,
    /// Binds a new account to one that the CA already knows.
    pub external_account: Option<ExternalAccount>,
    /// The first seals private keys, and all unseal them.
    pub sealing_keys: Vec<PeerSecret>,
    /// The TLS settings that verify the CA.
    pub tls: Arc<ClientConfig>,
    /// Changes with `tls`.
    pub tls_fingerprint: u64,
}

/// A way to prove control of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub enum ChallengeKind {
    /// The CA requests a path on port 80.
    #[serde(rename = "http-01")]
    Http,
    /// The CA makes a TLS handshake on port 443.
    #[serde(rename = "tls-alpn-01")]
    TlsAlpn,
}

/// External account binding (RFC 8555 §7.3.4).
#[derive(Clone, Debug)]
pub struct ExternalAccount {
    /// The key's name at the CA.
    pub key_id: String,
    /// The MAC key.
    pub key: PeerSecret,
}
