//! Expands the short forms in a `tollgate.yaml`, so that decoding and validation know one form of
//! each value.

pub(crate) mod foreign_keys;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::document::{Document, Kind, Node, Scalar};

/// Top-level keys with this prefix are ignored, as in Compose files: they hold YAML anchors.
pub(crate) const EXTENSION_PREFIX: &str = "x-";

/// Mappings that may be written as the value of one key: `upstream: shop`. In their paths, `*`
/// is any key or index.
pub(crate) const SHORT_FORMS: &[(&str, &str)] = &[
    ("routes.*.upstream", "service"),
    ("routes.*.upstream.fallback", "service"),
    ("routes.*.upstream.mirror", "service"),
    ("routes.*.limits.*", "name"),
    ("route_defaults.limits.*", "name"),
];

/// The addresses on which a process listens, which may be written as `:8000` or `localhost:8000`.
pub(crate) const LISTEN_ADDRESSES: &[&str] = &[
    "listeners.*.address",
    "listeners.edge.additional_addresses.*.address",
    "cluster.listen",
    "cluster.members.*.listeners.*",
    "agent.address",
    "agent.*.address",
    "telemetry.ratelimit_prometheus.address",
];

/// Rewrites `document` in the long forms.
pub(crate) fn normalize(document: &mut Document) {
    let root = &mut document.root;
    if let Kind::Mapping(entries) = &mut root.kind {
        entries
            .retain(|(key, _)| !key.as_text().is_some_and(|key| key.starts_with(EXTENSION_PREFIX)));
    }
    for (pattern, key) in SHORT_FORMS {
        // One name can stand for a list of names.
        let is_word = |text: &str| !text.is_empty() && !text.contains([',', ' ']);
        if let Some(list) = pattern.strip_suffix(".*") {
            visit(root, list, &mut |node| {
                if node.as_text().is_some_and(is_word) && !node.is_null() {
                    node.kind = Kind::Sequence(vec![node.clone()]);
                }
            });
        }
        visit(root, pattern, &mut |node| {
            if node.as_text().is_some() && !node.is_null() {
                let key = Node { kind: text(key), ..*node };
                node.kind = Kind::Mapping(vec![(key, node.clone())]);
            }
        });
    }
    for pattern in LISTEN_ADDRESSES {
        visit(root, pattern, &mut |node| {
            if let Some(address) = node.as_text().and_then(listen_address) {
                node.kind = text(&address.to_string());
            }
        });
    }
    visit(root, "cluster", &mut rename_feature_level_max);
}

/// Reads `feature_level_max` as `max_feature_level`, because the steps of an upgrade tell users to
/// write it. If a file has both, decoding rejects `feature_level_max` as an unknown key.
fn rename_feature_level_max(cluster: &mut Node) {
    if cluster.entry("max_feature_level").is_some() {
        return;
    }
    let Kind::Mapping(entries) = &mut cluster.kind else { return };
    for (key, _) in entries {
        if key.as_text() == Some("feature_level_max") {
            key.kind = text("max_feature_level");
        }
    }
}

/// Parses `IP:PORT`, `localhost:PORT`, or `:PORT` for all interfaces.
pub(crate) fn listen_address(text: &str) -> Option<SocketAddr> {
    match text.rsplit_once(':')? {
        ("", port) => Some((Ipv6Addr::UNSPECIFIED, port.parse().ok()?).into()),
        ("localhost", port) => Some((Ipv4Addr::LOCALHOST, port.parse().ok()?).into()),
        _ => text.parse().ok(),
    }
}

fn text(text: &str) -> Kind {
    Kind::Scalar(Scalar { text: text.into(), plain: true, tag: None })
}

/// Calls `action` on each node that `pattern` leads to.
fn visit(node: &mut Node, pattern: &str, action: &mut dyn FnMut(&mut Node)) {
    let (step, rest) = pattern.split_once('.').unwrap_or((pattern, ""));
    match &mut node.kind {
        _ if step.is_empty() => action(node),
        Kind::Mapping(entries) => {
            for (key, value) in entries {
                if key.as_text().is_some_and(|key| step == "*" || step == key) {
                    visit(value, rest, action);
                }
            }
        }
        Kind::Sequence(elements) if step == "*" => {
            for element in elements {
                visit(element, rest, action);
            }
        }
        Kind::Sequence(_) | Kind::Scalar(_) => {}
    }
}

#[cfg(test)]
mod tests;
