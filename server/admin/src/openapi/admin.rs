//! The admin API.

use schemars::JsonSchema;
use serde_json::{Map, Value, json};
use tollgate_api::view;

use super::operation::{Operation, STALE_TOKENS, Security, json_response};
use super::schemas::Schemas;
use super::{activity, explain};
use crate::cluster::ClusterRequest;
use crate::endpoints::{AdminOp, ENDPOINTS, Endpoint};
use crate::keys::request::{
    CreateKeyRequest, ImportKeysRequest, RotateKeyRequest, UpdateKeyRequest,
};
use crate::reservations::ReleaseRequest;
use crate::revocations::RevokeRequest;
use crate::rollouts::RolloutRequest;
use crate::tokens::CreateTokenRequest;

/// A 503 of every operation on what the members of a cluster share.
const REMOVED: &str = "`removed`: this node is no member any more.";

/// A 404 of operations on rollouts.
const NO_ROLLOUT: &str = "`no_rollout`: the configuration has none of this name.";

/// Its operations.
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
                .returning::<view::Limits>("listLimits", "Shows the limits that decide.")
                .query("domain", "Only those of this domain.", &text())
                .query("path", "Only those whose path has this in it.", &text()),
            AdminOp::FindCounters => find_counters(self),
            AdminOp::TopCounters | AdminOp::ShowCounter | AdminOp::ResetCounter => counters(self),
            AdminOp::ListReservations | AdminOp::Release => reservations(self),
            AdminOp::Explain => {
                let about = "Says what a request would be told and why, spending nothing.";
                let mut operation =
                    self.returning::<view::Explained>("explain", about).with_body_errors();
                operation.body = Some(explain::request());
                operation
            }
            AdminOp::ExplainRequest => {
                let about =
                    "Says whether a request may go on that a proxy would ask about, and why.";
                self.with_body::<view::ExplainInput, view::ExplainedRequest>(
                    "explainRequest",
                    about,
                )
            }
            AdminOp::Status => {
                self.returning::<view::Status>("status", "Shows the state of the node.")
            }
            AdminOp::Cluster => self
                .returning::<view::ClusterView>(
                    "cluster",
                    "Shows the cluster as this node sees it.",
                )
                .query("hashes", "Also a hash of each group's state. Default: false.", &boolean())
                .error(404, "`no_cluster`: the node counts alone."),
            AdminOp::ChangeCluster => {
                let about =
                    "Changes who belongs to the cluster, or who leads, or writes a copy of it.";
                self.with_body::<ClusterRequest, view::ClusterChanged>("changeCluster", about)
                    .error(404, "`no_cluster`: the node counts alone.")
                    .error(409, "`conflict`: it makes no sense now, or would do harm.")
                    .dry_run()
            }
            AdminOp::Whoami => {
                self.returning::<view::Whoami>("whoami", "Says who the caller is taken for.")
            }
            AdminOp::ListTokens | AdminOp::CreateToken | AdminOp::RevokeToken => tokens(self),
            AdminOp::ListRevocations | AdminOp::Revoke | AdminOp::Unrevoke => revocations(self),
            AdminOp::Usage => usage(self),
            AdminOp::ListRollouts | AdminOp::ChangeRollout => rollouts(self),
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
        let response = json_response("It was done.", &schemas.response::<Reply>());
        let operation = Operation {
            path: path(verb),
            method: verb.method,
            id,
            tags: &["admin"],
            summary: format!("{about} For the role {} and above.", verb.role),
            security: Security::Token,
            parameters: Vec::new(),
            body: None,
            responses: Map::from_iter([("200".to_owned(), response)]),
        };
        operation
            .error(400, "`bad_request`: a parameter or the body is wrong.")
            .error(401, "`unauthenticated`: credentials are missing, wrong or have ended.")
            .error(403, "`permission_denied`: this needs a greater role.")
            .error(431, "`bad_request`: too many header fields.")
            .error(500, "`internal`.")
            .error(503, STALE_TOKENS)
    }
}

