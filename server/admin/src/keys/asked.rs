//! What is asked of API keys, and whether it makes sense.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;
use tollgate_api::keys::{ROTATION_OVERLAP_MAX, judge_count, judge_field};
use tollgate_auth::{Charged, KeyStatus, Number};
use tollgate_config::Rate;
use tollgate_core::time::Wall;
use tollgate_registry::{Change, Wanted};
use tollgate_service::http::v1::Object;

use crate::api::Refused;

/// The body of `POST /v1/keys`.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ApiKeyRequest")]
pub(crate) struct Asked {
    /// The application or customer that it is for. Keys of one client share its limits. Required.
    pub(crate) client: String,
    /// What operators call it.
    pub(crate) name: String,
    /// The user, if it belongs to one.
    pub(crate) user: String,
    /// What decides how much the client may.
    pub(crate) tier: String,
    /// Roles for policies.
    pub(crate) roles: Vec<String>,
    /// What it is given for.
    pub(crate) scopes: Vec<String>,
    /// Numbers of its own for limits that count by `client` or `user`: `{"plan": "500/m"}`.
    pub(crate) limits: BTreeMap<String, Rate>,
    /// How long it counts. 0: it never ends.
    pub(crate) expires_seconds: u64,
}

/// The body of `PATCH /v1/keys/ID`: what is absent stays.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ApiKeyChange")]
pub(crate) struct ChangeAsked {
    /// What operators call it.
    pub(crate) name: Option<String>,
    /// Another tier; empty for none.
    pub(crate) tier: Option<String>,
    /// All of its roles.
    pub(crate) roles: Option<Vec<String>>,
    /// All of its scopes.
    pub(crate) scopes: Option<Vec<String>>,
    /// All numbers of its own.
    pub(crate) limits: Option<BTreeMap<String, Rate>>,
    /// How long it counts from now on. 0: it never ends.
    pub(crate) expires_seconds: Option<u64>,
    /// `active`, `suspended`, or `revoked`, which is for ever.
    pub(crate) status: Option<StatusAsked>,
}

/// Whether a key is to count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ApiKeyStatus")]
pub(crate) enum StatusAsked {
    /// It does.
    Active,
    /// Not now.
    Suspended,
    /// Never again.
    Revoked,
}

/// The body of `POST /v1/keys/ID/rotate`.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ApiKeyRotation")]
pub(crate) struct RotationAsked {
    /// How long the secret before counts beside the new one. Default: 86400, a day. 0: it ends at once.
    #[schemars(range(max = ROTATION_OVERLAP_MAX.as_secs()))]
    pub(crate) overlap_seconds: Option<u64>,
}

/// The body of `POST /v1/keys/import`: at most 1000 keys that were made elsewhere.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ApiKeyImport")]
pub(crate) struct ImportAsked {
    /// The keys.
    pub(crate) keys: Vec<ImportedAsked>,
    /// Whether texts are taken, too, that look as if somebody was to replace them: `$KEY`, `<your-key>`.
    #[serde(default)]
    pub(crate) allow_placeholders: bool,
}

/// A key that was made elsewhere.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ImportedApiKey")]
pub(crate) struct ImportedAsked {
    /// Its text, to the letter: 8 to 1024 printable characters without a space or a comma.
    pub(crate) key: String,
    /// What is known of it.
    pub(crate) of: Asked,
}

/// Without its text.
impl std::fmt::Debug for ImportedAsked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ImportedAsked").field("of", &self.of).finish_non_exhaustive()
    }
}

impl From<StatusAsked> for KeyStatus {
    fn from(asked: StatusAsked) -> Self {
        match asked {
            StatusAsked::Active => Self::Active,
            StatusAsked::Suspended => Self::Suspended,
            StatusAsked::Revoked => Self::Revoked,
        }
    }
}

/// What a limit may be given numbers for, as the active configuration has it.
pub(super) struct Judged<'a> {
    pub(super) personal: &'a [Charged],
    pub(super) now: Wall,
}

