//! The admin API.

use schemars::JsonSchema;
use serde_json::{Map, Value, json};
use tollgate_admin_api::view;

use super::operation::{Operation, STALE_TOKENS, Security, json_response};
use super::schemas::Schemas;
use super::{activity, blocks, clients, edge, explain, revocations};
use crate::cluster::ClusterRequest;
use crate::endpoints::{AdminOp, ENDPOINTS, Endpoint};
use crate::keys::request::{
    CreateKeyRequest, ImportKeysRequest, RotateKeyRequest, UpdateKeyRequest,
};
use crate::reservations::ReleaseRequest;
use crate::tokens::CreateTokenRequest;

/// A 503 of every operation on what the members of a cluster share.
const REMOVED: &str = "`removed`: this node was removed from its cluster.";

pub(super) fn operations(schemas: &mut Schemas) -> Vec<Operation> {
    ENDPOINTS.iter().map(|verb| OperationBuilder { verb, schemas }.build()).collect()
}

pub(super) struct OperationBuilder<'a> {
    pub(super) verb: &'static Endpoint,
    schemas: &'a mut Schemas,
}

impl OperationBuilder<'_> {
    fn build(self) -> Operation {
        match self.verb.op {
            AdminOp::ListLimits => self
                .returning::<view::Limits>("listLimits", "Lists the active limits.")
                .query("domain", "Filters by domain.", &text())
                .query("path", "Filters by the limit's exact path.", &text()),
            AdminOp::FindCounters => find_counters(self),
            AdminOp::TopCounters | AdminOp::ShowCounter | AdminOp::ResetCounter => counters(self),
            AdminOp::ListReservations | AdminOp::Release => reservations(self),
            AdminOp::Explain => {
                let about = "Explains the decision for a rate-limit request, without using quota.";
                let mut operation =
                    self.returning::<view::Explained>("explain", about).with_body_errors();
                operation.body = Some(explain::request());
                operation
            }
            AdminOp::ExplainRequest => {
                let about = "Explains the authorization of an HTTP request, without using quota.";
                self.with_body::<view::ExplainInput, view::ExplainedRequest>(
                    "explainRequest",
                    about,
                )
            }
            AdminOp::Status => {
                self.returning::<view::Status>("status", "Returns the node's status.")
            }
            AdminOp::Dependencies => self.returning::<view::Dependencies>(
                "dependencies",
                "Counts the API keys, clients and durable counters by what they need from the configuration.",
            ),
            AdminOp::Cluster => self
                .returning::<view::ClusterView>(
                    "cluster",
                    "Returns this node's view of the cluster.",
                )
                .query("hashes", "Adds each Raft group's state hash. Default: false.", &boolean())
                .error(404, "`no_cluster`: the node is not in a cluster."),
            AdminOp::ChangeCluster => {
                let about = "Adds or removes a member, transfers leadership, or writes a snapshot.";
                self.with_body::<ClusterRequest, view::ClusterChanged>("changeCluster", about)
                    .error(404, "`no_cluster`: the node is not in a cluster.")
                    .error(409, "`conflict`: the change is invalid or unsafe in the current state.")
                    .dry_run()
            }
            AdminOp::Whoami => {
                self.returning::<view::Whoami>("whoami", "Returns the caller's identity and role.")
            }
            AdminOp::ListTokens | AdminOp::CreateToken | AdminOp::RevokeToken => tokens(self),
            AdminOp::ListRevocations | AdminOp::Revoke | AdminOp::Unrevoke => {
                revocations::operation(self)
            }
            AdminOp::ListBlocks
            | AdminOp::CreateBlock
            | AdminOp::ImportBlocks
            | AdminOp::DeleteBlock
            | AdminOp::DeleteBlocks => blocks::operation(self),
            AdminOp::Backup => backup(self),
            AdminOp::Usage => usage(self),
            _ if clients::PATHS.iter().any(|it| self.verb.path.starts_with(it)) => {
                clients::operation(self)
            }
            AdminOp::ListRollouts | AdminOp::ChangeRollout => edge::rollouts(self),
            AdminOp::RetryAcme => edge::retry_acme(self),
            AdminOp::Activity | AdminOp::CreateDashboardLink => activity::operation(self),
            _ => keys(self),
        }
    }

    /// With a body of this shape.
    pub(super) fn with_body<Body: JsonSchema, Reply: JsonSchema>(
        self,
        id: &'static str,
        about: &str,
    ) -> Operation {
        let body = self.schemas.request::<Body>();
        let mut operation = self.returning::<Reply>(id, about).with_body_errors();
        operation.body = Some(body);
        operation
    }

    pub(super) fn returning<Reply: JsonSchema>(self, id: &'static str, about: &str) -> Operation {
        let Self { verb, schemas } = self;
        let response = json_response("Success.", &schemas.response::<Reply>());
        let billing = if verb.admits_billing() { ", or `billing`" } else { "" };
        let mut operation = Operation {
            path: path(verb),
            method: verb.method,
            id,
            tags: &["admin"],
            summary: format!("{about} Minimum role: `{}`{billing}.", verb.role),
            security: Security::Token,
            parameters: Vec::new(),
            body: None,
            responses: Map::from_iter([("200".to_owned(), response)]),
        };
        if verb.op.reports_records() || verb.path.starts_with("/v1/counters") {
            operation = operation.error(503, "`no_leader`: the result could be incomplete.");
        }
        operation
            .error(400, "`bad_request`: a parameter or the body is invalid.")
            .error(401, "`unauthenticated`: credentials are missing, invalid or expired.")
            .error(403, "`permission_denied`: the caller is not allowed to do this.")
            .error(431, "`bad_request`: too many header fields.")
            .error(500, "`internal`: an internal error.")
            .error(503, STALE_TOKENS)
    }
}

