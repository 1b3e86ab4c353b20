//! API keys that another software made.

use std::collections::BTreeMap;

use serde::Serialize;
use tollgate_api::keys::{judge_count, judge_field, judge_text};
use tollgate_api::placeholder::Placeholder;
use tollgate_config::{Issue, Issues, excerpt};

/// Keys of one file.
pub(super) const KEYS_MAX: usize = 1_000_000;

/// The keys of a file.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    pub(crate) keys: Vec<Key>,
    /// What was not taken over.
    pub(crate) notes: Vec<String>,
}

/// One of them.
pub(crate) struct Key {
    /// Where it stands, from 1.
    pub(crate) line: u64,
    /// Its text.
    pub(crate) key: String,
    /// What is known of it.
    pub(crate) of: Of,
}

/// Without its text.
impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Key").field("of", &self.of).finish_non_exhaustive()
    }
}

/// What is known of a key, as the admin API takes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Of {
    pub(crate) client: String,
    pub(crate) name: String,
    pub(crate) user: String,
    pub(crate) tier: String,
    pub(crate) roles: Vec<String>,
    pub(crate) scopes: Vec<String>,
    pub(crate) expires_seconds: u64,
}

impl Of {
    /// What is wrong with a key, with its client.
    pub(crate) fn told(&self, why: &str) -> String {
        match self.client.as_str() {
            "" => why.to_owned(),
            client => format!("{why} (client `{}`)", excerpt(client)),
        }
    }
}

/// No more than there may be, and each the key of one client.
pub(super) fn bounded(source: &str, keys: &[Key], issues: &mut Issues) {
    let mut clients = BTreeMap::new();
    for Key { key, of, line } in keys {
        let first = *clients.entry(key).or_insert(&of.client);
        if *first != of.client {
            let message = format!(
                "line {line}: `{}` and `{}` have the same key: whose is it?",
                excerpt(first),
                excerpt(&of.client)
            );
            issues.push(Issue::with_file(source, message));
        }
    }
    if keys.len() > KEYS_MAX {
        let message = format!("has more than {KEYS_MAX} keys: import it in parts");
        issues.push(Issue::with_file(source, message));
    }
}

/// Whether a node would take a key, and nothing that is known of it is a placeholder.
///
/// # Errors
/// Why not, and whose key it is; never with the key.
pub(super) fn judge(key: &Key, takes_placeholders: bool) -> Result<(), String> {
    judge_text(&key.key, takes_placeholders)
        .and_then(|()| judge_known(&key.of, takes_placeholders))
        .map_err(|why| key.of.told(&why))
}

fn judge_known(of: &Of, takes_placeholders: bool) -> Result<(), String> {
    let Of { client, name, user, tier, roles, scopes, .. } = of;
    judge_count("roles", roles.len())?;
    judge_count("scopes", scopes.len())?;
    let texts = [("client", client), ("name", name), ("user", user), ("tier", tier)].into_iter();
    let roles = roles.iter().map(|role| ("roles", role));
    let scopes = scopes.iter().map(|scope| ("scopes", scope));
    for (field, text) in texts.chain(roles).chain(scopes) {
        judge_field(field, text)?;
        let placeholder = Placeholder::of_template(text).filter(|_| !takes_placeholders);
        if let Some(placeholder) = placeholder {
            return Err(format!("`{field}` {placeholder}"));
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "keys_tests.rs"]
mod tests;
