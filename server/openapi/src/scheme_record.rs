//! What the file of routes remembers of the security schemes, also after the document drops them.
//!
//! Their providers and keys outlive an import, and the import cannot see or change either.

use std::collections::{BTreeMap, BTreeSet};

use crate::google;
use crate::node::Node;

/// Schemes are listed by their own names, such as `shop.admin-key`.
#[derive(Default)]
pub(crate) struct SchemeRecord {
    /// The kind and place of each scheme's credential.
    pub(crate) definitions: BTreeMap<String, String>,
    /// The kinds of keys that some operation has told from another kind.
    pub(crate) separate: BTreeSet<String>,
}

impl SchemeRecord {
    pub(crate) fn read(saved: &Node) -> Self {
        let entries = saved.get("schemes").map_or(&[][..], Node::entries).iter();
        let entries = entries.map(|(name, it)| (name.as_str().to_owned(), it.as_str().to_owned()));
        Self {
            definitions: entries.collect(),
            separate: saved.strings_at("separate").into_iter().collect(),
        }
    }

    pub(crate) fn entries(&self) -> [(&'static str, Option<Node>); 2] {
        let schemes = self.definitions.iter().map(|(name, it)| (&**name, Some(Node::text(it))));
        let separate = Vec::from_iter(&self.separate);
        [
            ("schemes", (!self.definitions.is_empty()).then(|| Node::map(schemes))),
            ("separate", (!separate.is_empty()).then(|| Node::texts(&separate))),
        ]
    }
}

/// The parts of a scheme on which its provider depends.
pub(crate) fn definition(scheme: &Node) -> String {
    let text = |key| scheme.str_at(key).unwrap_or_default();
    if scheme.get("x-google-issuer").is_some() {
        let values = google::KEYS.iter().filter_map(|key| scheme.get(key));
        return values.map(Node::to_string).collect::<Vec<_>>().join(" ");
    }
    let details = match (text("type"), text("in")) {
        ("apiKey", "header") => format!("header {}", text("name").to_ascii_lowercase()),
        ("apiKey", place) => format!("{place} {}", text("name")),
        ("http", _) => {
            let format = if is_jwt(scheme) { " JWT" } else { "" };
            text("scheme").to_ascii_lowercase() + format
        }
        // The same scheme, as OpenAPI 3 writes it.
        ("basic", _) => return "http basic".to_owned(),
        (kind, _) => return kind.to_owned(),
    };
    format!("{} {details}", text("type"))
}

pub(crate) fn is_jwt(scheme: &Node) -> bool {
    scheme.str_at("bearerFormat").is_some_and(|it| it.eq_ignore_ascii_case("jwt"))
}
