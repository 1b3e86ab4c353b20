//! Describes the admin API from its declarations.

use serde_json::{Map, Value, json};
use tollgate_admin_api::endpoint::{Endpoint, EndpointOption, ErrorDoc, Kind, Param};
use tollgate_admin_api::op;

use super::explain;
use super::operation::{Operation, STALE_TOKENS, Security, json_response};
use super::schemas::Schemas;

pub(super) fn operations(schemas: &mut Schemas) -> Vec<Operation> {
    op::endpoints().map(|endpoint| build(endpoint, schemas)).collect()
}

fn build(endpoint: &Endpoint, schemas: &mut Schemas) -> Operation {
    let paragraphs: Vec<_> =
        endpoint.doc.split("\n\n").map(|it| it.trim().replace('\n', "")).collect();
    let billing = if endpoint.has(EndpointOption::Billing) { ", or `billing`" } else { "" };
    let in_path = endpoint.params.iter().find(|param| param.is_in_path).map_or("", |it| it.name);
    let body = endpoint.schemas.get(1).map(|schema| schema(&mut schemas.request).to_value());
    let operation = Operation {
        path: endpoint.path_with(&format!("{{{in_path}}}")),
        method: endpoint.method,
        id: endpoint.name[..1].to_lowercase() + &endpoint.name[1..],
        tags: &["admin"],
        summary: format!("{} Minimum role: `{}`{billing}.", paragraphs[0], endpoint.role),
        description: paragraphs[1..].join("\n\n"),
        security: Security::Token,
        parameters: endpoint.params.iter().map(parameter).collect(),
        body: if endpoint.is::<op::Explain>() { Some(explain::request()) } else { body },
        is_body_optional: endpoint.has(EndpointOption::OptionalBody),
        responses: Map::from_iter([("200".to_owned(), success(endpoint, schemas))]),
    };
    let errors = errors(endpoint, operation.body.is_some());
    errors.into_iter().fold(operation, |operation, (status, text)| operation.error(status, text))
}

fn success(endpoint: &Endpoint, schemas: &mut Schemas) -> Value {
    if endpoint.is::<op::Backup>() {
        return json!({
            "description": "The file. It may still end early, so run `tollgate backup --verify`.",
            "content": { "application/octet-stream": {} },
        });
    }
    let schema = endpoint.schemas[0](&mut schemas.response);
    let mut response = json_response("Success.", schema.as_value());
    let offers_csv = |it: &Param| matches!(it.kind, Kind::OneOf(words) if words.contains(&"csv"));
    if endpoint.params.iter().any(offers_csv) {
        response["content"]["text/csv"] = json!({ "schema": { "type": "string" } });
    }
    response
}

fn errors(endpoint: &Endpoint, has_body: bool) -> Vec<ErrorDoc> {
    let mut errors = vec![
        (400, "`bad_request`: a parameter or the body is invalid."),
        (401, "`unauthenticated`: credentials are missing, invalid or expired."),
        (403, "`permission_denied`: the caller is not allowed to do this."),
        (431, "`bad_request`: too many header fields."),
        (500, "`internal`: an internal error."),
    ];
    if endpoint.has(EndpointOption::CatchUp) || endpoint.path.starts_with("/v1/counters") {
        errors.push((503, "`no_leader`: the result could be incomplete."));
    }
    errors.push((503, STALE_TOKENS));
    if has_body {
        errors.push((503, "`no_room`: the node is at capacity."));
        errors.push((503, "`not_loaded`: no valid configuration yet."));
    }
    for option in endpoint.options {
        match option {
            EndpointOption::Fails(error) => errors.push(*error),
            EndpointOption::Records => errors.extend([
                (409, "`conflict`: the current state or a concurrent write prevents the change."),
                (503, "`no_leader` or `no_room`: the cluster cannot store the change now."),
                op::REMOVED,
            ]),
            _ => {}
        }
    }
    errors
}

fn parameter(param: &Param) -> Value {
    let schema = match param.kind {
        Kind::Text | Kind::Name => json!({ "type": "string" }),
        Kind::Id => json!({ "type": "string", "minLength": 1 }),
        Kind::Pattern(pattern) => json!({ "type": "string", "pattern": pattern }),
        Kind::Short(max) => json!({ "type": "string", "maxLength": max }),
        Kind::OneOf(words) => json!({ "enum": words }),
        Kind::AnyOf(words) => {
            json!({ "type": "string", "pattern": format!("^({0})(,({0}))*$", words.join("|")) })
        }
        Kind::Flag => json!({ "type": "boolean" }),
        Kind::Count { max, .. } => json!({ "type": "integer", "minimum": 1, "maximum": max }),
    };
    let mut value = json!({
        "name": param.name,
        "in": if param.is_in_path { "path" } else { "query" },
        "description": param.about.trim(),
        "required": param.is_in_path,
        "schema": schema,
    });
    if !param.is_in_path {
        value["allowEmptyValue"] = true.into();
    }
    value
}
