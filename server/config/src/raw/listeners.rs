//! The raw `listeners` section.

use serde::Deserialize;
use tollgate_admin_api::role::{Permission, Role};

use super::bounded::{DAY, HOUR, Millis};
use super::{RawEdgeListener, RawForwardAuth};
use crate::macros::section;

/// The address value that disables a listener.
pub(crate) const OFF: &str = "off";

/// Addresses on which the node listens.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawListeners {
    /// The gRPC listener: rate-limit service, `ext_authz`, `ext_proc`, decision API and health checks.
    ///
    /// Whoever may call this listener can spend any client's quota. Other machines reach it only if
    /// the file says who may call: with `anonymous`, `allow_from` or `tls.client_ca`.
    pub(crate) grpc: RawDecideListener,
    /// The HTTP listener: `/json`, `/healthcheck`, decision API and forward auth.
    ///
    /// The same rule applies as to the gRPC listener.
    pub(crate) http: RawHttpListener,
    /// The listener for probes, metrics, the admin API and the dashboard. Keep it on loopback, or
    /// enable TLS.
    ///
    /// `/metrics`, `/livez`, `/readyz`, `/stats`, `/rlconfig` and `/openapi.yaml` need no
    /// credentials. The admin API needs an admin token or a client certificate.
    pub(crate) admin: RawAdminListener,
    /// The edge proxy's listener for clients, over HTTP/1 and HTTP/2.
    ///
    /// Over TLS, clients select HTTP/2 with ALPN. In plaintext, HTTP/2 needs prior knowledge;
    /// `Upgrade: h2c` is ignored.
    pub(crate) edge: RawEdgeListener,
}

section! {
    /// The gRPC listener.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawDecideListener {
        /// IP address and port. `off` disables the listener. Default: port 8081, as the note says.
        ///
        /// A listener that has `allow_from` or requires credentials listens on all interfaces, and
        /// any other on `127.0.0.1`. In a file with an edge, a listener that the file does not
        /// mention is off.
        pub(crate) address: String,
        /// Addresses and networks that may connect, such as `10.0.0.0/8`. Other connections are
        /// closed at once. An empty list allows all. Default: none. Range: at most {ALLOW_FROM_MAX}
        /// entries.
        pub(crate) allow_from: Vec<String>,
        /// Path of a Unix socket that replaces the TCP address, relative to this file. Default:
        /// none. Range: at most {SOCKET_PATH_BYTES_MAX} bytes.
        ///
        /// The socket has mode 0660, so its owner and group can connect. A socket left by a killed
        /// process is replaced. The node does not start if a running process holds the lock file
        /// `PATH.lock`.
        pub(crate) socket: String,
        /// TLS for the address or the socket.
        pub(crate) tls: RawTls,
        /// Whether callers without credentials are served. With `false`, every call except health
        /// checks needs an admin token or a client certificate. Default: true, unless
        /// `tls.client_ca` is set.
        ///
        /// See `docs/operations/security.md#close-the-listeners`.
        ///
        /// A `viewer` without permissions gets 403. `permissions` and `lease_from` apply only to
        /// callers with a credential. A revoked or expired credential fails from the next call on,
        /// also within an open stream. A member that is cut off from its cluster refuses tokens,
        /// whatever `on_unavailable` says, but accepts certificates.
        pub(crate) anonymous: Option<bool>,
        /// Permissions granted to every caller of this listener. Other permissions need an admin
        /// token. Decisions need no permission. Default: none.
        pub(crate) permissions: Vec<Permission>,
        /// Addresses and networks whose callers may hold leases without an admin token. Default:
        /// none. Range: at most {ALLOW_FROM_MAX} entries.
        pub(crate) lease_from: Vec<String>,
        /// Age at which a connection receives GOAWAY, with 10% jitter. 0s disables the limit.
        /// Default: 1d.
        ///
        /// Calls in flight complete, and the caller reconnects. Certificates are verified only when
        /// a connection opens, so this age also bounds the use of an old certificate.
        pub(crate) max_connection_age: Millis<0, { 365 * DAY }, DAY>,
        /// Time that calls in flight get after `max_connection_age`, before the connection is
        /// closed. 0s disables the limit. Default: 1h.
        pub(crate) max_connection_age_grace: Millis<0, { 365 * DAY }, HOUR>,
    }
}

