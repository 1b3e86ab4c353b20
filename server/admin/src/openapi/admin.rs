//! The admin API.

use schemars::JsonSchema;
use serde_json::{Map, Value, json};
use tollgate_api::view;

use super::explain;
use super::operation::{Operation, STALE_TOKENS, Who, answer};
use super::schemas::Schemas;
use crate::{
    ClusterAsked, Does, KeyAsked, KeyChangeAsked, KeyImportAsked, KeyRotationAsked, ReleaseRequest,
    RevocationAsked, RolloutRequest, TokenAsked, VERBS, Verb,
};

/// A 503 of every operation on what the members of a cluster share.
const REMOVED: &str = "`removed`: this node is no member any more.";

/// A 404 of operations on rollouts.
const NO_ROLLOUT: &str = "`no_rollout`: the configuration has none of this name.";

/// Its operations.
pub(super) fn all(schemas: &mut Schemas) -> Vec<Operation> {
    VERBS.iter().map(|verb| Make { verb, schemas }.one()).collect()
}

struct Make<'a> {
    verb: &'static Verb,
    schemas: &'a mut Schemas,
}

impl Make<'_> {
    fn one(self) -> Operation {
        match self.verb.does {
            Does::ListLimits => self
                .of::<view::Limits>("listLimits", "Shows the limits that decide.")
                .query("domain", "Only those of this domain.", &text())
                .query("path", "Only those whose path has this in it.", &text()),
            Does::FindCounters => searched(self),
            Does::TopCounters | Does::ShowCounter | Does::ResetCounter => counters(self),
            Does::ListReservations | Does::Release => reservations(self),
            Does::Explain => {
                let about = "Says what a request would be told and why, spending nothing.";
                let mut operation = self.of::<view::Explained>("explain", about).reads();
                operation.body = Some(explain::request());
                operation
            }
            Does::ExplainRequest => {
                let body = self.schemas.read::<view::RequestAsked>();
                let about =
                    "Says whether a request may go on that a proxy would ask about, and why.";
                let mut operation =
                    self.of::<view::ExplainedRequest>("explainRequest", about).reads();
                operation.body = Some(body);
                operation
            }
            Does::Status => self.of::<view::Status>("status", "Shows the state of the node."),
            Does::Cluster => self
                .of::<view::ClusterView>("cluster", "Shows the cluster as this node sees it.")
                .query("hashes", "Also a hash of each group's state. Default: false.", &switch())
                .error(404, "`no_cluster`: the node counts alone."),
            Does::ChangeCluster => {
                let body = self.schemas.read::<ClusterAsked>();
                let about =
                    "Changes who belongs to the cluster, or who leads, or writes a copy of it.";
                let mut operation = self.of::<view::ClusterChanged>("changeCluster", about).reads();
                operation.body = Some(body);
                operation
                    .error(404, "`no_cluster`: the node counts alone.")
                    .error(409, "`conflict`: it makes no sense now, or would do harm.")
                    .dry_run()
            }
            Does::Whoami => self.of::<view::Whoami>("whoami", "Says who the caller is taken for."),
            Does::ListTokens => self.of::<view::Tokens>("listTokens", "Shows all tokens."),
            Does::CreateToken => {
                let body = self.schemas.read::<TokenAsked>();
                let about = "Makes a token, which is shown in this answer and never again.";
                let mut operation = self.of::<view::TokenCreated>("createToken", about).reads();
                operation.body = Some(body);
                operation.error(503, REMOVED).dry_run()
            }
            Does::RevokeToken => self
                .of::<view::Revoked>("revokeToken", "Ends a token.")
                .of_key("The token's public part.", &json!({ "type": "string", "minLength": 1 }))
                .error(404, "`no_token`: there is none of this name.")
                .error(
                    503,
                    "`not_shared`: it is revoked here, and other members may still take it.",
                )
                .error(503, REMOVED)
                .dry_run(),
            Does::ListRevocations | Does::Revoke | Does::Unrevoke => revocations(self),
            Does::Usage => usage(self),
            Does::ListRollouts | Does::ChangeRollout => rollouts(self),
            _ => keys(self),
        }
    }

    /// With a body of this shape.
    fn asking<Body: JsonSchema, Told: JsonSchema>(
        self,
        id: &'static str,
        about: &str,
    ) -> Operation {
        let body = self.schemas.read::<Body>();
        let mut operation = self.of::<Told>(id, about).reads();
        operation.body = Some(body);
        operation
    }

    fn of<Told: JsonSchema>(self, id: &'static str, about: &str) -> Operation {
        let Self { verb, schemas } = self;
        let told = answer("It was done.", &schemas.written::<Told>());
        let operation = Operation {
            path: path(verb),
            method: verb.method,
            id,
            tags: &["admin"],
            summary: format!("{about} For the role {} and above.", verb.role),
            who: Who::Token,
            parameters: Vec::new(),
            body: None,
            responses: Map::from_iter([("200".to_owned(), told)]),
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

/// Counters, but for [`searched`].
fn counters(make: Make<'_>) -> Operation {
    let no_counter = "`no_counter`: it may have ended or been reset.";
    match make.verb.does {
        Does::TopCounters => make
            .of::<view::Counters>("topCounters", "Shows the greatest counters.")
            .query("by", "By what. Default: hits.", &json!({ "enum": ["hits", "fill"] }))
            .query("n", "How many. Default: 20.", &rows()),
        Does::ShowCounter => make
            .of::<view::CounterRow>("showCounter", "Shows one counter.")
            .of_key("The counter's key.", &key())
            .error(404, no_counter),
        _ => make
            .of::<view::Reset>("resetCounter", "Forgets what a counter has counted.")
            .of_key("The counter's key.", &key())
            .query("release", "Also release what reservations hold of it.", &switch())
            .error(404, no_counter)
            .dry_run(),
    }
}

/// API keys.
fn keys(make: Make<'_>) -> Operation {
    let no_key = "`no_key`: there is none of this ID.";
    let id = "The key's ID.";
    let operation = match make.verb.does {
        Does::ListKeys => make
            .of::<view::Keys>("listKeys", "Shows API keys, by ID, in pages.")
            .query("client", "Only those of this client.", &text())
            .query("contains", "Only those whose client or name has this in it.", &text())
            .query(
                "status",
                "Only those.",
                &json!({ "enum": ["", "active", "suspended", "revoked"] }),
            )
            .query("after", "Where the page starts: `next` of the one before.", &text())
            .query("limit", "Rows of a page. Default: 100.", &rows()),
        Does::CreateKey => {
            let about = "Makes an API key, whose text is shown in this answer and never again.";
            make.asking::<KeyAsked, view::KeyIssued>("createKey", about).dry_run()
        }
        Does::ImportKeys => {
            let about = "Takes over API keys that were made elsewhere.";
            make.asking::<KeyImportAsked, view::KeysImported>("importKeys", about).dry_run()
        }
        Does::ShowKey => make
            .of::<view::KeyRow>("showKey", "Shows one API key.")
            .of_key(id, &text())
            .error(404, no_key),
        Does::ChangeKey => {
            let about = "Changes what is known of an API key, or whether it counts.";
            let operation = make.asking::<KeyChangeAsked, view::KeyChanged>("changeKey", about);
            operation.of_key(id, &text()).error(404, no_key).dry_run()
        }
        Does::RotateKey => {
            let about =
                "Gives an API key a new secret, beside which the one before counts for a while.";
            let operation = make.asking::<KeyRotationAsked, view::KeyIssued>("rotateKey", about);
            operation.of_key(id, &text()).error(404, no_key).dry_run()
        }
        _ => make
            .of::<view::KeyChanged>("forgetKey", "Forgets an API key altogether.")
            .of_key(id, &text())
            .error(404, no_key)
            .dry_run(),
    };
    written(operation)
}

fn reservations(make: Make<'_>) -> Operation {
    if make.verb.does == Does::Release {
        let about = "Frees what reservations hold.";
        return make
            .asking::<ReleaseRequest, view::ReservationsReleased>("releaseReservations", about)
            .error(404, "`unknown_reservation`: one of `ids` is not open; nothing was released.")
            .dry_run();
    }
    let seconds = json!({ "type": "integer", "minimum": 1, "maximum": 3_600 });
    let after = json!({ "type": "string", "pattern": "^([0-9a-f]{32})?$" });
    make.of::<view::Reservations>("listReservations", "Shows open reservations, by ID, in pages.")
        .query("contains", "Only those that hold of a counter whose label has this.", &text())
        .query("key", "Only those that hold something of this counter.", &from())
        .query(
            "address",
            "Only those that callers without credentials made from this IP address.",
            &text(),
        )
        .query("lasts_seconds", "Only those that last at least so much longer.", &seconds)
        .query("after", "Where the page starts: `next` of the one before.", &after)
        .query("limit", "Rows of a page. Default: 100.", &rows())
}

fn revocations(make: Make<'_>) -> Operation {
    let operation = match make.verb.does {
        Does::ListRevocations => make
            .of::<view::Revocations>("listRevocations", "Shows tokens that were taken back.")
            .query("issuer", "Only those of this issuer.", &text())
            .query("token", "Only the one of this `jti`.", &text())
            .query("user", "Only those of this `sub`.", &text())
            .query("limit", "How many. Default: 100.", &rows()),
        Does::Revoke => {
            let about = "Takes tokens of an issuer back: one, or all of a user.";
            make.asking::<RevocationAsked, view::RevocationChanged>("revoke", about).dry_run()
        }
        _ => make
            .of::<view::RevocationChanged>("unrevoke", "Lets tokens count again.")
            .of_key("The revocation's ID.", &text())
            .error(404, "`no_revocation`: there is none of this ID.")
            .dry_run(),
    };
    written(operation)
}

fn rollouts(make: Make<'_>) -> Operation {
    if make.verb.does == Does::ListRollouts {
        return make
            .of::<view::Rollouts>("listRollouts", "Shows how far new versions are.")
            .query("name", "Only this one.", &text())
            .error(404, NO_ROLLOUT);
    }
    let about = "Begins, changes or ends the rollout of a new version.";
    let operation = make.asking::<RolloutRequest, view::RolloutChanged>("changeRollout", about);
    let operation = operation.of_key("The rollout's name.", &text());
    written(operation.error(404, NO_ROLLOUT).dry_run())
}

fn usage(make: Make<'_>) -> Operation {
    let operation = make
        .of::<view::Usage>("usage", "Shows what a client or user has spent, and what is left.")
        .query("client", "Whose. Default: everybody's.", &text())
        .query("user", "Whose.", &text())
        .query("tier", "With the numbers of this tier. Default: that of the newest key.", &text());
    written(operation)
}

/// What the records of a cluster may answer.
fn written(operation: Operation) -> Operation {
    let no_leader = "`no_leader` or `no_room`: the cluster cannot write it down now.";
    let conflict = "`conflict`: it makes no sense now, or somebody else changes the same.";
    operation.error(409, conflict).error(503, no_leader).error(503, REMOVED)
}

/// Long: it has every filter.
fn searched(make: Make<'_>) -> Operation {
    make.of::<view::Counters>("findCounters", "Finds live counters, by key, in pages.")
        .query("domain", "Only those of this domain.", &text())
        .query("contains", "Only those whose label has this in it.", &text())
        .query("over", "Only those with nothing left.", &switch())
        .query("after", "Where the page starts: `next` of the one before.", &from())
        .query("limit", "Rows of a page. Default: 100.", &rows())
}

impl Operation {
    fn parameter(mut self, place: &str, name: &str, about: &str, schema: &Value) -> Self {
        self.parameters.push(json!({
            "name": name,
            "in": place,
            "description": about,
            "required": place == "path",
            "schema": schema,
        }));
        self
    }

    /// It takes this in its query.
    fn query(self, name: &str, about: &str, schema: &Value) -> Self {
        let mut operation = self.parameter("query", name, about, schema);
        if let Some(parameter) = operation.parameters.last_mut() {
            parameter["allowEmptyValue"] = true.into();
        }
        operation
    }

    /// A part of its path stands for something.
    fn of_key(self, about: &str, schema: &Value) -> Self {
        let open = self.path.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
        let name = open.map_or("", |(name, _)| name).to_owned();
        self.parameter("path", &name, about, schema)
    }

    /// It can say what it would change.
    fn dry_run(self) -> Self {
        let about = "Only say what would be changed. Default: false.";
        self.query("dry_run", about, &switch())
    }

    /// It reads a body, for which there may be no room.
    fn reads(self) -> Self {
        let words = "`no_room` or `not_loaded`: a bound of the node is reached, or no configuration was \
                     right yet.";
        self.error(503, words)
    }
}

/// `/v1/counters/{key}` for `/v1/counters/KEY`.
fn path(verb: &Verb) -> String {
    let Some((before, behind)) = verb.around() else { return verb.path.to_owned() };
    let open = &verb.path[before.len()..verb.path.len() - behind.len()];
    format!("{before}{{{}}}{behind}", open.to_ascii_lowercase())
}

fn text() -> Value {
    json!({ "type": "string" })
}

fn switch() -> Value {
    json!({ "type": "boolean" })
}

fn key() -> Value {
    json!({ "type": "string", "pattern": "^[0-9a-fA-F]{32}$" })
}

/// A key, or nothing: an empty parameter counts as absent.
fn from() -> Value {
    json!({ "type": "string", "pattern": "^([0-9a-fA-F]{32})?$" })
}

fn rows() -> Value {
    json!({ "type": "integer", "minimum": 1, "maximum": 1_000 })
}
