//! The edge proxy, in a node and standalone.

mod body_transforms;
mod canary;
mod circuit_breaker;
mod clients;
mod compose;
mod cors;
mod counting;
mod edit_evasion;
mod edited_requests;
mod error_escaping;
mod forwarding;
mod httproute;
mod listeners;
mod queues;
mod request_heads;
mod route_versions;
mod shared_caches;
pub(crate) mod standalone;
mod upstreams;
