//! Advice for an unknown key, which may be another product's, mistyped, or in the wrong section.

use crate::document::KeyPath;
use crate::schema;
use crate::spelling::{EXTENSION_PREFIX, foreign_keys};
use crate::suggest::{letters, nearest};

pub(crate) const NO_SUCH_SETTING: &str = "Tollgate has no setting of this name; remove it, or look up its \
                               equivalent in docs/guides/migrate-from-gateways.md";

/// How to replace an unknown key.
pub(super) struct Advice {
    /// The key of the same mapping that was most likely meant.
    pub(super) key: Option<&'static str>,
    pub(super) help: String,
}

impl Advice {
    /// `path` ends in the unknown key, and `known` has the keys of its mapping.
    pub(super) fn new(path: &KeyPath<'_>, known: &'static [&'static str]) -> Self {
        let (section, word) = &schema::section_and_key(path);
        let here = |name: &str| known.iter().copied().find(|key| *key == name);
        let listed = format!("valid keys here: {}", known.join(", "));
        let meant =
            |key| Self { key: Some(key), help: format!("did you mean `{key}`? ({listed})") };
        let elsewhere = |help: String| Self { key: None, help: format!("{help} ({listed})") };
        if section.is_empty() && word.starts_with(['.', '_']) {
            return elsewhere(format!(
                "a key that only holds anchors starts with `{EXTENSION_PREFIX}`"
            ));
        }
        let plain = letters(word);
        if let Some(key) = known.iter().copied().find(|key| letters(key) == plain) {
            return meant(key);
        }
        if let Some(help) = foreign_keys::section_advice(path) {
            let key =
                help.strip_prefix("use the key `").and_then(|rest| rest.split(['`', '.']).next());
            return Self { key: key.and_then(here), help: help.to_owned() };
        }
        // An equivalent in this very mapping is better than one in a mapping below it.
        let equivalents = foreign_keys::equivalents(word).filter_map(|equivalent| {
            let mut steps = equivalent.path.rsplit('.').enumerate();
            let found =
                steps.find_map(|(depth, step)| Some((depth, here(step.trim_end_matches("[]"))?)));
            found.map(|(depth, key)| (depth, key, equivalent))
        });
        if let Some((_, key, equivalent)) = equivalents.min_by_key(|(depth, ..)| *depth) {
            return Self { key: Some(key), help: equivalent.to_string() };
        }
        let near = nearest(word, known.iter().copied());
        // `port` is one letter from `cert`: only a plural outweighs a key that exists elsewhere.
        let is_plural =
            |key: &&str| letters(key).trim_end_matches('s') == plain.trim_end_matches('s');
        if let Some(key) = near.filter(is_plural) {
            return meant(key);
        }
        if let Some(equivalent) = foreign_keys::equivalents(word).next() {
            return elsewhere(equivalent.to_string());
        }
        if let Some(help) = foreign_keys::unsupported(word) {
            return Self { key: None, help: help.to_owned() };
        }
        let below = schema::paths_of(word, &format!("{section}."));
        if !below.is_empty() {
            return elsewhere(format!("move this key to `{}`", below.join("` or `")));
        }
        let paths = schema::paths_of(word, "");
        if !paths.is_empty() {
            let paths = paths.join("`, `");
            return elsewhere(format!("this section has no such setting, but see `{paths}`"));
        }
        // The start of exactly one key, as `max_open` is of `max_open_time`.
        let mut longer = known.iter().copied().filter(|key| key.starts_with(&format!("{word}_")));
        let near = near.or(longer.next().filter(|_| longer.next().is_none()));
        near.map_or_else(|| elsewhere(NO_SUCH_SETTING.to_owned()), meant)
    }
}
