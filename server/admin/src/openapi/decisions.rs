//! The decision API as JSON.

use schemars::JsonSchema;
use serde_json::{Map, Value, json};
use tollgate_service::authorize_api::json as authorize;
use tollgate_service::decision_api::json::{PATHS, Verb, request, response};

use super::operation::{Operation, STALE_TOKENS, Security, header, json_response};
use super::schemas::Schemas;

const NEEDS_RESERVATION: &str = "`needs_reservation`: the subject has a concurrency limit.";

pub(super) fn operations(schemas: &mut Schemas) -> Vec<Operation> {
    let mut all = Vec::from(PATHS.map(|(path, verb)| build(schemas, path, verb)));
    all.extend(authorize::PATHS.map(|(path, verb)| build_authorize(schemas, path, verb)));
    all
}

fn build_authorize(schemas: &mut Schemas, path: &str, verb: authorize::Verb) -> Operation {
    use authorize::{Verb, request, response};

    let (builder, who) = (OperationBuilder { path, schemas }, Security::Token);
    let operation = match verb {
        Verb::Authorize => {
            builder.post::<request::Authorize, response::Authorize<'static>>("authorize", who)
        }
        Verb::Renew => builder.post::<request::Renew, response::Renew>("renewHolds", who),
        Verb::Settle => builder.post::<request::Settle, response::Recorded>("settle", who),
        Verb::Abandon => {
            let who = Security::OptionalToken;
            return builder.post::<request::Abandon, response::Recorded>("abandon", who);
        }
    };
    operation.error(403, "`not_a_proxy`: an agent's caller is not in `forward_auth.proxies`.")
}

fn build(schemas: &mut Schemas, path: &str, verb: Verb) -> Operation {
    let builder = OperationBuilder { path, schemas };
    match verb {
        Verb::Check => builder
            .post::<request::Check, response::Check<'static>>("check", Security::OptionalToken)
            .with_denial::<response::Check<'static>>()
            .idempotent()
            .error(400, NEEDS_RESERVATION)
            .error(504, "`deadline_exceeded`: `timeout_seconds` passed before the decision."),
        Verb::CheckBatch => builder.post::<request::Batch, response::Batch<'static>>(
            "checkBatch",
            Security::OptionalToken,
        ),
        Verb::Peek => builder
            .post::<request::Peek, response::Check<'static>>("peek", Security::OptionalToken)
            .with_subject(),
        Verb::Reserve => builder
            .post::<request::Reserve, response::Reserve<'static>>(
                "reserve",
                Security::OptionalToken,
            )
            .with_denial::<response::Reserve<'static>>()
            .with_address_bound()
            .linked_to(["extend", "commit", "cancel"])
            .idempotent(),
        Verb::Extend => builder
            .post::<request::Extend, response::Extend>("extend", Security::OptionalToken)
            .settles()
            .error(429, "`address_full`: anonymous callers at this address hold too much."),
        Verb::Commit => builder
            .post::<request::Commit, response::Commit<'static>>("commit", Security::OptionalToken)
            .settles()
            .idempotent(),
        Verb::Cancel => builder
            .post::<request::Cancel, response::Cancel<'static>>("cancel", Security::OptionalToken)
            .settles()
            .idempotent(),
        Verb::Refund => builder
            .post::<request::Refund, response::Check<'static>>("refund", Security::Token)
            .error(400, NEEDS_RESERVATION)
            .with_subject()
            .idempotent(),
        Verb::Reset => {
            builder.post::<request::Reset, response::Reset>("reset", Security::Token).with_subject()
        }
    }
}

struct OperationBuilder<'a> {
    path: &'a str,
    schemas: &'a mut Schemas,
}

