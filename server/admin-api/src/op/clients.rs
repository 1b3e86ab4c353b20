//! The operations on clients, credits and usage history.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::endpoint::{AFTER, DRY_RUN, ErrorDoc, Kind, PAGE_SIZE, Param, operations};
use crate::view;

const NO_CLIENT: ErrorDoc = (404, "`no_client`: no client of this name has a record.");
const NAME: Param = Param::new(Kind::Name).about("The client's name.");
const INCOMPLETE: ErrorDoc =
    (409, "`incomplete_export`: some totals of the period are no longer kept.");
const FORMAT: Param = Param::new(Kind::OneOf(&["", "json", "csv", "spreadsheet"])).about(
    "`csv` returns up to 50,000 sorted rows without pages, and warnings in the header \
     `Tollgate-Warning`. `spreadsheet` also puts `'` before names that would become numbers or \
     dates. Default: `json`.",
);

/// The handler applies the default, because CSV refuses any page size.
const EXPORT_SIZE: Param = Param::count(0, crate::query::ROWS_MAX)
    .about("Rows per page, which ends with a counter's last row. Default: 100.");

operations! { ClientOperations:
    /// Lists the clients that have a record.
    [GET "/v1/clients", Viewer, Billing, Records, CatchUp, Paged("clients")]
    ListClients {
        /// Filters by text in the name or in a label's `NAME=VALUE`.
        contains: Option<String>,
        /// Filters by tier.
        tier: Option<String>,
        /// Filters by status.
        status: Option<String> = Param::new(Kind::OneOf(&["", "active", "suspended"])),
        after: Option<String> = AFTER,
        limit: usize = PAGE_SIZE,
    } -> view::Clients;

    /// Creates a client's record.
    [POST "/v1/clients", Operator, Billing, Records]
    CreateClient(CreateClientRequest) { dry_run: bool = DRY_RUN } -> view::ClientChanged;

    /// Returns one client with its plans and its audit trail.
    [GET "/v1/clients/NAME", Viewer, Billing, Records, CatchUp, Fails(NO_CLIENT)]
    ShowClient { name: String = NAME } -> view::ClientRow;

    /// Changes, suspends or resumes a client.
    [PATCH "/v1/clients/NAME", Operator, Billing, Records, CatchUp, OptionalBody, Fails(NO_CLIENT)]
    ChangeClient(UpdateClientRequest) { name: String = NAME, dry_run: bool = DRY_RUN }
        -> view::ClientChanged;

    /// Creates a client's record, or changes the given fields of an existing one.
    [PUT "/v1/clients/NAME", Operator, Billing, Records, CatchUp, OptionalBody]
    UpsertClient(UpdateClientRequest) { name: String = NAME, dry_run: bool = DRY_RUN }
        -> view::ClientChanged;

    /// Deletes a client, and revokes its API keys. Its other credentials are denied until it is
    /// created again. Its credits and history stay.
    [DELETE "/v1/clients/NAME", Operator, Billing, Records, CatchUp, Fails(NO_CLIENT)]
    DeleteClient { name: String = NAME, dry_run: bool = DRY_RUN } -> view::ClientChanged;

    /// Adds or removes credits, once for each `id`.
    [POST "/v1/credits", Operator, Billing, Records]
    ChangeCredits(CreditsRequest) { dry_run: bool = DRY_RUN } -> view::CreditsChanged;

    /// Returns the totals of metered counters.
    [GET "/v1/usage/history", Viewer, Billing, Records, CatchUp, Paged("totals"), Fails(INCOMPLETE)]
    UsageHistory {
        /// A year, month or day, such as `2026-11`. Selects the windows that start in it, and
        /// their corrections. `all` selects each counter's whole history, and `kept` what is left of
        /// it. Default: `all`.
        period: Option<String>,
        /// One row per window, per day, or per tier and quota of a window. Default: `window`.
        by: Option<String> = Param::new(Kind::OneOf(&["", "window", "day", "tier"])),
        /// Filters by client.
        client: Option<String>,
        /// Filters by the limit's name.
        name: Option<String>,
        format: Option<String> = FORMAT,
        after: Option<String> = AFTER,
        limit: usize = EXPORT_SIZE,
    } -> view::UsageHistory;

    /// Returns the balances of credits.
    [GET "/v1/usage/balances", Viewer, Billing, Records, CatchUp, Paged("balances")]
    Balances {
        /// Filters by client.
        client: Option<String>,
        /// Filters by the limit's name.
        name: Option<String>,
        format: Option<String> = FORMAT,
        after: Option<String> = AFTER,
        limit: usize = EXPORT_SIZE,
    } -> view::CreditBalances;

    /// Returns the plans that clients and API keys have had, with their times.
    [GET "/v1/usage/plans", Viewer, Billing, Records, CatchUp, Paged("plans")]
    Plans {
        /// Filters by client.
        client: Option<String>,
        format: Option<String> = FORMAT,
        after: Option<String> = AFTER,
        limit: usize = Param::count(0, crate::query::ROWS_MAX)
            .about("Clients and API keys per page, each with all its plans. Default: 100."),
    } -> view::Plans;

    /// Deletes durable counters with their credits and history.
    [POST "/v1/usage/delete", Admin, Records]
    DeleteUsage(PurgeRequest) { dry_run: bool = DRY_RUN } -> view::UsageDeleted;

    /// Sets the counters' clock to the machines', and redates future hits.
    [POST "/v1/usage/set-clock", Admin, Records, NoBody("the time comes from the machines' clocks")]
    SetClock { dry_run: bool = DRY_RUN } -> view::ClockSet;
}

