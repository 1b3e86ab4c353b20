//! Generates the OpenAPI document from the routing tables and the request and response types.
//! Only tests compile this: the binary embeds the result, `docs/openapi.yaml`.
//!
//! `decisions`, `admin` and `plain` say what no type says: what an operation is called, which
//! errors it has and who may call it. `/json` is envoyproxy/ratelimit's and stays out.

mod activity;
mod admin;
mod decisions;
mod explain;
mod operation;
mod plain;
mod schemas;

use serde::Serialize;
use serde_json::{Map, Value, json};

use self::operation::Operation;
use self::schemas::Schemas;

const DESCRIPTION: &str = "What a Tollgate node serves over HTTP. The operations tagged `decisions` \
    are on the `http` listener, those tagged `admin` on the `admin` listener and its socket, where \
    whatever stands below `/v1/` needs a role. Errors have a word that programs may match on and a \
    sentence for people. Below HTTP itself a request may also be refused with 400, 408, 414 or 431 \
    and no body. The same decisions over gRPC: proto/tollgate/v1.";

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
            { "name": "decisions", "description": "On the http listener, for services." },
            { "name": "admin", "description": "On the admin listener, for operators." },
        ]),
        paths,
        components: json!({
            "schemas": schemas.into_definitions(),
            "securitySchemes": { "bearer": {
                "type": "http",
                "scheme": "bearer",
                "description": "A token of `tollgate admin token create`.",
            } },
        }),
    }
}

#[cfg(test)]
mod tests;
