//! API keys issued by other software.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_admin_api::keys::{
    ExternalSecret, KeyDigest, validate_count, validate_field, validate_secret,
};
use tollgate_admin_api::op::CreateKeyRequest;
use tollgate_admin_api::placeholder::Placeholder;
use tollgate_config::{Issue, Issues, Report, excerpt};

use super::missing::{is_missing, may_be_missing};

/// Keys of one file.
pub(super) const KEYS_MAX: usize = 1_000_000;

/// The keys of a file.
#[derive(Default)]
pub(crate) struct KeyFile {
    pub(crate) keys: Vec<KeyEntry>,
    /// Notes on the entries that were not imported.
    pub(crate) notes: Vec<String>,
    /// The blocked and expired keys.
    inactive: BTreeSet<KeyDigest>,
    /// The notes that are given only for their first line.
    noted: BTreeSet<String>,
}

impl KeyFile {
    /// Adds an active key, without the markers for missing values.
    ///
    /// # Errors
    /// As for [`validate_key`].
    pub(super) fn add(
        &mut self,
        mut key: KeyEntry,
        allow_placeholders: bool,
    ) -> Result<(), String> {
        for (field, text) in [("key", key.text()), ("client", key.metadata.client.as_str())] {
            if is_missing(text) && !allow_placeholders {
                return Err(format!(
                    "`{field}` is `{text}`, which marks a missing value; fill it in, or remove the \
                     entry"
                ));
            }
        }
        let KeyMetadata { client, name, user, tier, roles, scopes, .. } = &mut key.metadata;
        let mut is_kept = |field: &str, text: &str| {
            let is_kept = field == "client" || !is_missing(text);
            if may_be_missing(text) {
                let effect =
                    if is_kept { "a name; remove it if it marks a missing value" } else { "empty" };
                self.note_once(key.line, format!("`{text}` in `{field}` is read as {effect}"));
            }
            is_kept
        };
        for (field, text) in [("client", client), ("name", name), ("user", user), ("tier", tier)] {
            if !is_kept(field, text) {
                text.clear();
            }
        }
        roles.retain(|role| is_kept("roles", role));
        scopes.retain(|scope| is_kept("scopes", scope));
        validate_key(&key, allow_placeholders)?;
        self.keys.push(key);
        Ok(())
    }

    /// Adds a note that may hold for many lines.
    pub(super) fn note_once(&mut self, line: u64, note: String) {
        if !self.noted.contains(&note) {
            self.notes.push(format!("line {line} and below: {note}"));
            self.noted.insert(note);
        }
    }

    /// Notes that a key is not imported, because it did not work in the other system.
    pub(super) fn skip(&mut self, key: &KeyEntry, reason: &str) {
        self.notes.push(key.note(&format!("skipped key: {reason}")));
        self.inactive.insert(key.key.digest());
    }

    /// Whether the file has any key, active or not.
    pub(super) fn has_keys(&self) -> bool {
        !self.keys.is_empty() || !self.inactive.is_empty()
    }

    /// Removes the keys that the file has a second time, and returns the file unless it is invalid.
    pub(super) fn finish(mut self, source: &str, mut issues: Issues) -> Result<Self, Report> {
        if self.keys.len() > KEYS_MAX {
            let message =
                format!("the file has more than {KEYS_MAX} keys; split it into smaller files");
            return Err(Issue::with_file(source, message).into());
        }
        validate_all(source, &self.keys, &mut issues);
        let mut first_lines = BTreeMap::new();
        let inactive = std::mem::take(&mut self.inactive);
        self.keys.retain(|key| {
            let digest = key.key.digest();
            let reason = match first_lines.get(&digest) {
                _ if inactive.contains(&digest) => {
                    "another entry marks the same key as inactive".to_owned()
                }
                Some(line) => format!("duplicate of the key on line {line}"),
                None => return first_lines.insert(digest, key.line).is_none(),
            };
            self.notes.push(key.note(&format!("skipped key: {reason}")));
            false
        });
        issues.into_report().map_or(Ok(self), Err)
    }
}

// Without the texts of keys.
tollgate_core::partial_debug!(KeyFile { keys, notes, .. });

/// One key of a file.
pub(crate) struct KeyEntry {
    /// The line in the file, counted from 1.
    pub(crate) line: u64,
    pub(crate) key: ExternalSecret,
    pub(crate) metadata: KeyMetadata,
}

impl KeyEntry {
    /// The key as clients send it; empty if the file has only its hash.
    pub(super) fn text(&self) -> &str {
        match &self.key {
            ExternalSecret::Text(text) => text,
            ExternalSecret::Sha256(_) => "",
        }
    }

    /// A note about this key, with its line and client.
    pub(super) fn note(&self, text: &str) -> String {
        format!("line {}: {}", self.line, self.metadata.with_client(text))
    }

    /// Lets the key expire after so many seconds, unless it expires sooner.
    pub(super) fn expire_within(&mut self, seconds: u64) {
        let own = &mut self.metadata.expires_seconds;
        *own = if *own == 0 { seconds } else { seconds.min(*own) };
    }
}

/// Omits the secret.
impl std::fmt::Debug for KeyEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyEntry").field("of", &self.metadata).finish_non_exhaustive()
    }
}

/// A key's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyMetadata {
    pub(crate) client: String,
    pub(crate) name: String,
    pub(crate) user: String,
    pub(crate) tier: String,
    pub(crate) roles: Vec<String>,
    pub(crate) scopes: Vec<String>,
    pub(crate) expires_seconds: u64,
    pub(crate) allow_from: Vec<String>,
}

impl KeyMetadata {
    /// The attributes as the admin API takes them.
    pub(crate) fn to_request(&self, default_tier: &str) -> CreateKeyRequest {
        let Self { client, name, user, tier, roles, scopes, expires_seconds, allow_from } =
            self.clone();
        let tier = if tier.is_empty() { default_tier.to_owned() } else { tier };
        let rest = CreateKeyRequest::default();
        CreateKeyRequest {
            client,
            name,
            user,
            tier,
            roles,
            scopes,
            expires_seconds,
            allow_from,
            ..rest
        }
    }

    /// Appends the client's name to an error message.
    pub(crate) fn with_client(&self, reason: &str) -> String {
        match self.client.as_str() {
            "" => reason.to_owned(),
            client => format!("{reason} (client `{}`)", excerpt(client)),
        }
    }
}

/// Checks that no two clients share a key.
fn validate_all(source: &str, keys: &[KeyEntry], issues: &mut Issues) {
    let mut clients = BTreeMap::new();
    for KeyEntry { key, metadata, line } in keys {
        let first = *clients.entry(key.digest()).or_insert(&metadata.client);
        if *first != metadata.client {
            let message = format!(
                "line {line}: clients `{}` and `{}` have the same API key; remove one entry",
                excerpt(first),
                excerpt(&metadata.client)
            );
            issues.push(Issue::with_file(source, message));
        }
    }
}

/// Checks that a node would accept the key and that none of its fields is a placeholder.
///
/// # Errors
/// The reason and the key's client, never the key.
fn validate_key(key: &KeyEntry, allow_placeholders: bool) -> Result<(), String> {
    validate_secret(&key.key, allow_placeholders)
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