section! {
    /// The HTTP listener.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawHttpListener {
        /// IP address and port. `off` disables the listener. Default: port 8080, on the interfaces
        /// that the gRPC listener's rule selects.
        pub(crate) address: String,
        /// Addresses and networks that may connect, such as `10.0.0.0/8`. Other connections are
        /// closed at once. An empty list allows all. Default: none. Range: at most {ALLOW_FROM_MAX}
        /// entries.
        pub(crate) allow_from: Vec<String>,
        /// TLS for this listener.
        pub(crate) tls: RawTls,
        /// Whether callers without credentials are served. With `false`, every call except health
        /// checks needs an admin token or a client certificate. Default: true, unless
        /// `tls.client_ca` is set.
        ///
        /// See `docs/operations/security.md#close-the-listeners`.
        ///
        /// `/openapi.yaml` stays open too. The other rules are those of the gRPC listener.
        pub(crate) anonymous: Option<bool>,
        /// Permissions granted to every caller of this listener. Other permissions need an admin
        /// token. Decisions need no permission. Default: none.
        pub(crate) permissions: Vec<Permission>,
        /// Authorization over HTTP for nginx, Traefik, Caddy, HAProxy and Envoy.
        pub(crate) forward_auth: RawForwardAuth,
    }
}

section! {
    /// The admin listener.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawAdminListener {
        /// IP address and port. This listener cannot be disabled. Default: `127.0.0.1:6070`.
        pub(crate) address: String = "127.0.0.1:6070".to_owned(),
        /// Addresses and networks that may connect, such as `10.0.0.0/8`. Other connections are
        /// closed at once. An empty list allows all. Default: none. Range: at most {ALLOW_FROM_MAX}
        /// entries.
        pub(crate) allow_from: Vec<String>,
        /// Host names, without ports, at which browsers may open the dashboard. IP addresses and
        /// `localhost` are always allowed. Default: none. Range: at most {ALLOW_FROM_MAX} entries.
        ///
        /// Dashboard requests for other hosts get 403. So does a browser on this machine that asks
        /// for the metrics under another name. Calls with an admin token are not checked.
        pub(crate) hosts: Vec<String>,
        /// TLS for this listener. Without it, admin tokens are sent in plaintext.
        pub(crate) tls: RawTls,
        /// Roles granted to client certificates. If several entries match, the highest role
        /// applies. Needs `tls.client_ca`. Default: none. Range: at most {ROLES_MAX} entries.
        ///
        /// Changes apply without a restart, also to open connections. A connection is closed within
        /// a second if its certificate expires, is no longer trusted or loses all roles.
        ///
        /// The order, from lowest to highest, is `caller`, `billing`, `viewer`, `operator` and
        /// `admin`.
        pub(crate) roles: Vec<RawCertificateRole>,
        /// File that stores the digests of admin tokens, relative to this file. Several nodes can
        /// share it. Default: none.
        ///
        /// A node stores its tokens in its data directory too, and needs no file. Without either,
        /// tokens are lost when the last node stops.
        ///
        /// The file has mode 0600, and its directory must be writable. The node does not start if
        /// the file is malformed, world-writable, a dangling link, or owned by another user except
        /// root.
        ///
        /// Revocations are stored beside it, with the suffix `.revoked`. Nodes that share the file
        /// see a revocation after about a second.
        ///
        /// Tokens of the role `billing` go to a file with the suffix `.billing`, and those with the
        /// permission `authorize` to one with `.authorize`.
        pub(crate) tokens_file: String,
    }
}