fn backup(builder: OperationBuilder<'_>) -> Operation {
    let mut operation = builder
        .returning::<view::Status>("backup", "Streams a backup of all counters and records.")
        .error(409, "`conflict`: the node is already sending a backup.")
        .error(503, "`no_leader`: a Raft group has no quorum.");
    operation.responses["200"] = json!({
        "description": "The file. It may still end early, so run `tollgate backup --verify`.",
        "content": { "application/octet-stream": {} },
    });
    operation
}

/// Counters, but for [`find_counters`].
fn counters(builder: OperationBuilder<'_>) -> Operation {
    let no_counter = "`no_counter`: the counter does not exist. It may have expired or been reset.";
    match builder.verb.op {
        AdminOp::TopCounters => builder
            .returning::<view::Counters>("topCounters", "Lists the busiest or fullest counters.")
            .query("by", "The sort order. Default: `hits`.", &json!({ "enum": ["hits", "fill"] }))
            .query("n", "Maximum rows. Default: 20.", &rows()),
        AdminOp::ShowCounter => builder
            .returning::<view::CounterRow>("showCounter", "Returns one counter.")
            .path_param("The counter's key.", &key())
            .error(404, no_counter),
        _ => builder
            .returning::<view::Reset>("resetCounter", "Resets a counter.")
            .path_param("The counter's key.", &key())
            .query("release", "Also releases the counter's reservations.", &boolean())
            .error(404, no_counter)
            .dry_run(),
    }
}

/// API keys.
fn keys(builder: OperationBuilder<'_>) -> Operation {
    let no_key = "`no_key`: no API key has this ID.";
    let id = "The key's ID.";
    let operation = match builder.verb.op {
        AdminOp::ListKeys => builder
            .returning::<view::Keys>("listKeys", "Lists API keys, without their secrets.")
            .query("client", "Filters by client.", &text())
            .query("contains", "Filters by text in the client or name.", &text())
            .query(
                "status",
                "Filters by status.",
                &json!({ "enum": ["", "active", "suspended", "revoked"] }),
            )
            .query("after", "The `next` value of the previous page.", &text())
            .query("limit", "Rows per page. Default: 100.", &rows()),
        AdminOp::CreateKey => {
            let about = "Creates an API key and returns its secret once.";
            builder.with_body::<CreateKeyRequest, view::KeyIssued>("createKey", about).dry_run()
        }
        AdminOp::ImportKeys => {
            let about = "Imports API keys that another system issued.";
            builder
                .with_body::<ImportKeysRequest, view::KeysImported>("importKeys", about)
                .dry_run()
        }
        AdminOp::ShowKey => builder
            .returning::<view::KeyRow>("showKey", "Returns one API key, without its secrets.")
            .path_param(id, &text())
            .error(404, no_key),
        AdminOp::ChangeKey => {
            let about = "Changes the metadata or status of an API key.";
            let operation =
                builder.with_body::<UpdateKeyRequest, view::KeyChanged>("changeKey", about);
            operation.path_param(id, &text()).error(404, no_key).dry_run()
        }
        AdminOp::RotateKey => {
            let about = "Creates a new secret for an API key and returns it once.";
            let operation =
                builder.with_body::<RotateKeyRequest, view::KeyIssued>("rotateKey", about);
            operation.path_param(id, &text()).error(404, no_key).dry_run()
        }
        _ => builder
            .returning::<view::KeyChanged>("forgetKey", "Deletes an API key.")
            .path_param(id, &text())
            .error(404, no_key)
            .dry_run(),
    };
    with_write_errors(operation)
}

fn reservations(builder: OperationBuilder<'_>) -> Operation {
    if builder.verb.op == AdminOp::Release {
        let about = "Releases reservations.";
        return builder
            .with_body::<ReleaseRequest, view::ReservationsReleased>("releaseReservations", about)
            .error(
                404,
                "`unknown_reservation`: an ID in `ids` is not an open reservation. Nothing was \
                 released.",
            )
            .dry_run();
    }
    let seconds = json!({ "type": "integer", "minimum": 1, "maximum": 3_600 });
    let after = json!({ "type": "string", "pattern": "^([0-9a-f]{32})?$" });
    builder
        .returning::<view::Reservations>("listReservations", "Lists open reservations.")
        .query("contains", "Filters by text in the label of a reserved counter.", &text())
        .query("key", "Filters by the key of a reserved counter.", &optional_key())
        .query(
            "address",
            "Filters by the IP address of the anonymous caller that reserved through this node.",
            &text(),
        )
        .query(
            "lasts_seconds",
            "Returns only reservations that expire in this many seconds or more.",
            &seconds,
        )
        .query("after", "The `next` value of the previous page.", &after)
        .scanned_page_size()
}

