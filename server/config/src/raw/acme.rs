//! The raw `acme` section of the edge's `tls`.

use serde::Deserialize;

use crate::ChallengeKind;
use crate::macros::section;

section! {
    /// A certificate from an ACME CA.
    #[derive(PartialEq, Eq)]
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawAcme {
        /// DNS names of the certificate, without wildcards. Required. Range: 1 to {ACME_HOSTS_MAX}
        /// entries.
        ///
        /// An entry can contain `${env:NAME}` and `${file:PATH}`, and so can `directory` and
        /// `email`.
        pub(crate) hosts: Vec<String>,
        /// Accepts the CA's terms of service. It must be true. Default: false.
        pub(crate) accept_terms: bool,
        /// Contact address of the account. Default: none.
        pub(crate) email: String,
        /// URL of the CA's directory. Default: `https://acme-v02.api.letsencrypt.org/directory`.
        ///
        /// For trials, use `https://acme-staging-v02.api.letsencrypt.org/directory`. Requests use
        /// `HTTPS_PROXY` and `NO_PROXY`.
        pub(crate) directory: String = "https://acme-v02.api.letsencrypt.org/directory".to_owned(),
        /// PEM file with the CAs that verify `directory`. Default: the system's CAs.
        pub(crate) ca: String,
        /// Certificate profile of the CA, such as `shortlived`. Default: none.
        pub(crate) profile: String,
        /// Challenges to use. After each refused order, the next one is tried. Default: `http-01`
        /// if the edge has an address without TLS, then `tls-alpn-01`.
        pub(crate) challenges: Vec<ChallengeKind>,
        /// External account binding, which CAs such as ZeroSSL and Google require. Default: none.
        pub(crate) external_account: Option<RawExternalAccount>,
        /// Secrets of at least 32 bytes, as `${file:PATH}` or `${env:NAME}`. The first encrypts the
        /// stored private keys, and all decrypt them. Default: none. Range: at most
        /// {SEALING_KEYS_MAX} entries.
        ///
        /// Without them, a cluster uses `cluster.secret`, and a single node the file `acme.key`
        /// that it creates in `node.data_dir`. That key always decrypts too.
        pub(crate) sealing_keys: Vec<String>,
    }
}

/// Credentials from the CA's console.
#[derive(PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawExternalAccount {
    /// The key's ID. Required.
    pub(crate) key_id: String,
    /// The HMAC key in base64url, as `${file:PATH}` or `${env:NAME}`. Required.
    pub(crate) secret: String,
}
