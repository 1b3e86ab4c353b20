//! The raw `route_defaults` section. `crate::route_defaults` copies it into the routes.

use serde::Deserialize;

use super::action::{RawCors, RawHeaderEdits};
use super::compose::RawErrorFormat;
use super::compression::RawCompression;
use super::limit_use::RawLimitUse;

/// Settings that all routes inherit.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawRouteDefaults {
    /// The `auth` of routes that have none. Default: none.
    pub(crate) auth: String,
    /// The `allow_from` of routes that have none. Default: none.
    pub(crate) allow_from: Vec<String>,
    /// CEL policy that must be true, as well as the route's own `allow`. Default: none.
    pub(crate) allow: String,
    /// Limits that come before the route's own. A route's entry with the same name replaces the
    /// default's. Default: none.
    pub(crate) limits: Vec<RawLimitUse>,
    /// Edits to request headers, for routes with `upstream` or `compose`. A route's own edit of a
    /// header replaces the default's.
    pub(crate) request_headers: RawHeaderEdits,
    /// Edits to response headers. A route's own edit of a header replaces the default's.
    pub(crate) response_headers: RawHeaderEdits,
    /// The `error_format` of routes that have none. Default: none.
    pub(crate) error_format: Option<RawErrorFormat>,
    /// The `cors` of routes that have none. A route with `cors: null` has no policy. Default: none.
    pub(crate) cors: Option<RawCors>,
    /// The `compression` of routes that have none. A route with `compression: null` compresses
    /// nothing. Default: none.
    pub(crate) compression: Option<RawCompression>,
}