fn tokens(builder: OperationBuilder<'_>) -> Operation {
    match builder.verb.op {
        AdminOp::ListTokens => {
            builder.returning::<view::Tokens>("listTokens", "Lists admin tokens.")
        }
        AdminOp::CreateToken => {
            let about = "Creates an admin token and returns its secret once.";
            builder
                .with_body::<CreateTokenRequest, view::TokenCreated>("createToken", about)
                .error(503, REMOVED)
                .dry_run()
        }
        _ => builder
            .returning::<view::Revoked>("revokeToken", "Revokes an admin token.")
            .path_param("The token's public ID.", &json!({ "type": "string", "minLength": 1 }))
            .error(404, "`no_token`: no admin token has this ID.")
            .error(
                503,
                "`not_shared`: the token is revoked on this node, but other members may still \
                 accept it.",
            )
            .error(503, REMOVED)
            .dry_run(),
    }
}

fn usage(builder: OperationBuilder<'_>) -> Operation {
    let operation = builder
        .returning::<view::Usage>(
            "usage",
            "Returns the used and remaining quota of a client or user.",
        )
        .query("client", "The client. Default: all clients and users.", &text())
        .query("user", "The user. Cannot be combined with `client`.", &text())
        .query("tier", "Applies this tier's quotas. Default: the newest API key's tier.", &text())
        .query("after", "The `next` value of the previous page of 20,000 rows.", &optional_key());
    with_write_errors(operation)
}

/// Adds the errors of a write to the cluster's records.
pub(super) fn with_write_errors(operation: Operation) -> Operation {
    let no_leader = "`no_leader` or `no_room`: the cluster cannot store the change now.";
    let conflict = "`conflict`: the current state or a concurrent write prevents the change.";
    operation.error(409, conflict).error(503, no_leader).error(503, REMOVED)
}

fn find_counters(builder: OperationBuilder<'_>) -> Operation {
    builder
        .returning::<view::Counters>("findCounters", "Searches active counters.")
        .query("domain", "Filters by domain.", &text())
        .query("contains", "Filters by text in the counter's label.", &text())
        .query(
            "over",
            "Returns only counters that are exhausted or had a denial in the last 10 seconds.",
            &boolean(),
        )
        .query("after", "The `next` value of the previous page.", &optional_key())
        .scanned_page_size()
}

impl Operation {
    fn parameter(mut self, location: &str, name: &str, about: &str, schema: &Value) -> Self {
        self.parameters.push(json!({
            "name": name,
            "in": location,
            "description": about,
            "required": location == "path",
            "schema": schema,
        }));
        self
    }

    /// Adds a query parameter.
    pub(super) fn query(self, name: &str, about: &str, schema: &Value) -> Self {
        let mut operation = self.parameter("query", name, about, schema);
        if let Some(parameter) = operation.parameters.last_mut() {
            parameter["allowEmptyValue"] = true.into();
        }
        operation
    }

    /// Describes the path parameter.
    pub(super) fn path_param(self, about: &str, schema: &Value) -> Self {
        let open = self.path.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
        let name = open.map_or("", |(name, _)| name).to_owned();
        self.parameter("path", &name, about, schema)
    }

    /// Adds the dry run parameter.
    pub(super) fn dry_run(self) -> Self {
        let about = "Returns the result without making the change. Default: false.";
        self.query("dry_run", about, &boolean())
    }

    /// Adds the 503 of operations that read a body.
    fn with_body_errors(self) -> Self {
        let words = "`no_room`: the node is at capacity. `not_loaded`: no valid configuration yet.";
        self.error(503, words)
    }
}

/// `/v1/counters/{key}` for `/v1/counters/KEY`.
fn path(verb: &Endpoint) -> String {
    let Some((before, behind)) = verb.split_at_param() else { return verb.path.to_owned() };
    let open = &verb.path[before.len()..verb.path.len() - behind.len()];
    format!("{before}{{{}}}{behind}", open.to_ascii_lowercase())
}

pub(super) fn text() -> Value {
    json!({ "type": "string" })
}

fn boolean() -> Value {
    json!({ "type": "boolean" })
}

fn key() -> Value {
    json!({ "type": "string", "pattern": "^[0-9a-fA-F]{32}$" })
}

/// A key, or nothing: an empty parameter counts as absent.
fn optional_key() -> Value {
    json!({ "type": "string", "pattern": "^([0-9a-fA-F]{32})?$" })
}

pub(super) fn rows() -> Value {
    json!({ "type": "integer", "minimum": 1, "maximum": 1_000 })
}
