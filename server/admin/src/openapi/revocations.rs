//! The operations on JWT revocations.

use serde_json::json;
use tollgate_admin_api::view;

use super::admin::{OperationBuilder, rows, text, with_write_errors};
use super::operation::Operation;
use crate::endpoints::AdminOp;
use crate::revocations::RevokeRequest;

pub(super) fn operation(builder: OperationBuilder<'_>) -> Operation {
    let operation = match builder.verb.op {
        AdminOp::ListRevocations => builder
            .returning::<view::Revocations>("listRevocations", "Lists JWT revocations.")
            .query("issuer", "Filters by issuer.", &text())
            .query("token", "Filters by `jti`.", &text())
            .query("user", "Filters by `sub`.", &text())
            .query(
                "after",
                "The `next` value of the previous page.",
                &json!({ "type": "string", "pattern": "^([0-9a-fA-F]{64})?$" }),
            )
            .query("limit", "Rows per page. Default: 100.", &rows()),
        AdminOp::Revoke => {
            let about = "Revokes one JWT, or all JWTs of a user.";
            builder.with_body::<RevokeRequest, view::RevocationChanged>("revoke", about).dry_run()
        }
        _ => builder
            .returning::<view::RevocationChanged>("unrevoke", "Deletes a JWT revocation.")
            .path_param("The revocation's ID.", &text())
            .error(404, "`no_revocation`: no revocation has this ID.")
            .dry_run(),
    };
    with_write_errors(operation)
}
