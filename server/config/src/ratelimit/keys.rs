//! The reference's first validation pass: key names and value types at any depth.
//!
//! Keys are checked against one flat list, so a key in the wrong place passes here; see `rules`.

use super::error_loading;
use super::go_yaml::{GoScalar, go_format};
use crate::document::{Document, KeyPath, Kind, Node};
use crate::report::{Issues, excerpt};

/// Every key of the reference's.
const REFERENCE_KEYS: [&str; 16] = [
    "domain",
    "key",
    "value",
    "descriptors",
    "rate_limit",
    "unit",
    "requests_per_unit",
    "unlimited",
    "shadow_mode",
    "quota_mode",
    "name",
    "replaces",
    "detailed_metric",
    "value_to_metric",
    "share_threshold",
    "metadata",
];

/// Keys that the reference does not have.
pub(super) const EXTENSION_KEYS: [&str; 14] = [
    "algorithm",
    "atomic",
    "burst",
    "initial_state",
    "limit",
    "max",
    "mode",
    "on_unavailable",
    "penalty",
    "overdraft",
    "rate_limits",
    "response_headers",
    "unit_multiplier",
    "window",
];

/// Every key of a rate-limit file, at any depth.
pub(crate) fn all_keys<'a>() -> impl Iterator<Item = &'a str> {
    REFERENCE_KEYS.into_iter().chain(EXTENSION_KEYS)
}

/// Adds what is wrong to `issues`.
pub(super) fn check(document: &Document, issues: &mut Issues) {
    let root = &document.root;
    if root.is_null() {
        return;
    }
    match &root.kind {
        Kind::Mapping(entries) => KeyChecker { document, issues }.mapping(entries, &KeyPath::Root),
        Kind::Scalar(_) | Kind::Sequence(_) => {
            let message = error_loading(&format!("expected a mapping, found {}", root.describe()));
            issues.push(document.issue(&KeyPath::Root, message));
        }
    }
}

struct KeyChecker<'a> {
    document: &'a Document,
    issues: &'a mut Issues,
}

impl KeyChecker<'_> {
    fn mapping(&mut self, entries: &[(Node, Node)], key_path: &KeyPath<'_>) {
        for (key, value) in entries {
            let Some(name) = text(key) else {
                self.report_non_string(key, key_path);
                continue;
            };
            let key_path = key_path.key(name);
            if !REFERENCE_KEYS.contains(&name) && !EXTENSION_KEYS.contains(&name) {
                self.report_unknown(key, name, &key_path);
            } else if name != "metadata" {
                self.value(value, key, &key_path);
            }
        }
    }

    fn report_non_string(&mut self, key: &Node, key_path: &KeyPath<'_>) {
        self.issues.push_with(|| {
            let message = format!("config error, key is not of type string: {}", go_format(key));
            let key_path = key_path.key(key.as_text().unwrap_or("?"));
            self.document.issue_at(key.position, &key_path, message)
        });
    }

    fn report_unknown(&mut self, key: &Node, name: &str, key_path: &KeyPath<'_>) {
        self.issues.push_with(|| {
            let message = format!("config error, unknown key '{}'", excerpt(name));
            let issue = self.document.issue_at(key.position, key_path, message);
            issue.with_suggestion(name, all_keys())
        });
    }

    fn value(&mut self, value: &Node, key: &Node, key_path: &KeyPath<'_>) {
        match &value.kind {
            Kind::Mapping(entries) => self.mapping(entries, key_path),
            Kind::Sequence(elements) => {
                for (index, element) in elements.iter().enumerate() {
                    self.element(element, &key_path.index(index));
                }
            }
            Kind::Scalar(scalar) if GoScalar::resolve(scalar) == GoScalar::Number => {
                self.issues.push_with(|| {
                    let position = value.position_under(key);
                    let issue = self.document.issue_at(position, key_path, "error checking config");
                    let found = excerpt(&scalar.text);
                    issue.with_help(format!(
                        "`{found}` is not a 64-bit integer; put it in quotes to use it as a string"
                    ))
                });
            }
            Kind::Scalar(_) => {}
        }
    }

    fn element(&mut self, element: &Node, key_path: &KeyPath<'_>) {
        if let Kind::Mapping(entries) = &element.kind {
            return self.mapping(entries, key_path);
        }
        self.issues.push_with(|| {
            let message = format!(
                "config error, yaml file contains list of type other than map: {}",
                go_format(element)
            );
            self.document.issue_at(element.position, key_path, message)
        });
    }
}

/// The key's text, if the reference parses it as a string.
fn text(key: &Node) -> Option<&str> {
    match &key.kind {
        Kind::Scalar(scalar) => match GoScalar::resolve(scalar) {
            GoScalar::Text(text) => Some(text),
            GoScalar::Null | GoScalar::Boolean(_) | GoScalar::Integer(_) | GoScalar::Number => None,
        },
        Kind::Sequence(_) | Kind::Mapping(_) => None,
    }
}
