//! Finds labels by a text whose `key=value` words may be spelled as a client sent them.

use tollgate_core::address::{self, IP_KEY};
use tollgate_core::limit::NAMED_KEY;
use tollgate_service::snapshot::ActiveConfig;

use super::label_contains;

/// The text of a search, and its spelling in each limit that has another.
pub(super) struct LabelText<'a> {
    text: &'a str,
    respelled: Vec<Respelled>,
}

struct Respelled {
    /// The part of a label that names the limit.
    limit: String,
    text: String,
}

impl<'a> LabelText<'a> {
    pub(super) fn new(active: &ActiveConfig, text: &'a str) -> Self {
        let sources = &active.authorization.value_sources;
        let mut respelled = Vec::new();
        for limit in &active.authorization.named {
            let respell = |word: &str| {
                let name = word.strip_prefix(NAMED_KEY).and_then(|it| it.strip_prefix('='));
                if limit.has_name(name.unwrap_or(word)) {
                    let key = word.strip_suffix(name.unwrap_or(word))?;
                    return Some(format!("{key}{}", limit.stored_name()));
                }
                let (key, value) = word.split_once('=')?;
                if key == IP_KEY
                    && let Ok(address) = value.parse()
                {
                    return Some(format!("{key}={}", address::counted(address)));
                }
                Some(format!("{key}={}", sources.respell(&limit.name, key, value)?))
            };
            let words =
                text.split(' ').map(|word| respell(word).unwrap_or_else(|| word.to_owned()));
            let counted = words.collect::<Vec<_>>().join(" ");
            if counted != text {
                let limit = format!("{NAMED_KEY}={} ", limit.stored_name());
                respelled.push(Respelled { limit, text: counted });
            }
        }
        Self { text, respelled }
    }

    pub(super) fn matches(&self, label: &str) -> bool {
        let has = |part: &str| label_contains(label, part);
        has(self.text) || self.respelled.iter().any(|it| has(&it.limit) && has(&it.text))
    }
}
