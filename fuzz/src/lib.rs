//! Fuzz targets: invariants for any input from a socket or file, one function each.
//!
//! A target takes bytes and panics if an invariant is broken, so the same function serves libFuzzer
//! (`fuzz/run`, driven by `cargo xtask fuzz`) and an ordinary test that replays the corpora. A
//! target reads no clock, no file and no environment: the same bytes always do the same.

mod authorize;
mod authorize_fixture;
mod authorize_json;
mod body;
mod config;
mod diagnostics;
mod edge;
mod edge_fixture;
mod fixture;
mod http1;
mod json;
mod jwt;
mod keys;
mod link;
mod native;
mod native_fixture;
mod native_json;
mod offline;
mod openapi;
mod path;
mod ratelimit;
mod repeat;
mod rls;
mod upstream_response;
mod usage;
mod views;
mod xds;
mod xfcc;
mod yaml;

pub use authorize::authorize;
pub use authorize_json::authorize_json;
pub use body::body;
pub use config::config;
pub use edge::edge;
pub use json::json;
pub use jwt::jwt;
pub use keys::keys;
pub use link::link;
pub use native::native;
pub use native_json::native_json;
pub use offline::{access_log, test_file};
pub use openapi::openapi;
pub use path::path;
pub use ratelimit::ratelimit;
pub use rls::rls;
pub use upstream_response::upstream_response;
pub use usage::usage;
pub use views::{authz_view, check_view, rls_view};
pub use xds::xds;
pub use xfcc::xfcc;

/// A function that panics if an input breaks an invariant.
pub type Target = fn(&[u8]);

/// Every target, by the name of its binary in `fuzz/run` and of its folders here.
pub const TARGETS: [(&str, Target); 24] = [
    ("rls", rls),
    ("access_log", access_log),
    ("test_file", test_file),
    ("json", json),
    ("ratelimit", ratelimit),
    ("config", config),
    ("xds", xds),
    ("native", native),
    ("native_json", native_json),
    ("path", path),
    ("jwt", jwt),
    ("keys", keys),
    ("xfcc", xfcc),
    ("openapi", openapi),
    ("authorize", authorize),
    ("edge", edge),
    ("body", body),
    ("rls_view", rls_view),
    ("authz_view", authz_view),
    ("check_view", check_view),
    ("upstream_response", upstream_response),
    ("usage", usage),
    ("link", link),
    ("authorize_json", authorize_json),
];
