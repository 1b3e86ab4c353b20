//! The raw `certificate` section of a provider.

use serde::Deserialize;

/// A client certificate provider.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCertificate {
    /// Accepted URIs, DNS names or subjects, maybe with `*`. A URI that ends in `/`, such as
    /// `spiffe://prod/`, is a prefix. Required. Range: 1 to {PROVIDER_LIST_MAX} entries.
    ///
    /// See `docs/concepts/identity.md#client-certificates`.
    ///
    /// The subject counts only if the certificate has no URI or DNS name. `tollgate check` warns of
    /// an entry that can match nothing.
    ///
    /// If several names match, the principal becomes the identity if it matches without a wildcard.
    /// Otherwise the first matching URI does, or else DNS name. At the edge, the principal is the
    /// certificate's first name. Behind a proxy, it is the first URI, or else DNS name.
    pub(crate) trust: Vec<String>,
    /// Source of the client certificate. Default: `connection`.
    #[serde(default)]
    pub(crate) from: RawCertificateSource,
    /// Proxies that may send the certificate header, by address, network or the name in their own
    /// certificate. Default: none.
    ///
    /// This key is needed with `from: xfcc` and `from: client_cert`, and is an error otherwise. The
    /// proxy must write the header itself. In Envoy, set `forward_client_cert_details` to
    /// `SANITIZE_SET`, or to `APPEND_FORWARD` behind another trusted proxy.
    ///
    /// With ext_proc and forward auth, Tollgate sees only the address that the asking proxy takes
    /// for its client's. If that proxy looks behind the sender, no network in this list matches.
    #[serde(default)]
    pub(crate) proxies: Vec<String>,
    /// Part of the certificate's name that becomes the user ID. Default: `full`.
    #[serde(default = "whole")]
    pub(crate) user: RawNamePart,
    /// Part of the certificate's name that becomes the client ID. Default: `none`.
    #[serde(default)]
    pub(crate) client: RawNamePart,
    /// Text that precedes every user ID, as in a JWT provider's `claims`. Default: none. Range: at
    /// most {ID_PREFIX_BYTES_MAX} bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub(crate) user_prefix: Option<String>,
    /// Text that precedes every client ID, like `user_prefix`. Default: none. Range: at most
    /// {ID_PREFIX_BYTES_MAX} bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub(crate) client_prefix: Option<String>,
    /// Tier of all clients that this provider authenticates. Default: none.
    #[serde(default)]
    pub(crate) tier: String,
    /// Forwards the certificate header to the upstream. Only for `from: xfcc` and
    /// `from: client_cert`. Default: false.
    #[serde(default)]
    pub(crate) forward: bool,
}

const fn whole() -> RawNamePart {
    RawNamePart::Full
}

/// Source of the client certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawCertificateSource {
    /// The client's own TLS connection, as the edge or the proxy's check request reports it.
    #[default]
    Connection,
    /// As `connection`, and also `forward_auth.certificate_header`. The proxy must verify it.
    ForwardAuth,
    /// The last element of the `x-forwarded-client-cert` header.
    Xfcc,
    /// The `client-cert` header (RFC 9440).
    ClientCert,
}

/// Part of a certificate's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawNamePart {
    /// The value is not set.
    #[default]
    None,
    /// The whole name.
    Full,
    /// The part after the trusted prefix, or the part that `*` matches.
    Suffix,
}
