//! The edge proxy, in a node and standalone.

pub(crate) mod acme;
mod affinity;
mod body_transforms;
mod canary;
mod circuit_breaker;
mod clients;
mod compose;
mod compose_values;
mod compression;
mod cors;
mod counting;
mod edit_evasion;
mod edited_requests;
mod empty_bodies;
mod error_escaping;
mod forwarding;
mod httproute;
mod listeners;
mod mirror;
mod queues;
mod request_heads;
mod retries;
mod route_versions;
mod shared_caches;
mod shared_headers;
pub(crate) mod standalone;
mod upstreams;
