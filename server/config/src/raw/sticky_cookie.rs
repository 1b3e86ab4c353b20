//! The raw affinity cookie, part of `upstreams` and `routes`.

use serde::{Deserialize, Serialize};

use super::bounded::{DAY, Millis};
use crate::macros::section;

section! {
    /// A cookie that the edge sets. It is always `HttpOnly`.
    #[derive(Serialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawStickyCookie {
        /// Name of the cookie. Default: `tollgate_endpoint_` and the upstream's name, or
        /// `tollgate_version` on a route.
        pub(crate) name: String,
        /// Lifetime of the cookie. With 0s, it ends with the browser's session. Default: 0s.
        // Browsers cap the lifetime at this maximum.
        pub(crate) max_age: Millis<0, { 400 * DAY }>,
        /// The cookie's `Path`. Default: `/`.
        pub(crate) path: String = "/".to_owned(),
        /// The cookie's `Domain`. Default: none.
        pub(crate) domain: String,
        /// The cookie's `SameSite`. Default: `lax`.
        pub(crate) same_site: RawSameSite = RawSameSite::Lax,
        /// Marks the cookie `Secure`. Default: true for requests over HTTPS.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(with = "bool"))]
        pub(crate) secure: Option<bool>,
    }
}

/// The requests from other sites that carry a cookie.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawSameSite {
    /// No request from another site.
    Strict,
    /// Only navigations.
    Lax,
    /// All requests. The cookie is then always `Secure`.
    None,
}
