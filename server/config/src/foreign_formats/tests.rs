//! Tests of recognizing other products' files.

use super::*;

fn only_error(text: &str) -> Issue {
    let report = parse("a.yaml", text).unwrap_err();
    let [issue] = report.issues() else { panic!("{report}") };
    issue.clone()
}

const CONFIG: &str = "apiVersion: v1\nkind: ConfigMap\ndata:\n  limits.yaml: |\n    domain: d\n";
const SERVICE: &str = "apiVersion: v1\nkind: Service\nmetadata: {name: {{ .Values.name }}}\n";

#[test]
fn kubernetes_object_is_recognized_anywhere() {
    let json = r#"{"apiVersion": "v1", "kind": "ConfigMap", "data": {"a.yaml": "domain: d"}}"#;
    for (text, line) in [
        (CONFIG.to_owned(), 3),
        (json.to_owned(), 1),
        (format!("{CONFIG}---\n{SERVICE}"), 3),
        (format!("---\n{SERVICE}---\n{CONFIG}"), 8),
    ] {
        let issue = only_error(&text);
        assert!(issue.line == line && issue.message.contains(CONFIG_MAP), "{issue}");
    }
    assert!(only_error("apiVersion: v1\nkind: Secret\n").message.contains("`Secret`"));
}

#[test]
fn other_products_files_are_recognized() {
    for (text, position, name) in [
        ("domain: {{ .Values.domain }}\n", (1, 9), "template"),
        ("a: 1\n{{- if .Values.more }}\nb: 2\n{{- end }}\n", (2, 1), "template"),
        ("- namespace: n\n  max_value: 1\n  seconds: 60\n", (1, 3), "Limitador"),
        ("apiVersion: limitador.kuadrant.io/v1alpha1\nkind: Limitador\n", (2, 7), "Limitador"),
        ("-----BEGIN PRIVATE KEY-----\nabc\n", (1, 1), "PEM"),
    ] {
        let issue = only_error(text);
        assert_eq!((issue.line, issue.column), position, "{issue}");
        assert!(issue.message.contains(name) && issue.help.is_some(), "{issue}");
    }
}

#[test]
fn gateway_files_point_to_the_guide() {
    for (text, name) in [
        ("admin: {}\nstatic_resources: {}\n", "Envoy"),
        ("resources:\n- '@type': a\n", "Envoy"),
        ("_format_version: '3.0'\nservices: []\n", "Kong"),
        ("_format_version: '3.0'\nservices: [${{ env \"A\" }}]\n", "Kong"),
        ("events {}\nhttp {\n  server { listen 80; }\n}\n", "nginx"),
        ("# site\nserver {\n  # port\n  listen 80;\n}\n", "nginx"),
        ("location / { return 200 'a: b'; }\n", "nginx"),
        ("http:\n  routers: {a: {service: b}}\n", "Traefik"),
        ("entryPoints: {web: {address: ':80'}}\nproviders: {docker: {}}\n", "Traefik"),
        ("[http]\n  [http.routers.a]\n  service = \"b\"\n", "Traefik"),
        ("routes:\n- uri: /a\n  upstream: {nodes: {'a:80': 1}}\n#END\n", "APISIX"),
        ("apisix: {node_listen: 9080}\n", "APISIX"),
    ] {
        let Issue { message, help, .. } = only_error(text);
        assert!(message.contains(name), "{text}: {message}");
        let help = help.unwrap();
        assert!(
            help.contains("docs/guides/migrate-from-gateways.md")
                && help.contains("`tollgate init`")
        );
    }
}

#[test]
fn api_descriptions_point_to_the_import() {
    for (text, name) in [
        ("openapi: 3.1.0\npaths: {}\n", "OpenAPI"),
        (r#"{"info": {}, "openapi": "3.0.3"}"#, "OpenAPI"),
        ("{\n  \"openapi\": \"3.0.3\",\n  \"a\": 1, \"a\": 2\n}", "OpenAPI"),
        ("swagger: '2.0'\ninfo: {}\n", "Swagger"),
    ] {
        let Issue { message, help, .. } = only_error(text);
        assert!(message.contains(name), "{text}: {message}");
        assert!(help.unwrap().contains("tollgate import openapi"));
    }
}

#[test]
fn own_files_keep_their_errors() {
    for text in [
        "domain: d\nkind: x\n",
        "domain: 'x {{ y }}'\n",
        "x-old file: |\n  server {\n  }\n",
        "x-old: {http: {routers: {{ a }}}}\n",
        "upstreams: {'0': {nodes: a}}\n",
        "routes: [{id: a, auth: none, uri: /a, plugins: {}}]\n",
    ] {
        assert!(parse("a.yaml", text).is_ok(), "{text}");
    }
    for text in ["domain: x {{y}}\ndescriptors: [\n", "routes:\n- id: a\n  upstream {}\n  b: c"] {
        assert!(only_error(text).message.starts_with(document::SYNTAX_ERROR), "{text}");
    }
}
