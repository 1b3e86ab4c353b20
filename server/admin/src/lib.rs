//! The admin API: what operators see and do.
//!
//! [`listener`] authenticates a call and checks its role against the operation's declaration.
//! `api::json` or `grpc` then passes it to the module of its resource, which depends on neither.
//! The declarations and the response types are in `tollgate-admin-api`.

mod acme;
mod activity;
mod api;
mod backup;
mod billing_guard;
mod blocks;
mod caller;
mod clients;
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
mod known_names;
mod limits;
pub mod listener;
#[cfg(test)]
mod openapi;
mod request;
mod reservation_alias;
mod reservations;
mod revocations;
mod rollouts;
mod status;
mod tokens;
mod top_k;
mod upstreams;
mod warnings;

pub use api::{Api, ApiParts};
pub use cluster::{ClusterAdmin, InspectFn, snapshot_at_startup};
pub use listener::socket::{
    CONNECTIONS_MAX as SOCKET_CONNECTIONS_MAX, SocketConnections, SocketServer,
};
pub use status::{ListenerInfo, ListenerRegistry};

#[cfg(test)]
mod fixture;
