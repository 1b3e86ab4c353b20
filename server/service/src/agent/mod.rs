//! The protocol between nodes and agents (sidecars). `ledger/agent.rs` is its client.
//!
//! `server.rs` is the node's end of `tollgate.agent.v1`. `records.rs` keeps an agent's cache of API
//! keys and revocations current, and checks the health of its node.

mod block_file;
mod records;
mod server;

pub use self::records::RecordFollower;
pub(crate) use self::server::AgentService;
