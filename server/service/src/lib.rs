//! Decides requests: rate limits, authorization, and their gRPC and HTTP adapters.

mod attached_edges;
mod auth_config;
pub mod authorize;
pub mod decide;
pub mod edge_control;
pub mod error;
pub mod grpc;
pub mod http;
#[cfg(feature = "in-process")]
pub mod in_process;
mod key_throttle;
pub mod native;
mod origin;
pub mod respond;
pub mod rollouts;