impl Judged<'_> {
    pub(super) fn wanted(&self, asked: Asked) -> Result<Wanted, Refused> {
        let Asked { client, name, user, tier, roles, scopes, limits, expires_seconds } = asked;
        if client.is_empty() {
            return Err(Refused::bad_request("`client` is missing: whose key is it?".to_owned()));
        }
        Ok(Wanted {
            name: text("name", name)?,
            client: text("client", client)?,
            user: optional("user", user)?,
            tier: optional("tier", tier)?,
            roles: texts("roles", roles)?,
            scopes: texts("scopes", scopes)?,
            numbers: self.numbers(limits)?,
            expires: self.expires(expires_seconds),
        })
    }

    pub(super) fn change(&self, asked: ChangeAsked) -> Result<Change, Refused> {
        let ChangeAsked { name, tier, roles, scopes, limits, expires_seconds, status } = asked;
        Ok(Change {
            name: name.map(|name| text("name", name)).transpose()?,
            tier: tier.map(|tier| optional("tier", tier)).transpose()?,
            roles: roles.map(|roles| texts("roles", roles)).transpose()?,
            scopes: scopes.map(|scopes| texts("scopes", scopes)).transpose()?,
            numbers: limits.map(|limits| self.numbers(limits)).transpose()?,
            expires: expires_seconds.map(|seconds| self.expires(seconds)),
            status: status.map(KeyStatus::from),
        })
    }

    fn expires(&self, seconds: u64) -> Option<Wall> {
        (seconds > 0).then(|| self.now.plus(Duration::from_secs(seconds)))
    }

    fn numbers(&self, limits: BTreeMap<String, Rate>) -> Result<Vec<Number>, Refused> {
        is_listed("limits", limits.len())?;
        let number = |(limit, Rate { hits, per }): (String, Rate)| {
            let Some(charged) = self.personal.iter().find(|one| *one.name == *limit) else {
                let known: Vec<_> = self.personal.iter().map(|one| &*one.name).collect();
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(Refused::bad_request(format!(
                    "`{limit}` is no limit that counts by `client` or `user`; there are: {known}"
                )));
            };
            let number = Number { limit: limit.into(), hits, per };
            if !charged.takes(&number) {
                let window =
                    charged.quota.map_or(per, |quota| Duration::from_nanos(quota.window.nanos()));
                let right = Rate { hits, per: window };
                return Err(Refused::bad_request(format!(
                    "`{}` has a window of its own: say a number as {right}",
                    number.limit
                )));
            }
            Ok(number)
        };
        limits.into_iter().map(number).collect()
    }
}

fn text(field: &str, text: String) -> Result<Box<str>, Refused> {
    judge_field(field, &text).map_err(Refused::bad_request)?;
    Ok(text.into())
}

fn optional(field: &str, value: String) -> Result<Option<Box<str>>, Refused> {
    text(field, value).map(|text| (!text.is_empty()).then_some(text))
}

fn texts(field: &str, values: Vec<String>) -> Result<Vec<Box<str>>, Refused> {
    is_listed(field, values.len())?;
    values.into_iter().map(|value| text(field, value)).collect()
}

fn is_listed(field: &str, count: usize) -> Result<(), Refused> {
    judge_count(field, count).map_err(Refused::bad_request)
}

pub(crate) fn read<'a, T: Deserialize<'a>>(body: &'a [u8], what: &str) -> Result<T, Refused> {
    // A body that is not there asks for nothing in particular.
    let body = if body.is_empty() { b"{}" } else { body };
    let read = serde_json::from_slice::<Object<T>>(body);
    // What is wrong is told without what stands there: it may be a key.
    read.map(|Object(asked)| asked).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        let why = if error.is_data() { shown(&error) } else { "this is no JSON".to_owned() };
        Refused::bad_request(format!("{what}: line {line}, column {column}: {why}"))
    })
}

/// The words of an error, up to a value that it repeats.
fn shown(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let end = text.find(" at line ").unwrap_or(text.len());
    match text[..end].split_once("string \"") {
        Some((before, rest)) => {
            let after = rest.rsplit_once('"').map_or("", |(_, after)| after);
            format!("{before}another text{after}")
        }
        None => text[..end].to_owned(),
    }
}
