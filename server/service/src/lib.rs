//! Decides requests: rate limits, authorization, and their gRPC and HTTP adapters.

pub mod agent;
mod attached_edges;
mod auth_config;
pub mod authorize;
mod call_info;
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
mod upstream_status;

pub use call_info::CallInfo;
pub use upstream_status::upstream_status;
