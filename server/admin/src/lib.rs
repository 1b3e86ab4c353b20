//! The admin API: what operators see and do.
//!
//! `endpoints` has the paths and required roles, `api` the dispatch, and the others the handlers;
//! the response types are in `tollgate-admin-api`. `listener` serves the owner-only Unix socket,
//! which needs no credentials. [`crate::listener::Admin`] also serves TCP.

mod activity;
mod api;
mod caller;
mod cluster;
pub mod codes;
mod counters;
mod dashboard_links;
mod endpoints;
mod error;
pub mod events;
mod explain;
mod grpc;
mod keys;
mod limits;
pub mod listener;
#[cfg(test)]
mod openapi;
mod query;
mod reservations;
mod revocations;
mod rollouts;
mod status;
mod tokens;
mod upstreams;
mod warnings;

pub use api::{Api, ApiParts};
pub use cluster::{ClusterAdmin, InspectFn};
pub(crate) use endpoints::{AdminOp, Endpoint, EndpointMatch, MatchError, find, find_rpc};
pub(crate) use grpc::GrpcService;
pub use listener::socket::{
    CONNECTIONS_MAX as SOCKET_CONNECTIONS_MAX, SocketConnections, SocketServer,
};
pub use status::ListenerInfo;

#[cfg(test)]
mod fixture;
