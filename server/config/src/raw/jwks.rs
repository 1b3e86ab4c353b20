//! The raw `keys` section of a JWT provider.

use serde::Deserialize;

use super::bounded::{DAY, MINUTE, Millis, SECOND};

/// Source of a JWT issuer's signing keys.
#[derive(Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawKeys {
    /// URL of a JWKS, or of the issuer's metadata under `/.well-known/` that names one. Default:
    /// none.
    pub(crate) url: String,
    /// File with a JWKS, a PEM public key or a PEM certificate, relative to this file. It is
    /// reloaded when it changes. Default: none. Range: at most 256KiB.
    pub(crate) file: String,
    /// A JWKS or a PEM public key, as text. Default: none.
    pub(crate) inline: String,
    /// Shared secret for `HS256`, `HS384` and `HS512`, as `${file:PATH}` or `${env:NAME}`. Default:
    /// none.
    pub(crate) secret: String,
    /// Interval between JWKS fetches, unless the server's cache headers set a shorter one. An
    /// unknown `kid` also triggers a fetch. Default: 5m.
    ///
    /// Tollgate reads `Cache-Control`, `Expires`, `Date` and `Age` (RFC 9111). The shorter of
    /// `max-age` and `s-maxage` counts. With `no-cache` or `no-store`, it fetches every 10s.
    pub(crate) refresh_interval: Millis<{ 10 * SECOND }, DAY, { 5 * MINUTE }>,
    /// Time for which a fetched JWKS stays in use while its server is unreachable. Default: 1d.
    ///
    /// This time also applies after an invalid response, and overrides `no-cache` and
    /// `must-revalidate`.
    pub(crate) max_staleness: Millis<0, { 30 * DAY }, DAY>,
    /// Timeout for a whole fetch, including discovery. Default: 5s.
    pub(crate) timeout: Millis<100, { 30 * SECOND }, { 5 * SECOND }>,
    /// PEM file with the CAs that verify the JWKS server. Default: the system's CAs.
    pub(crate) ca: String,
    /// Allows fetching from private and loopback addresses. Default: false.
    ///
    /// Through an HTTP proxy, only IP addresses written in the URL are checked, because the proxy
    /// resolves names.
    pub(crate) private_networks: bool,
    /// Allows fetching without TLS. An attacker on the network path can then forge any JWT.
    /// Default: false.
    pub(crate) insecure_http: bool,
}
