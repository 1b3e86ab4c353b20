//! `tollgate import openapi`: a node serves its output unchanged, and a second import keeps edits.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use serde_json::Value;
use tollgate_config::read_tree;
use tollgate_testing::test_vectors;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::{binary, http};

const METHODS: [&str; 8] = ["get", "put", "post", "delete", "options", "head", "patch", "trace"];

/// Each real document, its server's path, its operations, and those without security.
const DOCUMENTS: [(&str, &str, usize, usize); 3] = [
    ("petstore.openapi.yaml", "/api/v3", 19, 10),
    ("twilio.openapi.json", "", 197, 0),
    ("openai.openapi.json", "/v1", 288, 0),
];

const CATCH_ALLS: &str = "  - {id: rest, match: {path: /*}, auth: none, upstream: app}
  - {id: prefixes, match: {path: [/api/v3/*, /2010-04-01/*, /v1/*]}, auth: none, upstream: app}
authorization: {path_suffixes: false, form_methods: false}
";

const SHOP: &str = "
openapi: 3.1.0
servers: [{url: 'https://shop.example/v1'}]
security: [{Customer: []}]
paths:
  /orders/{order-id}.json: {get: {operationId: getOrder}}
  /orders/{id}:refund: {get: {security: [{Staff: []}]}}
  /reports: {get: {security: [{Staff: []}, {Partner: [reports]}]}}
  /refunds: {get: {security: [{Staff: [], Partner: []}]}}
  /offers: {get: {security: [{}, {Customer: []}]}}
  /health: {get: {security: []}}
components:
  securitySchemes:
    Customer: {type: http, scheme: bearer}
    Staff: {type: http, scheme: bearer}
    Partner: {type: apiKey, in: header, name: X-Partner}
";

/// Imports into `routes`, and returns what it prints for the main file, and its messages.
fn import(document: &Path, routes: &Path, flags: &[&str]) -> anyhow::Result<(String, String)> {
    let mut command = binary::command()?;
    command.args(["import", "openapi"]).arg(document).arg("--into").arg(routes).args(flags);
    let output = command.output()?;
    let messages = String::from_utf8(output.stderr)?;
    ensure!(output.status.success(), "{messages}");
    Ok((String::from_utf8(output.stdout)?, messages))
}

/// Letters and digits in lower case, in which an operation's ID and its route's agree.
fn letters(id: &str) -> String {
    id.to_ascii_lowercase().replace(|it: char| !it.is_ascii_alphanumeric(), "")
}

/// The method, a target and the ID of each operation.
fn requests(document: &Value, base: &str) -> anyhow::Result<Vec<[String; 3]>> {
    let mut requests = Vec::new();
    for (template, item) in document["paths"].as_object().context("no paths")? {
        let texts: Vec<_> = template.split(['{', '}']).step_by(2).collect();
        for method in METHODS {
            let Some(id) = item[method]["operationId"].as_str() else { continue };
            let target = format!("{base}{}", texts.join("x7"));
            requests.push([method.to_ascii_uppercase(), target, id.to_owned()]);
        }
    }
    Ok(requests)
}

#[tokio::test]
async fn real_operations_reach_their_own_routes() -> anyhow::Result<()> {
    let test = "config::openapi::real_operations_reach_their_own_routes";
    let Some(vectors) = test_vectors::dir("traffic", test) else { return Ok(()) };
    let (dir, upstream) = (tempfile::tempdir()?, Upstream::start().await?);
    for (name, base, operations, unsecured) in DOCUMENTS {
        let (document, routes) = (vectors.join(name), dir.path().join(name).join("api.yaml"));
        let (main, messages) = import(&document, &routes, &["--upstream", "app"])?;
        assert_eq!(messages.matches("): denied").count(), unsecured, "{messages}");
        // The catch-alls bring their own.
        let main = main.split("authorization:\n").next().unwrap_or_default();
        let app = format!("upstreams: {{app: {{endpoints: ['{}']}}}}\n", upstream.address());
        let node = Tollgate::builder()
            .edge("")
            .env("API_PETSTORE_AUTH_ISSUER", &format!("https://{}", upstream.address()))
            .env("API_PETSTORE_AUTH_AUDIENCE", "pets")
            .sections(&[main, &app, &fs::read_to_string(&routes)?, CATCH_ALLS].concat())
            .start()
            .await?;
        let mut reached = BTreeSet::new();
        for [method, target, id] in requests(&read_tree(&document)?, base)? {
            let url = format!("http://localhost{target}");
            let explained = node.run_json(&["explain", "--method", &method, "--url", &url])?;
            let route = explained["route"].as_str().unwrap_or_default();
            assert_eq!(letters(route), letters(&format!("api.{id}")), "{method} {target}");
            reached.insert(route.to_owned());
            let sent = http::send(node.edge_addr()?, method.parse()?, &target, &[], Bytes::new());
            let status = sent.await?.status.as_u16();
            assert!([401, 403].contains(&status), "{method} {target}: {status}");
        }
        assert_eq!(reached.len(), operations);
    }
    Ok(())
}

#[tokio::test]
async fn routes_admit_the_documented_callers() -> anyhow::Result<()> {
    let (dir, upstream) = (tempfile::tempdir()?, Upstream::start().await?);
    let (document, routes) = (dir.path().join("openapi.yaml"), dir.path().join("shop.yaml"));
    fs::write(&document, SHOP)?;
    let url = format!("http://{}", upstream.address());
    let (main, _) = import(&document, &routes, &["--upstream", &url])?;
    let sections = main + &fs::read_to_string(&routes)?;
    let node = Tollgate::builder().edge("").sections(&sections).start().await?;
    let mut keys = BTreeMap::from([("", String::new())]);
    for scopes in ["other", "customer", "staff", "partner", "partner reports"] {
        let mut command = node.command_line()?;
        command.args(["keys", "create", "--client", "acme", "-o", "name"]);
        let named = format!("shop.{scopes}");
        command.args(named.split(' ').flat_map(|scope| ["--scope", scope]));
        keys.insert(scopes, String::from_utf8(command.output()?.stdout)?.trim().to_owned());
    }
    for (path, scopes, status) in [
        ("/v1/orders/7.json", "", 401),
        ("/v1/orders/7.json", "other", 403),
        ("/v1/orders/7.json", "customer", 200),
        ("/v1/orders/7.json/more", "customer", 404),
        ("/v1/orders/7:refund", "customer", 403),
        ("/v1/orders/7:refund", "staff", 200),
        ("/v1/reports", "customer", 403),
        ("/v1/reports", "staff", 200),
        ("/v1/reports", "partner", 403),
        ("/v1/reports", "partner reports", 200),
        ("/v1/offers", "", 200),
        ("/v1/offers", "customer", 200),
        ("/v1/health", "staff", 403),
    ] {
        let bearer = format!("Bearer {}", keys[scopes]);
        let header = match scopes.starts_with("partner") {
            true => ("x-partner", &*keys[scopes]),
            false => ("authorization", bearer.trim()),
        };
        let response = http::get(node.edge_addr()?, path, &[header]).await?;
        assert_eq!(response.status, status, "{path} with `{scopes}`");
    }
    for (staff, partner, status) in [
        ("staff", "partner", 200),
        ("partner reports", "partner", 403),
        ("staff", "customer", 403),
        ("other", "partner", 403),
        ("partner", "staff", 403),
    ] {
        let bearer = format!("Bearer {}", keys[staff]);
        let headers = [("authorization", &*bearer), ("x-partner", &keys[partner])];
        let response = http::get(node.edge_addr()?, "/v1/refunds", &headers).await?;
        assert_eq!(response.status, status, "`{staff}` and `{partner}`");
    }
    Ok(())
}

#[test]
fn second_import_keeps_the_limits() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (document, routes) = (dir.path().join("openapi.yaml"), dir.path().join("routes/shop.yaml"));
    fs::write(&document, SHOP)?;
    import(&document, &routes, &[])?;
    let id = "id: shop.get-order\n";
    let edited = fs::read_to_string(&routes)?.replace(id, &format!("{id}    limits: [plan]\n"));
    fs::write(&routes, edited + "limits:\n  plan: {by: [client], rate: 5/s}\n")?;
    fs::set_permissions(&routes, fs::Permissions::from_mode(0o640))?;

    fs::write(&document, SHOP.replace("/v1", "/v2"))?;
    import(&document, &routes, &[])?;
    let file = read_tree(&routes)?;
    assert_eq!(file["routes"][0]["match"]["path"], "/v2/orders/{order_id}.json");
    assert_eq!(file["routes"][0]["limits"][0], "plan");
    assert_eq!(file["limits"]["plan"]["rate"], "5/s");
    assert_eq!(fs::metadata(&routes)?.permissions().mode() & 0o777, 0o640);

    fs::write(&document, &SHOP[..SHOP.len() - 5])?;
    assert!(import(&document, &routes, &[]).is_err());
    assert_eq!(read_tree(&routes)?, file);
    assert_eq!(fs::read_dir(dir.path().join("routes"))?.count(), 1);
    Ok(())
}

#[test]
fn denied_operation_fails_the_import() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let document = dir.path().join("openapi.yaml");
    let routes = dir.path().join("shop.yaml");
    let digest = SHOP
        .replace("Customer: {type: http, scheme: bearer", "Customer: {type: http, scheme: digest");
    fs::write(&document, digest)?;
    let mut command = binary::command()?;
    let output =
        command.args(["import", "openapi"]).arg(&document).arg("--into").arg(&routes).output()?;
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8(output.stderr)?.contains("shop.get-order"));
    assert!(String::from_utf8(output.stdout)?.contains("shop.staff"));
    assert_eq!(read_tree(&routes)?["routes"][0]["auth"], "deny");

    import(&document, &routes, &["--provider", "Customer=corp"])?;
    assert_eq!(read_tree(&routes)?["routes"][0]["auth"], "corp");
    Ok(())
}

#[test]
fn file_outside_include_gets_a_warning() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let document = dir.path().join("openapi.yaml");
    fs::write(&document, SHOP)?;
    fs::write(dir.path().join("tollgate.yaml"), "include: [routes/*.yaml]")?;
    for (name, is_outside) in [("routes/shop.yaml", false), ("routes/shop.yml", true)] {
        let (_, messages) = import(&document, &dir.path().join(name), &[])?;
        assert_eq!(messages.contains("`include`"), is_outside, "{messages}");
    }
    Ok(())
}
