//! Rewrites the other accepted spellings in a `tollgate.yaml` to the documented ones.
//!
//! Decoding and validation then know one name for each key. Errors still show the name that the
//! file has.

pub(crate) mod aliases;
pub(crate) mod foreign_keys;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use self::aliases::Alias;
use crate::document::{Document, KeyPath, Kind, Node, Scalar};
use crate::report::{Issue, Issues};

/// Top-level keys with this prefix are ignored, as in Compose files: they hold YAML anchors.
pub(crate) const EXTENSION_PREFIX: &str = "x-";

/// The aliases that a file uses, by the documented path of their key.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsedAliases(BTreeMap<String, Alias>);

impl UsedAliases {
    /// Spells the issue's key path as the file does.
    pub(crate) fn restore(&self, mut issue: Issue) -> Issue {
        let ends: Vec<_> = issue.path.match_indices(['.', '[']).map(|(end, _)| end).collect();
        for end in ends.into_iter().chain([issue.path.len()]).rev() {
            if let Some((alias, name)) = self.0.get(&issue.path[..end]) {
                issue.path.replace_range(end - name.len()..end, alias);
            }
        }
        issue
    }
}

/// Rewrites `document`, and reports each key that is set under both of its names.
pub(crate) fn normalize(document: &mut Document, issues: &mut Issues) -> UsedAliases {
    let root = &mut document.root;
    if let Kind::Mapping(entries) = &mut root.kind {
        entries
            .retain(|(key, _)| !key.as_text().is_some_and(|key| key.starts_with(EXTENSION_PREFIX)));
    }
    for (pattern, key) in aliases::SHORT_FORMS {
        // One name can stand for a list of names.
        let is_word = |text: &str| !text.is_empty() && !text.contains([',', ' ']);
        if let Some(list) = pattern.strip_suffix(".*") {
            visit(root, list, &KeyPath::Root, &mut |node, _| {
                if node.as_text().is_some_and(is_word) && !node.is_null() {
                    node.kind = Kind::Sequence(vec![node.clone()]);
                }
            });
        }
        visit(root, pattern, &KeyPath::Root, &mut |node, _| {
            if node.as_text().is_some() && !node.is_null() {
                let key = Node { kind: text(key), ..*node };
                node.kind = Kind::Mapping(vec![(key, node.clone())]);
            }
        });
    }
    let mut used = UsedAliases::default();
    let mut conflicts = Vec::new();
    let mut rename = |node: &mut Node, parent: &KeyPath<'_>, renamed: Alias| {
        let (Kind::Mapping(entries), (alias, name)) = (&mut node.kind, renamed) else { return };
        let find = |name| entries.iter().position(|(key, _)| key.as_text() == Some(name));
        let Some(index) = find(alias) else { return };
        if find(name).is_none() {
            entries[index].0.kind = text(name);
            used.0.insert(parent.key(name).to_string(), renamed);
            return;
        }
        conflicts.push((entries.remove(index).0.position, parent.key(alias).to_string(), renamed));
    };
    for (patterns, names) in aliases::KEYS {
        for pattern in *patterns {
            visit(root, pattern, &KeyPath::Root, &mut |node, path| {
                for alias in *names {
                    rename(node, path, *alias);
                }
            });
        }
    }
    for pattern in aliases::LISTEN_ADDRESSES {
        visit(root, pattern, &KeyPath::Root, &mut |node, _| {
            if let Some(address) = node.as_text().and_then(listen_address) {
                node.kind = text(&address.to_string());
            }
        });
    }
    for (position, path, (alias, name)) in conflicts {
        issues.push_with(|| {
            let message = format!("`{alias}` and `{name}` are both set, but are the same setting");
            let issue = document.issue_at(position, &KeyPath::Root, message);
            Issue { path, ..issue }.with_help(format!("keep only `{name}`"))
        });
    }
    used
}

/// Parses `IP:PORT`, `localhost:PORT`, or `:PORT` for all interfaces.
pub(crate) fn listen_address(text: &str) -> Option<SocketAddr> {
    match text.rsplit_once(':')? {
        ("", port) => Some((Ipv6Addr::UNSPECIFIED, port.parse().ok()?).into()),
        ("localhost", port) => Some((Ipv4Addr::LOCALHOST, port.parse().ok()?).into()),
        _ => text.parse().ok(),
    }
}

/// The choice that `value` is an alias of, or else `value` itself.
pub(crate) fn documented_value<'a>(value: &'a str, choices: &[&str]) -> &'a str {
    let found =
        aliases::VALUES.iter().find(|(alias, name)| *alias == value && choices.contains(name));
    found.map_or(value, |(_, name)| name)
}

fn text(text: &str) -> Kind {
    Kind::Scalar(Scalar { text: text.into(), plain: true, tag: None })
}

/// Calls `action` on each node that `pattern` leads to.
fn visit(
    node: &mut Node,
    pattern: &str,
    path: &KeyPath<'_>,
    action: &mut dyn FnMut(&mut Node, &KeyPath<'_>),
) {
    let (step, rest) = pattern.split_once('.').unwrap_or((pattern, ""));
    match &mut node.kind {
        _ if step.is_empty() => action(node, path),
        Kind::Mapping(entries) => {
            for (key, value) in entries {
                if let Some(key) = key.as_text().filter(|key| step == "*" || step == *key) {
                    visit(value, rest, &path.key(key), action);
                }
            }
        }
        Kind::Sequence(elements) if step == "*" => {
            for (index, element) in elements.iter_mut().enumerate() {
                visit(element, rest, &path.index(index), action);
            }
        }
        Kind::Sequence(_) | Kind::Scalar(_) => {}
    }
}

#[cfg(test)]
mod tests;