/// Counters, but for [`find_counters`].
fn counters(builder: OperationBuilder<'_>) -> Operation {
    let no_counter = "`no_counter`: it may have ended or been reset.";
    match builder.verb.op {
        AdminOp::TopCounters => builder
            .returning::<view::Counters>("topCounters", "Shows the greatest counters.")
            .query("by", "By what. Default: hits.", &json!({ "enum": ["hits", "fill"] }))
            .query("n", "How many. Default: 20.", &rows()),
        AdminOp::ShowCounter => builder
            .returning::<view::CounterRow>("showCounter", "Shows one counter.")
            .path_param("The counter's key.", &key())
            .error(404, no_counter),
        _ => builder
            .returning::<view::Reset>("resetCounter", "Forgets what a counter has counted.")
            .path_param("The counter's key.", &key())
            .query("release", "Also release what reservations hold of it.", &boolean())
            .error(404, no_counter)
            .dry_run(),
    }
}

/// API keys.
fn keys(builder: OperationBuilder<'_>) -> Operation {
    let no_key = "`no_key`: there is none of this ID.";
    let id = "The key's ID.";
    let operation = match builder.verb.op {
        AdminOp::ListKeys => builder
            .returning::<view::Keys>("listKeys", "Shows API keys, by ID, in pages.")
            .query("client", "Only those of this client.", &text())
            .query("contains", "Only those whose client or name has this in it.", &text())
            .query(
                "status",
                "Only those.",
                &json!({ "enum": ["", "active", "suspended", "revoked"] }),
            )
            .query("after", "Where the page starts: `next` of the one before.", &text())
            .query("limit", "Rows of a page. Default: 100.", &rows()),
        AdminOp::CreateKey => {
            let about = "Makes an API key, whose text is shown in this answer and never again.";
            builder.with_body::<CreateKeyRequest, view::KeyIssued>("createKey", about).dry_run()
        }
        AdminOp::ImportKeys => {
            let about = "Takes over API keys that were made elsewhere.";
            builder
                .with_body::<ImportKeysRequest, view::KeysImported>("importKeys", about)
                .dry_run()
        }
        AdminOp::ShowKey => builder
            .returning::<view::KeyRow>("showKey", "Shows one API key.")
            .path_param(id, &text())
            .error(404, no_key),
        AdminOp::ChangeKey => {
            let about = "Changes what is known of an API key, or whether it counts.";
            let operation =
                builder.with_body::<UpdateKeyRequest, view::KeyChanged>("changeKey", about);
            operation.path_param(id, &text()).error(404, no_key).dry_run()
        }
        AdminOp::RotateKey => {
            let about =
                "Gives an API key a new secret, beside which the one before counts for a while.";
            let operation =
                builder.with_body::<RotateKeyRequest, view::KeyIssued>("rotateKey", about);
            operation.path_param(id, &text()).error(404, no_key).dry_run()
        }
        _ => builder
            .returning::<view::KeyChanged>("forgetKey", "Forgets an API key altogether.")
            .path_param(id, &text())
            .error(404, no_key)
            .dry_run(),
    };
    with_write_errors(operation)
}

fn reservations(builder: OperationBuilder<'_>) -> Operation {
    if builder.verb.op == AdminOp::Release {
        let about = "Frees what reservations hold.";
        return builder
            .with_body::<ReleaseRequest, view::ReservationsReleased>("releaseReservations", about)
            .error(404, "`unknown_reservation`: one of `ids` is not open; nothing was released.")
            .dry_run();
    }
    let seconds = json!({ "type": "integer", "minimum": 1, "maximum": 3_600 });
    let after = json!({ "type": "string", "pattern": "^([0-9a-f]{32})?$" });
    builder
        .returning::<view::Reservations>(
            "listReservations",
            "Shows open reservations, by ID, in pages.",
        )
        .query("contains", "Only those that hold of a counter whose label has this.", &text())
        .query("key", "Only those that hold something of this counter.", &optional_key())
        .query(
            "address",
            "Only those that callers without credentials made from this IP address.",
            &text(),
        )
        .query("lasts_seconds", "Only those that last at least so much longer.", &seconds)
        .query("after", "Where the page starts: `next` of the one before.", &after)
        .query("limit", "Rows of a page. Default: 100.", &rows())
}

fn revocations(builder: OperationBuilder<'_>) -> Operation {
    let operation = match builder.verb.op {
        AdminOp::ListRevocations => builder
            .returning::<view::Revocations>("listRevocations", "Shows tokens that were taken back.")
            .query("issuer", "Only those of this issuer.", &text())
            .query("token", "Only the one of this `jti`.", &text())
            .query("user", "Only those of this `sub`.", &text())
            .query("limit", "How many. Default: 100.", &rows()),
        AdminOp::Revoke => {
            let about = "Takes tokens of an issuer back: one, or all of a user.";
            builder.with_body::<RevokeRequest, view::RevocationChanged>("revoke", about).dry_run()
        }
        _ => builder
            .returning::<view::RevocationChanged>("unrevoke", "Lets tokens count again.")
            .path_param("The revocation's ID.", &text())
            .error(404, "`no_revocation`: there is none of this ID.")
            .dry_run(),
    };
    with_write_errors(operation)
}

