//! The protocol between nodes and agents (sidecars). `ledger/agent.rs` is its client.
//!
//! `server.rs` is the node's end of `tollgate.agent.v1`. `records.rs` keeps an agent's cache of API
//! keys and revocations current, and checks the health of its node. `key_uses.rs` reports which keys
//! it has accepted.

mod block_file;
mod key_uses;
mod records;
mod server;
mod stream;

pub use self::key_uses::save_last_key_uses;
pub use self::records::RecordFollower;
pub(crate) use self::server::AgentService;
