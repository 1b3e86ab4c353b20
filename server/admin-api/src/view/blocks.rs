//! Blocks of networks, users and clients.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A block. It has one of `ip`, `user` and `client`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BlockRow {
    /// 32 hexadecimal digits, derived from the blocked network, user or client.
    pub id: String,
    /// The blocked network, in CIDR notation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<String>,
    /// The blocked user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The issuer whose `user` is blocked. Absent if the user of every provider is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The blocked client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// The operator's note. Clients never see it.
    pub reason: String,
    /// When the block was created, in RFC 3339.
    pub created_at: String,
    /// When the block ends, in RFC 3339. Null if it lasts until it is deleted.
    pub ends_at: Option<String>,
}

/// The blocked callers, such as `user ann`.
impl fmt::Display for BlockRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            ("network", &self.ip),
            ("user", &self.user),
            (" of", &self.issuer),
            ("client", &self.client),
        ];
        let mut present = parts.iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?)));
        present.try_for_each(|(kind, name)| write!(f, "{kind} {name}"))
    }
}

/// The response of `GET /v1/blocks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Blocks {
    /// The blocks that have not ended, sorted by ID.
    pub blocks: Vec<BlockRow>,
    /// Whether more blocks match than were returned.
    pub is_cut: bool,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The response of `POST /v1/blocks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BlockCreated {
    /// The block.
    pub block: BlockRow,
    /// Whether the call changed nothing, because of `dry_run`.
    pub dry_run: bool,
    /// Warnings, such as of an earlier block that this one replaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response of `POST /v1/blocks/import`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BlocksImported {
    /// The number of targets that are blocked now.
    pub imported: usize,
    /// The targets that are not.
    pub refused: Vec<RefusedBlock>,
    /// Side effects, such as blocks with another reason that were replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Whether the call changed nothing, because of `dry_run`.
    pub dry_run: bool,
}

/// A target that an import did not block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RefusedBlock {
    /// The target's position in `targets`, from 0.
    pub index: usize,
    /// The cause.
    pub message: String,
}

/// The response of `DELETE /v1/blocks/ID` and `POST /v1/blocks/delete`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BlocksDeleted {
    /// The number of deleted blocks.
    pub deleted: usize,
    /// The first 100 of them.
    pub blocks: Vec<BlockRow>,
    /// Whether the call changed nothing, because of `dry_run`.
    pub dry_run: bool,
    /// Warnings, such as of a larger network that stays blocked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