/// The body of `POST /v1/clients`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ClientRequest"))]
#[serde(default, deny_unknown_fields)]
pub struct CreateClientRequest {
    /// The `client` of its API keys and JWTs, of at most 128 bytes. Required.
    pub name: String,
    /// Replaces the tier of its keys and JWTs.
    pub tier: String,
    /// The client's own quotas for limits by `client`, written like those of an API key.
    #[cfg_attr(feature = "schema", schemars(extend("x-quotas" = true)))]
    pub limits: BTreeMap<String, String>,
    /// The day on which its months start, from 1 to 31. Default: 0, which means the first.
    pub billing_day: u64,
    /// Notes for operators, which the usage export and webhooks repeat.
    pub labels: BTreeMap<String, String>,
    /// The providers whose credentials may name the client. Default: the API key providers, or else
    /// the only provider.
    pub providers: Option<Vec<String>>,
}

/// The body of `PUT` and `PATCH /v1/clients/NAME`. Absent fields are not changed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ClientChange"))]
#[serde(default, deny_unknown_fields)]
pub struct UpdateClientRequest {
    /// The new tier. An empty string or null removes the tier.
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Option::is_none")]
    pub tier: Option<String>,
    /// Sets these quotas and keeps the others. Null removes one.
    #[cfg_attr(feature = "schema", schemars(extend("x-quotas" = true)))]
    pub limits: BTreeMap<String, Option<String>>,
    /// The new billing day. 0 or null removes it.
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Option::is_none")]
    pub billing_day: Option<u64>,
    /// Sets these labels and keeps the others. An empty string or null removes one.
    pub labels: BTreeMap<String, Option<String>>,
    /// Replaces all providers.
    pub providers: Option<Vec<String>>,
    /// `active` or `suspended`.
    pub status: Option<ClientStatus>,
}

/// The status of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ClientStatus {
    /// The client's requests are decided as usual.
    Active,
    /// All of the client's requests are denied.
    Suspended,
}

/// The body of `POST /v1/credits`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct CreditsRequest {
    /// The name of a limit with `window: never`. Required.
    pub limit: String,
    /// Short for `values: {"client": …}`.
    pub client: String,
    /// A value for each key in the limit's `by`.
    pub values: BTreeMap<String, String>,
    /// The credits to add; negative to remove some. Required.
    pub amount: i64,
    /// Names this change, such as a payment's ID. A counter applies it once, and remembers it for at
    /// least 90 days. Required.
    pub id: String,
    /// When the unspent credits expire: a duration such as `90d`, a date, which starts in UTC, or an
    /// RFC 3339 time. A removal with such a time takes those credits first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
}

/// The body of `POST /v1/usage/delete`. At least one field is required.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "UsageDeletion"))]
#[serde(default, deny_unknown_fields)]
pub struct PurgeRequest {
    /// Only counters of the limit with this name.
    pub limit: String,
    /// Only counters of this client.
    pub client: String,
}

/// In a merge patch (RFC 7396), null removes a value.
fn null_as_empty<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<Option<T>, D::Error> {
    Ok(Some(Option::deserialize(from)?.unwrap_or_default()))
}
