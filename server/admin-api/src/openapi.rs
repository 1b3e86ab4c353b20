//! The OpenAPI document that nodes serve. A test of `tollgate-admin` generates it.

/// The committed OpenAPI document, which is served unchanged.
pub const COMMITTED: &str = include_str!("../../../docs/reference/openapi.yaml");

/// The path at which the document is served.
pub const PATH: &str = "/openapi.yaml";
