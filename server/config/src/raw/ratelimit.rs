//! The raw `ratelimit` section.

use serde::Deserialize;
use tollgate_core::limit::HeaderStyle;
use tollgate_proto::ratelimit::HeaderNames;

use crate::macros::section;
use crate::service::UnitMultiplier;

section! {
    /// Behaviour of the rate-limit service.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawRatelimit {
        /// Allows every request. Limits are still counted and reported. Default: false.
        pub(crate) shadow_mode: bool,
        /// Denies a request only if all of its limits are exceeded, or one limit of each model that it
        /// names. A descriptor without a limit is ignored. Does not apply to routes. Default: false.
        pub(crate) quota_mode: bool,
        /// Makes `unit: month` in rate-limit files and overrides a month of the UTC calendar,
        /// instead of 30 days. Default: false.
        pub(crate) calendar_month: bool,
        /// Merges rate-limit files of the same domain, in file order. Otherwise a domain may appear
        /// in only one file. Default: false.
        pub(crate) merge_domains: bool,
        /// Also loads domains from the xDS server that the variable `CONFIG_GRPC_XDS_SERVER_URL`
        /// names. A change needs a restart. Default: false.
        pub(crate) xds: bool,
        /// Rate-limit headers in responses, for domains whose files do not set their own. Default:
        /// `off`.
        pub(crate) response_headers: RawHeaderStyle = RawHeaderStyle::Off,
        /// Header names for `response_headers: ratelimit`.
        pub(crate) header_names: RawHeaderNames,
        /// Adds the domain, the descriptors and the metadata of matched limits to responses, as
        /// dynamic metadata. Default: false.
        pub(crate) dynamic_metadata: bool,
        /// Fraction of a limit above which statistics count hits as near the limit. Default: 0.8.
        /// Range: above 0, up to 1.
        #[cfg_attr(test, schemars(extend("exclusiveMinimum" = 0, "maximum" = 1)))]
        pub(crate) near_limit_ratio: f64 = 0.8,
        /// Callers that get a window such as `5m` as a unit and a `unit_multiplier`. Others get the
        /// unit `UNKNOWN`. Default: `auto`.
        ///
        /// Envoy before 1.40 ignores the multiplier, and would report `5m` to clients as one
        /// minute. `auto` recognizes Envoy by an `x-envoy-` header or by the user agent `grpc-c++`.
        pub(crate) unit_multiplier: UnitMultiplier = UnitMultiplier::Auto,
    }
}

section! {
    /// Header names for the style `ratelimit`.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawHeaderNames {
        /// Header that carries the limit. Default: `RateLimit-Limit`. Range: at most
        /// {HEADER_NAME_BYTES_MAX} bytes.
        pub(crate) limit: String = HeaderNames::default().limit.to_string(),
        /// Header that carries the remaining hits. Default: `RateLimit-Remaining`. Range: at most
        /// {HEADER_NAME_BYTES_MAX} bytes.
        pub(crate) remaining: String = HeaderNames::default().remaining.to_string(),
        /// Header that carries the seconds until the limit resets. Default: `RateLimit-Reset`.
        /// Range: at most {HEADER_NAME_BYTES_MAX} bytes.
        pub(crate) reset: String = HeaderNames::default().reset.to_string(),
    }
}

/// Style of rate-limit response headers.
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
pub(crate) enum RawHeaderStyle {
    /// No headers.
    #[serde(rename = "off")]
    Off,
    /// `RateLimit-Limit`, `RateLimit-Remaining` and `RateLimit-Reset` in seconds, as in
    /// envoyproxy/ratelimit.
    #[serde(rename = "ratelimit")]
    RateLimit,
    /// `X-RateLimit-*`, with the reset in seconds from now.
    #[serde(rename = "x-ratelimit")]
    XRateLimit,
    /// `X-RateLimit-*`, with the reset in seconds since the Unix epoch.
    #[serde(rename = "x-ratelimit-epoch")]
    XRateLimitEpoch,
    /// `RateLimit-Policy` and `RateLimit`, as in draft-ietf-httpapi-ratelimit-headers-11.
    #[serde(rename = "draft-11")]
    Draft11,
}

impl From<RawHeaderStyle> for HeaderStyle {
    fn from(raw: RawHeaderStyle) -> Self {
        match raw {
            RawHeaderStyle::Off => Self::Off,
            RawHeaderStyle::RateLimit => Self::RateLimit,
            RawHeaderStyle::XRateLimit => Self::XRateLimit,
            RawHeaderStyle::XRateLimitEpoch => Self::XRateLimitEpoch,
            RawHeaderStyle::Draft11 => Self::Draft11,
        }
    }
}
