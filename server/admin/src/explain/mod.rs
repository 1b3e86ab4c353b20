//! Explains how a request would be decided, without spending anything.

mod edge;
#[cfg(test)]
mod preview_tests;
pub(crate) mod rate_limit;
pub(crate) mod request;
