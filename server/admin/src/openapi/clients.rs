//! The operations on clients, credits and usage history.

use serde_json::json;
use tollgate_admin_api::view;

use super::admin::{OperationBuilder, rows, text, with_write_errors};
use super::operation::Operation;
use crate::clients::request::{
    CreateClientRequest, CreditsRequest, PurgeRequest, UpdateClientRequest,
};
use crate::endpoints::AdminOp;

/// The prefixes of these operations' paths.
pub(super) const PATHS: [&str; 3] = ["/v1/clients", "/v1/credits", "/v1/usage/"];

pub(super) fn operation(builder: OperationBuilder<'_>) -> Operation {
    let of_one = |operation: Operation| {
        let operation = operation.path_param("The client's name.", &text());
        operation.error(404, "`no_client`: no client of this name has a record.")
    };
    with_write_errors(match builder.verb.op {
        AdminOp::ListClients => builder
            .returning::<view::Clients>("listClients", "Lists the clients that have a record.")
            .query("contains", "Filters by text in the name or in a label's `NAME=VALUE`.", &text())
            .query("tier", "Filters by tier.", &text())
            .query("status", "Filters by status.", &json!({ "enum": ["", "active", "suspended"] }))
            .query("after", "The `next` value of the previous page.", &text())
            .query("limit", "Rows per page. Default: 100.", &rows()),
        AdminOp::CreateClient => builder
            .with_body::<CreateClientRequest, view::ClientChanged>(
                "createClient",
                "Creates a client's record.",
            )
            .dry_run(),
        AdminOp::ShowClient => of_one(builder.returning::<view::ClientRow>(
            "showClient",
            "Returns one client with its audit trail.",
        )),
        AdminOp::ChangeClient => {
            let about = "Changes, suspends or resumes a client.";
            of_one(
                builder
                    .with_body::<UpdateClientRequest, view::ClientChanged>("changeClient", about),
            )
            .dry_run()
        }
        AdminOp::UpsertClient => {
            let about =
                "Creates a client's record, or changes the given fields of an existing one.";
            builder
                .with_body::<UpdateClientRequest, view::ClientChanged>("upsertClient", about)
                .path_param("The client's name.", &text())
                .dry_run()
        }
        AdminOp::DeleteClient => {
            let about = "Deletes a client's record. Its API keys, credits and history stay.";
            of_one(builder.returning::<view::ClientChanged>("deleteClient", about)).dry_run()
        }
        AdminOp::ChangeCredits => {
            let about = "Adds or removes credits, once for each `id`.";
            builder
                .with_body::<CreditsRequest, view::CreditsChanged>("changeCredits", about)
                .dry_run()
        }
        AdminOp::DeleteUsage => {
            let about = "Deletes durable counters with their credits and history.";
            builder.with_body::<PurgeRequest, view::UsageDeleted>("deleteUsage", about).dry_run()
        }
        AdminOp::SetClock => {
            let about = "Sets the counters' clock to the machines', and redates future hits.";
            builder.returning::<view::ClockSet>("setClock", about).dry_run()
        }
        AdminOp::Balances => export(
            builder
                .returning::<view::CreditBalances>("balances", "Returns the balances of credits."),
        ),
        _ => history(builder),
    })
}

fn history(builder: OperationBuilder<'_>) -> Operation {
    let period = "A year, month or day, such as `2026-11`. Selects the windows that start in it. Default: `all`.";
    let operation = builder
        .returning::<view::UsageHistory>("usageHistory", "Returns the totals of metered counters.")
        .query("period", period, &text())
        .query(
            "by",
            "One row per window, per day, or per tier and quota of a window. Default: `window`.",
            &json!({ "enum": ["", "window", "day", "tier"] }),
        );
    export(operation)
}

fn export(operation: Operation) -> Operation {
    let format = "`csv` returns up to 50,000 sorted rows without pages, and warnings in the header `Tollgate-Warning`. Default: `json`.";
    let mut operation = operation
        .query("client", "Filters by client.", &text())
        .query("name", "Filters by the limit's name.", &text())
        .query("format", format, &json!({ "enum": ["", "json", "csv"] }))
        .query("after", "The `next` value of the previous page.", &text())
        .query(
            "limit",
            "Rows per page, which ends with a counter's last row. Default: 100.",
            &rows(),
        );
    operation.responses["200"]["content"]["text/csv"] = json!({ "schema": text() });
    operation
}
