//! Peer transport: gRPC over connections made by a [`Dial`].
//!
//! All groups share three connections per peer: one for entries and batches, one for messages that
//! must not queue behind them, and one for snapshots. The counter groups prefer a [`link`] to the
//! first. An unreachable peer is dialed only a few times a second ([`backoff`](self)); an
//! unresponsive connection is closed; every call has a deadline.

mod append_stream;
mod append_wire;
mod backoff;
mod client;
mod connections;
pub mod convert;
mod followers;
mod forward_client;
mod forward_server;
mod group_calls;
mod handler;
mod heartbeat_stream;
mod interceptor;
pub mod link;
mod log_probe;
mod member_calls;
mod old_handshake;
mod pacing;
mod peer;
mod pool;
mod refusals;
mod server;
mod transport;
#[cfg(test)]
mod wire_tests;

pub use crate::codec::MalformedError;
pub(crate) use client::{NetworkFactory, ReplicationFactory};
pub(crate) use connections::Connections;
pub use connections::MESSAGE_BYTES_MAX;
pub use forward_client::Forwarder;
pub(crate) use handler::{HeartbeatSink, PeerHandler};
pub use old_handshake::{OldHandshake, SECRET_BYTES_MAX, SECRET_BYTES_MIN};
pub(crate) use peer::Peer;
pub use pool::Contacts;
pub(crate) use pool::PeerPool;
pub(crate) use refusals::NOT_A_MEMBER;
pub use refusals::Refusal;
pub(crate) use server::{misrouted, serve};
pub use transport::{
    AUTH_TIMEOUT, Accepted, BoxIo, CONNECTIONS_MAX, Dial, Incoming, Io, SecretProof, Target,
    TcpDial, WrongSecret, incoming_with,
};