fn rollouts(builder: OperationBuilder<'_>) -> Operation {
    if builder.verb.op == AdminOp::ListRollouts {
        return builder
            .returning::<view::Rollouts>("listRollouts", "Shows how far new versions are.")
            .query("name", "Only this one.", &text())
            .error(404, NO_ROLLOUT);
    }
    let about = "Begins, changes or ends the rollout of a new version.";
    let operation =
        builder.with_body::<RolloutRequest, view::RolloutChanged>("changeRollout", about);
    let operation = operation.path_param("The rollout's name.", &text());
    with_write_errors(operation.error(404, NO_ROLLOUT).dry_run())
}

fn tokens(builder: OperationBuilder<'_>) -> Operation {
    match builder.verb.op {
        AdminOp::ListTokens => builder.returning::<view::Tokens>("listTokens", "Shows all tokens."),
        AdminOp::CreateToken => {
            let about = "Makes a token, which is shown in this answer and never again.";
            builder
                .with_body::<CreateTokenRequest, view::TokenCreated>("createToken", about)
                .error(503, REMOVED)
                .dry_run()
        }
        _ => builder
            .returning::<view::Revoked>("revokeToken", "Ends a token.")
            .path_param("The token's public part.", &json!({ "type": "string", "minLength": 1 }))
            .error(404, "`no_token`: there is none of this name.")
            .error(503, "`not_shared`: it is revoked here, and other members may still take it.")
            .error(503, REMOVED)
            .dry_run(),
    }
}

fn usage(builder: OperationBuilder<'_>) -> Operation {
    let operation = builder
        .returning::<view::Usage>(
            "usage",
            "Shows what a client or user has spent, and what is left.",
        )
        .query("client", "Whose. Default: everybody's.", &text())
        .query("user", "Whose.", &text())
        .query("tier", "With the numbers of this tier. Default: that of the newest key.", &text());
    with_write_errors(operation)
}

/// Adds the errors of a write to the cluster's records.
fn with_write_errors(operation: Operation) -> Operation {
    let no_leader = "`no_leader` or `no_room`: the cluster cannot write it down now.";
    let conflict = "`conflict`: it makes no sense now, or somebody else changes the same.";
    operation.error(409, conflict).error(503, no_leader).error(503, REMOVED)
}

/// Long: it has every filter.
fn find_counters(builder: OperationBuilder<'_>) -> Operation {
    builder
        .returning::<view::Counters>("findCounters", "Finds live counters, by key, in pages.")
        .query("domain", "Only those of this domain.", &text())
        .query("contains", "Only those whose label has this in it.", &text())
        .query("over", "Only those with nothing left.", &boolean())
        .query("after", "Where the page starts: `next` of the one before.", &optional_key())
        .query("limit", "Rows of a page. Default: 100.", &rows())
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
    fn path_param(self, about: &str, schema: &Value) -> Self {
        let open = self.path.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
        let name = open.map_or("", |(name, _)| name).to_owned();
        self.parameter("path", &name, about, schema)
    }

    /// Adds the dry run parameter.
    pub(super) fn dry_run(self) -> Self {
        let about = "Only say what would be changed. Default: false.";
        self.query("dry_run", about, &boolean())
    }

    /// Adds the 503 of operations that read a body.
    fn with_body_errors(self) -> Self {
        let words = "`no_room` or `not_loaded`: a bound of the node is reached, or no configuration was \
                     right yet.";
        self.error(503, words)
    }
}

/// `/v1/counters/{key}` for `/v1/counters/KEY`.
fn path(verb: &Endpoint) -> String {
    let Some((before, behind)) = verb.split_at_param() else { return verb.path.to_owned() };
    let open = &verb.path[before.len()..verb.path.len() - behind.len()];
    format!("{before}{{{}}}{behind}", open.to_ascii_lowercase())
}

fn text() -> Value {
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

fn rows() -> Value {
    json!({ "type": "integer", "minimum": 1, "maximum": 1_000 })
}
