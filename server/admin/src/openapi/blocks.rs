//! The operations on blocks.

use serde_json::json;
use tollgate_admin_api::view;

use super::admin::{OperationBuilder, rows, text, with_write_errors};
use super::operation::Operation;
use crate::blocks::request::{BlockRequest, DeleteBlocksRequest, ImportBlocksRequest};
use crate::endpoints::AdminOp;

const NO_BLOCK: &str = "`no_block`: no block has this ID, target or reason.";

pub(super) fn operation(builder: OperationBuilder<'_>) -> Operation {
    with_write_errors(match builder.verb.op {
        AdminOp::ListBlocks => builder
            .returning::<view::Blocks>("listBlocks", "Lists the blocks that have not ended.")
            .query("ip", "Returns only networks that overlap this address or network.", &text())
            .query("contains", "Filters by text in the target or the reason.", &text())
            .query(
                "after",
                "The `next` value of the previous page.",
                &json!({ "type": "string", "pattern": "^([0-9a-fA-F]{32})?$" }),
            )
            .query("limit", "Rows per page. Default: 100.", &rows()),
        AdminOp::CreateBlock => {
            let about = "Denies all requests of a network, a user or a client on every route.";
            builder.with_body::<BlockRequest, view::BlockCreated>("createBlock", about).dry_run()
        }
        AdminOp::ImportBlocks => {
            let about = "Blocks many targets, and reports the invalid ones.";
            builder
                .with_body::<ImportBlocksRequest, view::BlocksImported>("importBlocks", about)
                .dry_run()
        }
        AdminOp::DeleteBlocks => {
            let about = "Deletes the block of a target, or all blocks with a reason.";
            let operation = builder
                .with_body::<DeleteBlocksRequest, view::BlocksDeleted>("deleteBlocks", about);
            operation.error(404, NO_BLOCK).dry_run()
        }
        _ => builder
            .returning::<view::BlocksDeleted>("deleteBlock", "Deletes a block.")
            .path_param("The block's ID.", &text())
            .error(404, NO_BLOCK)
            .dry_run(),
    })
}