impl OperationBuilder<'_> {
    fn post<Body: JsonSchema, Reply: JsonSchema>(
        self,
        id: &'static str,
        who: Security,
    ) -> Operation {
        let body = self.schemas.request::<Body>();
        let reply = json_response("Success.", &self.schemas.response::<Reply>());
        let operation = Operation {
            path: self.path.to_owned(),
            method: "POST",
            id: id.to_owned(),
            tags: &["decisions"],
            summary: self.schemas.description::<Body>(),
            description: super::descriptions::of(id),
            security: who,
            parameters: Vec::new(),
            body: Some(body),
            is_body_optional: false,
            responses: Map::from_iter([("200".to_owned(), reply)]),
        };
        operation
            .error(400, "`bad_request`: the body is malformed or exceeds a size limit.")
            .error(500, "`internal`: an internal error. The request may have been executed.")
            .error(
                503,
                "`not_loaded`: no valid configuration has been loaded yet. `ledger_full`, \
                 `reservations_full`, `idempotency_full` or `no_room`: the node is at capacity \
                 for counters, reservations, idempotency keys (100,000) or request memory. \
                 `overloaded`, `no_leader` or `timed_out`: the cluster is unavailable. `removed`: \
                 this node was removed from its cluster. `unknown_date`: its clocks disagree on the \
                 date.",
            )
            .error(
                401,
                "`unauthenticated`: a required token is missing, or the token is invalid or \
                 expired.",
            )
            .error(403, "`permission_denied`: the caller lacks the required permission.")
            .error(503, STALE_TOKENS)
    }
}

impl Operation {
    /// Adds the errors of operations that take a subject.
    fn with_subject(self) -> Self {
        self.error(404, "`unknown_limit`: no named limit has this name.")
    }

    /// Adds the 429 response and the rate-limit headers.
    fn with_denial<Reply: JsonSchema>(mut self) -> Self {
        let reply = json!({ "$ref": format!("#/components/schemas/{}", Reply::schema_name()) });
        if let Some(allowed) = self.responses.get_mut("200") {
            *allowed = with_headers(json_response("Allowed.", &reply), false);
        }
        let denied = with_headers(json_response("Denied by a limit.", &reply), true);
        self.responses.insert("429".to_owned(), denied);
        self.with_subject()
    }

    /// Adds the 429 for a caller whose address has used up its share.
    fn with_address_bound(mut self) -> Self {
        if let Some(denied) = self.responses.get_mut("429") {
            let decision = denied["content"]["application/json"]["schema"].take();
            let refused = json!({ "$ref": "#/components/schemas/Error" });
            denied["content"]["application/json"]["schema"] =
                json!({ "anyOf": [decision, refused] });
            let description = "Denied by a limit, or `address_full`: callers without credentials \
                               at this address have too many open reservations.";
            denied["description"] = description.into();
        }
        self
    }

    /// Adds the errors of operations on a reservation.
    fn settles(self) -> Self {
        self.error(
            404,
            "`unknown_reservation`: the reservation never existed, or was committed, cancelled or \
             released. An expired one can still be committed or cancelled.",
        )
    }

    /// The reservation that it makes is the input of these operations.
    fn linked_to<const N: usize>(mut self, operations: [&str; N]) -> Self {
        let body = json!({ "reservation": "$response.body#/reservation" });
        let link = |id: &str| (id.to_owned(), json!({ "operationId": id, "requestBody": body }));
        if let Some(allowed) = self.responses.get_mut("200") {
            allowed["links"] = Map::from_iter(operations.map(link)).into();
        }
        self
    }

    /// Adds the idempotency conflict error.
    fn idempotent(self) -> Self {
        let conflict = "`idempotency_conflict`: the key was used for a different request in the \
                        last 10 seconds.";
        self.error(409, conflict)
    }
}

/// The headers of a decision, where a limit was counted.
fn with_headers(mut response: Value, denied: bool) -> Value {
    let policy = "The quotas of the first 16 limits that apply \
        (draft-ietf-httpapi-ratelimit-headers-11).";
    response["headers"] = json!({
        "RateLimit-Policy": header(policy, "string"),
        "RateLimit": header("The remaining hits and reset time of each limit.", "string"),
    });
    if denied {
        let wait = header(
            "Seconds until the same request would be allowed. Absent with `exceeds_limit`.",
            "integer",
        );
        response["headers"]["Retry-After"] = wait;
    }
    response
}
