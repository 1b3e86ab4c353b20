//! The JSON formats of the tokens file and the revocations file.
//!
//! They are separate, so that a restored copy of the tokens file brings no revoked token back.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_admin_api::role::{Permission, Role};
use tollgate_admin_api::tokens::{InvalidName, is_valid_name};
use tollgate_auth::minted::is_id;

use super::token::Digest;
use super::token_set::{TOKEN_SET_MAX, TokenSet};
use super::token_store::TokenRecord;

/// The version of the format that is written.
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Tokens {
    version: u32,
    tokens: Vec<Token>,
}

/// Times are whole seconds since the UNIX epoch.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Token {
    id: String,
    name: String,
    role: Option<Role>,
    permissions: Vec<Permission>,
    secret_sha256: String,
    created: u64,
    expires: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Revocations {
    version: u32,
    /// The original expiry of each, by token ID.
    revoked: BTreeMap<String, Option<u64>>,
}

/// The text of the file of tokens.
pub(super) fn encode_tokens(set: &TokenSet) -> serde_json::Result<Vec<u8>> {
    let tokens = set.tokens.values().map(Token::from_record).collect();
    serde_json::to_vec_pretty(&Tokens { version: VERSION, tokens })
}

/// Reads a `.known` file, which lists tokens' IDs and expiries.
pub(super) fn read_known(bytes: &[u8]) -> Result<BTreeMap<Arc<str>, Option<u64>>, String> {
    check_ids(parse(bytes)?, "the file")
}

/// The text of the file of revocations.
pub(super) fn encode_revoked(set: &TokenSet) -> serde_json::Result<Vec<u8>> {
    let revoked = set.revoked.iter().map(|(id, expiry)| (id.to_string(), *expiry)).collect();
    serde_json::to_vec_pretty(&Revocations { version: VERSION, revoked })
}

/// Reads a file of tokens.
///
/// # Errors
/// If the content is invalid.
pub(super) fn read_tokens(bytes: &[u8]) -> Result<BTreeMap<Arc<str>, TokenRecord>, String> {
    let Tokens { version, tokens } = parse(bytes)?;
    check_version(version)?;
    check_count(tokens.len())?;
    let mut records = BTreeMap::new();
    for record in tokens.into_iter().map(Token::into_record) {
        let record = record?;
        if let Some(twice) = records.insert(Arc::clone(&record.id), record) {
            return Err(format!("duplicate token ID `{}`", twice.id));
        }
    }
    Ok(records)
}

/// Reads a file of revocations.
///
/// # Errors
/// As of [`read_tokens`].
pub(super) fn read_revoked(bytes: &[u8]) -> Result<BTreeMap<Arc<str>, Option<u64>>, String> {
    let Revocations { version, revoked } = parse(bytes)?;
    check_version(version)?;
    check_ids(revoked, "`revoked`")
}

fn check_ids<T>(by_id: BTreeMap<String, T>, place: &str) -> Result<BTreeMap<Arc<str>, T>, String> {
    check_count(by_id.len())?;
    if !by_id.keys().all(|id| is_id(id)) {
        return Err(format!("invalid token ID in {place}: expected 10 letters or digits"));
    }
    Ok(by_id.into_iter().map(|(id, value)| (Arc::from(id), value)).collect())
}

fn parse<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("cannot parse the file: {error}"))
}

fn check_version(version: u32) -> Result<(), String> {
    match version {
        VERSION => Ok(()),
        _ => Err(format!("unsupported `version` {version}: expected {VERSION}")),
    }
}

/// Several members may have filled it at once.
fn check_count(count: usize) -> Result<(), String> {
    let max = 2 * TOKEN_SET_MAX;
    match count {
        _ if count <= max => Ok(()),
        _ => Err(format!("the file must have at most {max} tokens, found {count}")),
    }
}

impl Token {
    fn from_record(record: &TokenRecord) -> Self {
        Self {
            id: record.id.to_string(),
            name: record.name.to_string(),
            role: record.role,
            permissions: record.permissions.iter().collect(),
            secret_sha256: record.digest.to_hex(),
            created: record.created,
            expires: record.expires,
        }
    }

    fn into_record(self) -> Result<TokenRecord, String> {
        if !is_id(&self.id) {
            return Err("invalid token `id`: expected 10 letters or digits".to_owned());
        }
        if !is_valid_name(&self.name) {
            return Err(format!("token `{}`: {InvalidName}", self.id));
        }
        let digest = Digest::parse_hex(&self.secret_sha256).ok_or_else(|| {
            format!(
                "token `{}` has an invalid `secret_sha256`: expected 64 hexadecimal digits",
                self.id
            )
        })?;
        Ok(TokenRecord {
            id: Arc::from(self.id),
            name: Arc::from(self.name),
            role: self.role,
            permissions: self.permissions.into_iter().collect(),
            digest,
            created: self.created,
            expires: self.expires,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(read_tokens(&bytes).is_err() && read_revoked(&bytes).is_err());
        }
    }

    #[test]
    fn revocations_name_tokens_and_nothing_else() {
        let read = |id: &str| {
            read_revoked(format!("{{\"version\": 1, \"revoked\": {{\"{id}\": null}}}}").as_bytes())
        };
        assert!(read("0123456789").is_ok());
        assert!(read("../../etc").unwrap_err().contains("`revoked`"));
    }
}
