//! The client with which agents and standalone edges call their nodes.
//!
//! [`Nodes`] chooses a node, [`Nodes::call`] has the rules for retries and timeouts, and [`Node`]
//! sends. The callers know what a message means. The edge's upstreams supply addresses and TLS.

mod attempts;
mod call;
mod error;
pub mod events;
mod health;
mod holds;
mod node;
mod nodes;
mod session;
mod settings;
mod stream;
pub mod tag_codec;
mod transport;

pub use self::attempts::{Attempt, CallRules, Outcome, Repeat};
pub use self::call::Reply;
pub use self::error::NodeError;
pub use self::health::DEDUPLICATES_HEADER;
pub use self::node::Node;
pub use self::nodes::Nodes;
pub use self::session::OpenDecision;
pub use self::settings::Settings;
pub use self::stream::StreamCall;
