//! The OpenAPI document that nodes serve. A test of `tollgate-admin` generates it.

/// The document as it is committed. What is served is never made anew for a request.
pub const COMMITTED: &str = include_str!("../../../docs/reference/openapi.yaml");

/// Where it is served.
pub const PATH: &str = "/openapi.yaml";
