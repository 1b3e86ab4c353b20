//! Blocks: records that deny all requests of a network, a user or a client, for a time.
//!
//! `table.rs` finds them for requests, and `agents.rs` copies them to agents. `block_writes.rs`
//! changes their records.

mod agents;
mod table;
#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::digest::{SHA256, digest};
use ipnet::IpNet;
use prost::Message as _;
use tollgate_auth::parse_network;
use tollgate_core::hex;
use tollgate_core::time::Wall;
use tollgate_proto::records as message;
use tollgate_proto::records::block::Target as WireTarget;

pub use self::table::BlockTable;
use crate::ProviderScope;
use crate::codec::{Codec, from_seconds, seconds};

/// A block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// Whose requests are denied.
    pub target: BlockTarget,
    /// The operator's note.
    pub reason: Box<str>,
    /// When the block was recorded.
    pub created: Wall,
    /// When the block ends.
    pub until: Option<Wall>,
    /// The tokens that the issuer `none` stands for.
    pub scope: ProviderScope,
}

/// The callers that a block applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BlockTarget {
    /// Clients in a network, which has no host bits.
    Network(IpNet),
    /// A user.
    User {
        /// The identity's user.
        name: Box<str>,
        /// The `iss` of the user's JWTs; empty for every provider.
        issuer: Box<str>,
    },
    /// The identity's client.
    Client(Box<str>),
}

/// Names a block. It follows from the target, so each target has at most one block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlockId(pub(crate) [u8; 16]);

impl Block {
    pub(crate) const CODEC: Codec<Self> =
        Codec { encode: Self::encode, decode: |_, value| Self::decode(value) };

    /// Whether the block has not ended yet.
    pub fn is_active(&self, now: Wall) -> bool {
        self.until.is_none_or(|until| now < until)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let (target, issuer) = match &self.target {
            BlockTarget::Network(network) => (WireTarget::Network(network.to_string()), ""),
            BlockTarget::User { name, issuer } => (WireTarget::User(name.to_string()), &**issuer),
            BlockTarget::Client(name) => (WireTarget::Client(name.to_string()), ""),
        };
        let value = message::Block {
            target: Some(target),
            issuer: issuer.to_owned(),
            reason: self.reason.to_string(),
            created: seconds(self.created),
            until: self.until.map(Wall::as_nanos),
            scope: self.scope.to_message(),
        };
        value.encode_to_vec()
    }

    /// Decodes a record's value; `None` if it is corrupt, or of a kind that a later version added.
    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let message::Block { target, issuer, reason, created, until, scope } =
            message::Block::decode(value).ok()?;
        let target = match target? {
            WireTarget::Network(network) => BlockTarget::network(&network)?,
            WireTarget::User(name) => {
                BlockTarget::User { name: name.into(), issuer: issuer.into() }
            }
            WireTarget::Client(name) => BlockTarget::Client(name.into()),
        };
        let (created, until) = (from_seconds(created), until.map(Wall::from_nanos));
        Some(Self {
            target,
            reason: reason.into(),
            created,
            until,
            scope: ProviderScope::from_message(scope),
        })
    }
}

impl BlockTarget {
    /// Parses an address, or a network such as `192.0.2.0/24`.
    pub fn network(text: &str) -> Option<Self> {
        parse_network(text).map(|network| Self::Network(network.trunc()))
    }

    /// The ID of this target's block.
    pub fn id(&self) -> BlockId {
        let text = match self {
            Self::Network(network) => format!("n{network}"),
            Self::User { name, issuer } => format!("u{}:{issuer}{name}", issuer.len()),
            Self::Client(name) => format!("c{name}"),
        };
        BlockId(
            digest(&SHA256, text.as_bytes()).as_ref().first_chunk().copied().unwrap_or_default(),
        )
    }
}

impl fmt::Display for BlockTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Network(network) => write!(f, "network {network}"),
            Self::User { name, issuer } if issuer.is_empty() => write!(f, "user {name}"),
            Self::User { name, issuer } => write!(f, "user {name} of {issuer}"),
            Self::Client(name) => write!(f, "client {name}"),
        }
    }
}

impl fmt::Display for BlockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl FromStr for BlockId {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        hex::decode(text).map(Self).ok_or(())
    }
}