/// A role granted to client certificates.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCertificateRole {
    /// Subject alternative name to match: a URI, or a DNS name whose first label may be `*`.
    /// Required.
    ///
    /// Wildcard certificates get no role. The common name is ignored.
    pub(crate) san: String,
    /// Role granted to a matching certificate. Required.
    pub(crate) role: Role,
}

/// TLS for a listener.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawTls {
    /// PEM file with the certificate chain, leaf first, relative to this file. Setting it enables
    /// TLS 1.2 and 1.3. Default: none.
    ///
    /// See `docs/operations/install.md#renew-certificates`.
    pub(crate) cert: String,
    /// PEM file with the private key (PKCS#8, PKCS#1 or SEC1). Needed with `cert`. Default: none.
    pub(crate) key: String,
    /// PEM file with the CAs that verify client certificates. Without it, no client certificate is
    /// requested. Default: none.
    ///
    /// On the gRPC and HTTP listeners, it makes `anonymous: false` the default, so a caller needs a
    /// certificate or a token. A CA vouches for nobody after it expires.
    ///
    /// The file can also hold a client's self-signed certificate. Create that with `-addext
    /// basicConstraints=CA:FALSE`, or else it is a CA, and its owner can sign for any name.
    pub(crate) client_ca: String,
    /// File with certificate revocation lists in PEM, or one in DER. Needs `client_ca`. Default:
    /// none. Range: at most 16MiB.
    ///
    /// See `docs/concepts/identity.md#revoke-certificates`.
    ///
    /// Tollgate reads the file every second, and never resumes TLS sessions. Revoking an
    /// intermediate CA revokes all that its key has signed, unless that key has another valid
    /// certificate. A CA without a CRL in the file is accepted, and an overdue CRL stays in force.
    ///
    /// A node does not start if the file is invalid or too large, has a delta CRL, or has a CRL
    /// whose signer is not in `client_ca`. A running node then keeps the previous files.
    pub(crate) client_crl: String,
    /// Whether clients must present a certificate. Needs `client_ca`. Default: `request`.
    pub(crate) client_auth: RawClientAuth,
    /// DNS names and URIs, one of which must be a subject alternative name of the client
    /// certificate. Needs `client_ca`. Default: none. Range: at most {CLIENT_SANS_MAX} entries.
    ///
    /// An empty list accepts every certificate that `client_ca` verifies. DNS names ignore case,
    /// and URIs must match exactly. A first label of `*` matches exactly one label, in the list or
    /// in the certificate. Common names and IP addresses are ignored.
    pub(crate) client_sans: Vec<String>,
    /// Additional certificates, selected by SNI. An exact name wins over a wildcard, and `cert` is
    /// the fallback. Default: none. Range: at most {CERTIFICATES_MAX} entries.
    pub(crate) certificates: Vec<RawCertKeyPair>,
    /// Obtains and renews a certificate by ACME, for the edge only. Needs a data directory. Default:
    /// none.
    ///
    /// For its hosts it wins over `cert`. A reload applies changes within this section. See
    /// `docs/guides/https.md`.
    pub(crate) acme: Option<super::RawAcme>,
}

impl RawTls {
    /// Whether the listener speaks TLS.
    pub(crate) const fn is_enabled(&self) -> bool {
        !self.cert.is_empty() || self.acme.is_some()
    }

    /// Whether a decision listener with this TLS serves callers without credentials, given its key
    /// `anonymous`. A CA would guard nothing if callers could leave their certificate out.
    pub(crate) fn serves_anonymous(&self, anonymous: Option<bool>) -> bool {
        anonymous.unwrap_or(self.client_ca.is_empty())
    }
}

/// A certificate and its key.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCertKeyPair {
    /// PEM file with the certificate chain, leaf first. Required.
    pub(crate) cert: String,
    /// PEM file with the private key. Required.
    pub(crate) key: String,
}

/// Whether clients must present a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawClientAuth {
    /// Clients without a certificate may connect, and are counted. A route or `anonymous` decides
    /// whether they are served. A presented certificate must be valid.
    #[default]
    Request,
    /// Clients without a valid certificate are rejected.
    Require,
}
