//! Declares every kind of record: its value, key prefix and readers.
//!
//! Prefixes and IDs are stored, so they never change. Snapshots and backups copy all records,
//! whatever their kind.

use tollgate_auth::{ApiKey, Client, SecretOrigin};
use tollgate_proto::records as message;

use crate::blocks::Block;
use crate::codec;
use crate::table::Table;

macro_rules! declare_tables {
    ($($(#[$doc:meta])+ $vis:vis $name:ident: $value:ty =
        $prefix:literal, $readers:ident, $codec:expr;)+) => {
        $($(#[$doc])+ $vis const $name: Table<$value> =
            Table { prefix: $prefix, codec: $codec };)+

        /// Every table, without its type.
        pub(crate) const KINDS: &[Kind] =
            &[$(Kind { prefix: $prefix, readers: Readers::$readers }),+];

        // A prefix that is used twice does not compile.
        #[deny(unreachable_patterns)]
        const _: () = match 0 { $($prefix => {})+ _ => {} };
    };
}

declare_tables! {
    /// API keys, by their IDs.
    pub(crate) API_KEYS: ApiKey = b'k', Agents, codec::API_KEY;
    /// The IDs of imported API keys, by a 4-byte pepper ID and the 32-byte digest of their text.
    pub(crate) IMPORTED_KEYS: Vec<u8> = b'i', Agents, codec::BYTES;
    /// The same for keys that were imported as their SHA-256. They are apart, so that a process
    /// without such keys never computes one.
    pub(crate) SHA256_KEYS: Vec<u8> = b'h', Agents, codec::BYTES;
    /// The last uses of API keys, by a 2-byte hash of their IDs.
    pub(crate) KEY_USES: message::KeyUses = b'u', Nodes, codec::lenient();
    /// The time from which they are complete, in one record without an ID.
    pub(crate) KEY_USES_START: message::KeyUsesStart = b'U', Nodes, codec::strict();
    /// Calls that issued a secret, by the SHA-256 of their idempotency key.
    pub(crate) RECEIPTS: message::IssueReceipt = b'q', Nodes, codec::lenient();
    /// Revoked JWTs, by the SHA-256 of their issuer and subject.
    pub(crate) REVOCATIONS: message::Revocation = b'r', Agents, codec::lenient();
    /// Tokens of the admin API, by their IDs.
    pub(crate) ADMIN_TOKENS: message::AdminToken = b'a', Nodes, codec::strict();
    /// Rollouts, by their names.
    pub(crate) ROLLOUTS: message::Rollout = b'v', Nodes, codec::strict();
    /// The stats of rollouts, by the rollout's name, a zero byte and the edge.
    pub(crate) REPORTS: message::RolloutReport = b's', Nodes, codec::strict();
    /// Ended rollouts that wait for their webhooks, by name, a zero byte and an 8-byte epoch.
    pub(crate) ENDED_ROLLOUTS: message::Rollout = b'w', Nodes, codec::strict();
    /// The parts of an encoded `AcmeState`, by a 2-byte index.
    pub(crate) ACME_PARTS: Vec<u8> = b'm', Nodes, codec::BYTES;
    /// Blocks, by their IDs. `BlockTable` indexes them and copies them to agents, so `get`,
    /// `lookup` and `count` find none.
    pub(crate) BLOCKS: Block = b'b', Nodes, Block::CODEC;
    /// Clients, by their names.
    pub(crate) CLIENTS: Client = b'c', Agents, codec::CLIENT;
    /// The audit trails of clients, by the clients' names.
    pub(crate) TRAILS: message::Trail = b't', Nodes, codec::lenient();
    /// The plans of clients and API keys, by their owner, the byte 0xff and a 4-byte number.
    pub(crate) PLANS: message::Plan = b'p', Nodes, codec::lenient();
}

/// The part of a table's declaration that applies to undecoded records.
pub(crate) struct Kind {
    pub(crate) prefix: u8,
    pub(crate) readers: Readers,
}

/// The processes that may look up a table's records.
#[derive(PartialEq, Eq)]
pub(crate) enum Readers {
    Nodes,
    /// Nodes and their agents.
    Agents,
}

impl Kind {
    /// The kind of a record; `None` if a later version added it.
    pub(crate) fn of(key: &[u8]) -> Option<&'static Self> {
        KINDS.iter().find(|kind| key.first() == Some(&kind.prefix))
    }
}

/// The table in which an imported key is found by its hash.
pub(crate) fn lookups_of(origin: SecretOrigin) -> Table<Vec<u8>> {
    if origin == SecretOrigin::ImportedSha256 { SHA256_KEYS } else { IMPORTED_KEYS }
}

/// Whether a record only tells when API keys were used, which no request and no cache depends on.
pub(crate) fn is_of_key_uses(key: &[u8]) -> bool {
    key.first().is_some_and(|prefix| [KEY_USES.prefix, KEY_USES_START.prefix].contains(prefix))
}

#[cfg(test)]
#[path = "tables_tests.rs"]
mod tests;
