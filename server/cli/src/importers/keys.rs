//! API keys issued by other software.

use std::collections::BTreeMap;

use serde::Serialize;
use tollgate_api::keys::{validate_count, validate_field, validate_key_text};
use tollgate_api::placeholder::Placeholder;
use tollgate_config::{Issue, Issues, excerpt};

/// Keys of one file.
pub(super) const KEYS_MAX: usize = 1_000_000;

/// The keys of a file.
#[derive(Debug, Default)]
pub(crate) struct KeyFile {
    pub(crate) keys: Vec<KeyEntry>,
    /// What was not imported.
    pub(crate) notes: Vec<String>,
}

/// One key of a file.
pub(crate) struct KeyEntry {
    /// Its line, counted from 1.
    pub(crate) line: u64,
    /// Its text.
    pub(crate) key: String,
    /// Its metadata.
    pub(crate) metadata: KeyMetadata,
}

/// Without its text.
impl std::fmt::Debug for KeyEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyEntry").field("of", &self.metadata).finish_non_exhaustive()
    }
}

/// A key's metadata, as the admin API takes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct KeyMetadata {
    pub(crate) client: String,
    pub(crate) name: String,
    pub(crate) user: String,
    pub(crate) tier: String,
    pub(crate) roles: Vec<String>,
    pub(crate) scopes: Vec<String>,
    pub(crate) expires_seconds: u64,
}

impl KeyMetadata {
    /// Appends the client's name to an error message.
    pub(crate) fn with_client(&self, reason: &str) -> String {
        match self.client.as_str() {
            "" => reason.to_owned(),
            client => format!("{reason} (client `{}`)", excerpt(client)),
        }
    }
}

/// Checks the number of keys, and that no two clients share one.
pub(super) fn validate_all(source: &str, keys: &[KeyEntry], issues: &mut Issues) {
    let mut clients = BTreeMap::new();
    for KeyEntry { key, metadata, line } in keys {
        let first = *clients.entry(key).or_insert(&metadata.client);
        if *first != metadata.client {
            let message = format!(
                "line {line}: `{}` and `{}` have the same key: whose is it?",
                excerpt(first),
                excerpt(&metadata.client)
            );
            issues.push(Issue::with_file(source, message));
        }
    }
    if keys.len() > KEYS_MAX {
        let message = format!("has more than {KEYS_MAX} keys: import it in parts");
        issues.push(Issue::with_file(source, message));
    }
}

/// Checks that a node would accept the key and that none of its fields is a placeholder.
///
/// # Errors
/// The reason and the key's client, never the key.
pub(super) fn validate_key(key: &KeyEntry, allow_placeholders: bool) -> Result<(), String> {
    validate_key_text(&key.key, allow_placeholders)
        .and_then(|()| validate_metadata(&key.metadata, allow_placeholders))
        .map_err(|reason| key.metadata.with_client(&reason))
}

fn validate_metadata(metadata: &KeyMetadata, allow_placeholders: bool) -> Result<(), String> {
    let KeyMetadata { client, name, user, tier, roles, scopes, .. } = metadata;
    validate_count("roles", roles.len())?;
    validate_count("scopes", scopes.len())?;
    let texts = [("client", client), ("name", name), ("user", user), ("tier", tier)].into_iter();
    let roles = roles.iter().map(|role| ("roles", role));
    let scopes = scopes.iter().map(|scope| ("scopes", scope));
    for (field, text) in texts.chain(roles).chain(scopes) {
        validate_field(field, text)?;
        let placeholder = Placeholder::in_template(text).filter(|_| !allow_placeholders);
        if let Some(placeholder) = placeholder {
            return Err(format!("`{field}` {placeholder}"));
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "keys_tests.rs"]
mod tests;
