//! Generates the OpenAPI document from the routing tables and the request and response types.
//! Only tests compile this: the binary embeds the result, `docs/reference/openapi.yaml`.
//!
//! `admin` reads the declared operations. `decisions` and `plain` define the others, whose longer
//! texts are in `descriptions`. `/json` belongs to envoyproxy/ratelimit and is omitted.

mod admin;
mod decisions;
mod descriptions;
mod explain;
mod generators;
mod operation;
mod plain;
mod schemas;

use serde::Serialize;
use serde_json::{Map, Value, json};

use self::operation::Operation;
use self::schemas::Schemas;

const DESCRIPTION: &str = "The HTTP APIs of a Tollgate node. Errors have a stable code in `error` \
    and a human-readable `message`. A request that is not valid HTTP, too large or too slow may \
    receive 400, 408, 414 or 431 without a body. The gRPC equivalents are in `proto/tollgate/v1`.";

/// The document; its paths and schemas are in the order of their names.
#[derive(Debug, Serialize)]
struct Document {
    openapi: &'static str,
    info: Value,
    tags: Value,
    paths: Map<String, Value>,
    components: Value,
}

/// The document as YAML.
fn yaml() -> Result<String, serde_saphyr::ser::Error> {
    let mut options = serde_saphyr::SerializerOptions::default();
    options.prefer_block_scalars = false; // a sentence stays on one line
    serde_saphyr::to_string_with_options(&document(), options)
}

fn document() -> Document {
    let mut schemas = Schemas::new();
    let mut paths = Map::new();
    let all = decisions::operations(&mut schemas)
        .into_iter()
        .chain(admin::operations(&mut schemas))
        .chain(plain::operations());
    for operation in all {
        let Operation { path, method, .. } = &operation;
        let (path, method) = (path.clone(), method.to_ascii_lowercase());
        let item = paths.entry(path).or_insert_with(|| json!({}));
        item[method] = operation.into_value();
    }
    schemas.response::<operation::Error>();
    Document {
        openapi: "3.1.0",
        info: json!({
            "title": "Tollgate",
            "version": env!("CARGO_PKG_VERSION"),
            "description": DESCRIPTION,
            "license": { "name": env!("CARGO_PKG_LICENSE"), "identifier": env!("CARGO_PKG_LICENSE") },
        }),
        tags: json!([
            { "name": "decisions", "description": descriptions::DECISIONS },
            { "name": "admin", "description": descriptions::ADMIN },
        ]),
        paths,
        components: json!({
            "schemas": schemas.into_definitions(),
            "securitySchemes": { "bearer": {
                "type": "http",
                "scheme": "bearer",
                "description": "An admin token from `tollgate admin token create`.",
            } },
        }),
    }
}

#[cfg(test)]
mod tests;
