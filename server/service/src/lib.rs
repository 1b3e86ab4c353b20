//! Decides requests: rate limits, authorization, and their gRPC and HTTP adapters.

pub mod authorize;
pub mod decide;
pub mod edge_control;
pub mod error;
pub mod grpc;
pub mod http;
pub mod in_process;
pub mod native;
pub mod rollouts;
