//! Recognizes the configuration files of other gateways.
//!
//! Each rule needs a key that Tollgate rejects. A file that is partly ported does not match, so
//! that it gets an error for each remaining key.

use super::{ForeignFile, line};
use crate::document::{Node, Position};

const HELP: &str = "run `tollgate init` to create a Tollgate configuration, then see \
                    docs/guides/migrate-from-gateways.md for the equivalent settings";

const APISIX: &str = "an APISIX configuration";
const ENVOY: &str = "an Envoy configuration";
const KONG: &str = "a Kong configuration";
const NGINX: &str = "an nginx configuration";
const TRAEFIK: &str = "a Traefik configuration";

/// Key paths that only one gateway has; `0` is the first element of a list.
const PATHS: [(&str, &[&str]); 4] = [
    (
        ENVOY,
        &[
            "static_resources",
            "staticResources",
            "dynamic_resources",
            "resources.0.@type",
            "filter_chains.0",
            "virtual_hosts.0",
        ],
    ),
    (KONG, &["_format_version", "services.0.routes"]),
    (TRAEFIK, &["http.routers", "http.services", "http.middlewares", "tcp.routers", "entryPoints"]),
    (
        APISIX,
        &[
            "apisix",
            "deployment.role",
            "upstream.nodes",
            "upstreams.0.nodes",
            "routes.0.upstream_id",
        ],
    ),
];

/// Key paths that show that a file is meant for Tollgate.
const OWN_PATHS: [&str; 5] = ["listeners", "limits", "domain", "routes.0.auth", "routes.0.match"];

/// The directives with which nginx's files and their includes begin.
const NGINX_DIRECTIVES: [&str; 7] =
    ["events", "http", "limit_req_zone", "location", "server", "upstream", "worker_processes"];

pub(super) fn detect_in_tree(root: &Node) -> Option<ForeignFile> {
    let find = |paths: &[&str]| paths.iter().find_map(|path| locate(root, path));
    if find(&OWN_PATHS).is_some() {
        return None;
    }
    let found = PATHS.iter().find_map(|(gateway, paths)| Some(file(find(paths)?, gateway)));
    found.or_else(|| {
        find(&["routes.0.plugins", "routes.0.upstream.nodes", "routes.0.service_id"])?;
        Some(file(find(&["routes.0.uri", "routes.0.uris"])?, APISIX))
    })
}

/// Detection for text that is no YAML mapping: nginx's syntax, TOML, or a file with placeholders.
pub(super) fn detect_in_text(text: &str) -> Option<ForeignFile> {
    let mut lines = text.trim_start_matches('\u{feff}').lines().enumerate();
    let is_own =
        |text: &str| ["listeners:", "limits:", "routes:"].iter().any(|it| text.starts_with(it));
    if text.lines().any(is_own) {
        return None;
    }
    lines.find_map(|(index, text)| {
        let starts =
            |prefixes: &[&str]| prefixes.iter().any(|it| text.trim_start().starts_with(it));
        let word = text.trim_start().split([' ', '\t', '{']).next().unwrap_or_default();
        let is_nginx = NGINX_DIRECTIVES.contains(&word) && text.contains(['{', ';']);
        let rules = [
            (is_nginx, NGINX),
            (starts(&["[http.", "[tcp.", "[entryPoints"]), TRAEFIK),
            (text.starts_with("_format_version:"), KONG),
            (text.starts_with("static_resources:"), ENVOY),
        ];
        rules.into_iter().find_map(|(matches, gateway)| matches.then(|| file(line(index), gateway)))
    })
}

fn file(position: Position, gateway: &str) -> ForeignFile {
    let import = match gateway {
        KONG => "; `tollgate keys import` imports the consumers' API keys",
        ENVOY => "; `tollgate import jwt-authn` converts the `jwt_authn` filter",
        _ => "",
    };
    ForeignFile::new(position, gateway, &format!("{HELP}{import}"))
}

fn locate(root: &Node, path: &str) -> Option<Position> {
    let found = path.split('.').try_fold((root.position, root), |(_, node), step| match step {
        "0" => node.element(0),
        key => node.entry(key),
    });
    found.map(|(position, _)| position)
}
