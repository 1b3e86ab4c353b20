//! The admin API: what operators see and do.
//!
//! `view` is what its answers look like, `verbs` which paths there are and who may, `api` what each
//! does, the others how. `socket` and `serve` are the way in that needs no credentials: a Unix socket
//! that only its owner may use. [`crate::listener::Admin`] is the way in over TCP, too.

mod api;
mod authorization;
mod cluster;
mod counters;
mod explain;
mod figures;
mod grpc;
mod grpc_keys;
mod grpc_reservations;
mod keys;
mod limits;
pub mod listener;
mod meets;
mod numbers;
pub mod openapi;
mod query;
mod reservations;
mod revocations;
mod rollouts;
mod serve;
mod services;
mod tokens;
mod usage;
mod verbs;

pub use api::{Api, Parts};
pub(crate) use cluster::Asked as ClusterAsked;
pub use cluster::Operated;
pub use figures::Listener;
pub(crate) use grpc::Service as GrpcService;
pub(crate) use keys::{
    Asked as KeyAsked, ChangeAsked as KeyChangeAsked, ImportAsked as KeyImportAsked,
    RotationAsked as KeyRotationAsked,
};
pub(crate) use reservations::ReleaseRequest;
pub(crate) use revocations::Asked as RevocationAsked;
pub(crate) use rollouts::RolloutRequest;
pub use serve::{CONNECTIONS_MAX as SOCKET_CONNECTIONS_MAX, Served, SocketConnections};
pub(crate) use tokens::Asked as TokenAsked;
pub(crate) use verbs::{Does, Found, NotFound, VERBS, Verb, find, find_rpc};

#[cfg(test)]
mod access_tests;
#[cfg(test)]
mod access_world;
#[cfg(test)]
mod audit_tests;
#[cfg(test)]
mod grpc_tests;
#[cfg(test)]
mod preview_tests;
