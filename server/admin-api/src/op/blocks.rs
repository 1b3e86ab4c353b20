//! The operations on blocks.

use serde::{Deserialize, Serialize};

use crate::endpoint::{AFTER, DRY_RUN, ErrorDoc, OPTIONAL_KEY, PAGE_SIZE, operations};
use crate::view;

const NO_BLOCK: ErrorDoc = (404, "`no_block`: no block has this ID, target or reason.");

operations! { BlockOperations:
    /// Lists the blocks that have not ended.
    [GET "/v1/blocks", Viewer, Records, CatchUp, Paged("blocks")]
    ListBlocks {
        /// Returns only networks that overlap this address or network.
        ip: Option<String>,
        /// Filters by text in the target or the reason.
        contains: Option<String>,
        after: Option<String> = AFTER.of(OPTIONAL_KEY),
        limit: usize = PAGE_SIZE,
    } -> view::Blocks;

    /// Denies all requests of a network, a user or a client on every route.
    [POST "/v1/blocks", Operator, Records]
    CreateBlock(BlockRequest) { dry_run: bool = DRY_RUN } -> view::BlockCreated;

    /// Blocks many targets, and reports the invalid ones.
    [POST "/v1/blocks/import", Operator, Records]
    ImportBlocks(ImportBlocksRequest) { dry_run: bool = DRY_RUN } -> view::BlocksImported;

    /// Deletes the block of a target, or all blocks with a reason.
    [POST "/v1/blocks/delete", Operator, Records, Fails(NO_BLOCK)]
    DeleteBlocks(DeleteBlocksRequest) { dry_run: bool = DRY_RUN } -> view::BlocksDeleted;

    /// Deletes a block.
    [DELETE "/v1/blocks/ID", Operator, Records, Fails(NO_BLOCK)]
    DeleteBlock {
        /// The block's ID.
        id: String,
        dry_run: bool = DRY_RUN,
    } -> view::BlocksDeleted;
}

/// The body of `POST /v1/blocks`. Set one of `ip`, `user` and `client`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct BlockRequest {
    /// An address, or a network in CIDR notation. It must not overlap a trusted proxy.
    pub ip: String,
    /// A user.
    pub user: String,
    /// Blocks `user` only in JWTs with this `iss`, and in limit checks, which name no issuer. A
    /// provider must accept that issuer. Default: the user of every provider.
    pub issuer: String,
    /// A client.
    pub client: String,
    /// A note for operators, of at most 256 bytes. Required.
    pub reason: String,
    /// Time until the block ends. Default: 0, which means never.
    pub expires_seconds: u64,
}

/// The body of `POST /v1/blocks/import`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ImportBlocksRequest {
    /// At most 1000 targets: addresses, networks, `user:NAME` and `client:NAME`.
    pub targets: Vec<String>,
    /// A note for operators, of at most 256 bytes. Required.
    pub reason: String,
    /// Time until the blocks end. Default: 0, which means never.
    pub expires_seconds: u64,
}

/// The body of `POST /v1/blocks/delete`. Set one of `ip`, `user`, `client` and `reason`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct DeleteBlocksRequest {
    /// The block of exactly this address or network.
    pub ip: String,
    /// The block of this user.
    pub user: String,
    /// The issuer that the block of `user` names, if any.
    pub issuer: String,
    /// The block of this client.
    pub client: String,
    /// All blocks with exactly this reason.
    pub reason: String,
}
