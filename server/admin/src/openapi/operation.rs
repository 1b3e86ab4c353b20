//! An OpenAPI operation, and helpers that all operations share.

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

/// A 503 of every operation that can have a 401.
pub(super) const STALE_TOKENS: &str =
    "`stale_tokens`: this node is out of sync and cannot check whether the token was revoked.";

/// The body of every error response.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Error {
    /// A stable, machine-readable error code.
    error: String,
    /// A human-readable message.
    message: String,
    /// The invalid field, if the error concerns one.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<String>,
}

/// The credentials that an operation requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Security {
    /// Everybody.
    Public,
    /// Anyone, unless the listener has `anonymous: false`; a token allows more.
    OptionalToken,
    /// A token is required.
    Token,
}

/// A method of a path.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) path: String,
    pub(super) method: &'static str,
    /// Unique, for generated clients.
    pub(super) id: String,
    pub(super) tags: &'static [&'static str],
    pub(super) summary: String,
    pub(super) description: String,
    pub(super) security: Security,
    pub(super) parameters: Vec<Value>,
    /// The schema of its body, if it takes one.
    pub(super) body: Option<Value>,
    pub(super) is_body_optional: bool,
    /// By status; a status stands once.
    pub(super) responses: Map<String, Value>,
}

impl Operation {
    /// Adds an error response, appending its reasons to those that the status already has.
    pub(super) fn error(mut self, status: u16, reasons: &str) -> Self {
        let earlier = self.responses.get(&status.to_string());
        let earlier = earlier.and_then(|response| response["description"].as_str());
        let reasons =
            earlier.map_or_else(|| reasons.to_owned(), |earlier| format!("{earlier} {reasons}"));
        let mut response = json!({
            "description": reasons,
            "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Error" } } },
        });
        if status == 401 {
            response["headers"] = json!({ "WWW-Authenticate": header("`Bearer`.", "string") });
        }
        self.responses.insert(status.to_string(), response);
        self
    }

    /// The OpenAPI operation object.
    pub(super) fn into_value(self) -> Value {
        let mut value = json!({
            "operationId": self.id,
            "tags": self.tags,
            "summary": self.summary,
            "responses": self.responses,
            "security": match self.security {
                Security::Public => json!([]),
                Security::OptionalToken => json!([{}, { "bearer": [] }]),
                Security::Token => json!([{ "bearer": [] }]),
            },
        });
        if !self.description.is_empty() {
            value["description"] = self.description.into();
        }
        if !self.parameters.is_empty() {
            value["parameters"] = self.parameters.into();
        }
        if let Some(schema) = self.body {
            let content = json!({ "application/json": { "schema": schema } });
            let required = !self.is_body_optional;
            value["requestBody"] = json!({ "required": required, "content": content });
        }
        value
    }
}

/// A response with a body of JSON.
pub(super) fn json_response(description: &str, schema: &Value) -> Value {
    json!({
        "description": description,
        "content": { "application/json": { "schema": schema } },
    })
}

/// A header of a response.
pub(super) fn header(description: &str, kind: &str) -> Value {
    json!({ "description": description, "schema": { "type": kind } })
}
