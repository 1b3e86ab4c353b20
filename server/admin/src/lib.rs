//! The admin API: what operators see and do.
//!
//! `endpoints` has the paths and required roles, `api` the dispatch, and the others the handlers;
//! the response types are in `tollgate-admin-api`. `socket_server` serves the owner-only Unix socket,
//! which needs no credentials. [`crate::listener::Admin`] also serves TCP.

mod activity;
mod agent;
mod api;
mod caller;
mod cluster;
pub mod codes;
mod counter_row;
mod counter_search;
mod counters;
mod dashboard_links;
mod endpoints;
mod error;
pub mod events;
mod explain;
mod explain_request;
mod grpc;
mod grpc_keys;
mod grpc_reservations;
mod keys;
mod limits;
pub mod listener;
#[cfg(test)]
mod openapi;
mod query;
mod quotas;
mod reservations;
mod revocations;
mod rollouts;
mod services;
mod socket_server;
mod status;
mod tokens;
mod top_slots;
mod usage;
mod warnings;

pub use api::{Api, ApiParts};
pub use cluster::{ClusterAdmin, InspectFn};
pub(crate) use endpoints::{AdminOp, Endpoint, EndpointMatch, MatchError, find, find_rpc};
pub(crate) use grpc::GrpcService;
pub use socket_server::{
    CONNECTIONS_MAX as SOCKET_CONNECTIONS_MAX, SocketConnections, SocketServer,
};
pub use status::ListenerInfo;

#[cfg(test)]
mod access_tests;
#[cfg(test)]
mod audit_tests;
#[cfg(test)]
mod dashboard_tests;
#[cfg(test)]
mod fake_cluster;
#[cfg(test)]
mod fixture;
#[cfg(test)]
mod grpc_tests;
#[cfg(test)]
mod keys_tests;
#[cfg(test)]
mod lists_tests;
#[cfg(test)]
mod preview_tests;
