//! The raw `keys` section of a JWT provider.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::quantity::HumanDuration;

pub(crate) const STALE_MAX: Duration = Duration::from_secs(30 * 24 * 60 * 60);
pub(crate) const REFRESH: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(24 * 60 * 60);
pub(crate) const TIMEOUT: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(30);

/// Source of a JWT issuer's signing keys.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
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
    /// unknown `kid` also triggers a fetch. Default: 5m. Range: 10s to 1d.
    ///
    /// Tollgate reads `Cache-Control`, `Expires`, `Date` and `Age` (RFC 9111). The shorter of
    /// `max-age` and `s-maxage` counts. With `no-cache` or `no-store`, it fetches every 10s.
    pub(crate) refresh_interval: HumanDuration,
    /// Time for which a fetched JWKS stays in use while its server is unreachable. Default: 1d.
    /// Range: 0s to 30d.
    ///
    /// This time also applies after an invalid response, and overrides `no-cache` and
    /// `must-revalidate`.
    pub(crate) max_staleness: HumanDuration,
    /// Timeout for a whole fetch, including discovery. Default: 5s. Range: 100ms to 30s.
    pub(crate) timeout: HumanDuration,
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

impl Default for RawKeys {
    fn default() -> Self {
        Self {
            url: String::new(),
            file: String::new(),
            inline: String::new(),
            secret: String::new(),
            refresh_interval: HumanDuration(Duration::from_secs(5 * 60)),
            max_staleness: HumanDuration(Duration::from_secs(24 * 60 * 60)),
            timeout: HumanDuration(Duration::from_secs(5)),
            ca: String::new(),
            private_networks: false,
            insecure_http: false,
        }
    }
}
