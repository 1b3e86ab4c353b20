//! Decides requests: rate limits, authorization, and their gRPC and HTTP adapters.

pub mod agent;
mod agent_census;
pub mod authorize;
pub mod authorize_api;
pub mod backlog;
mod call_info;
mod call_session;
pub mod codes;
pub mod decide;
pub mod decision_api;
mod decision_id;
pub mod dependencies;
pub mod edge_control;
pub mod error;
pub mod events;
mod finish_on_drop;
pub mod grpc;
pub mod holds;
pub mod http;
#[cfg(feature = "in-process")]
pub mod in_process;
mod key_throttle;
pub mod ledger;
pub mod long_values;
mod macros;
mod origin;
mod refusal_log;
pub mod respond;
pub mod route_sync;
mod running_windows;
pub mod slot_queue;
pub mod snapshot;
pub mod webhooks;

pub use call_info::CallInfo;
