//! Validates `authorization.api_keys`.

use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::minted::{PREFIX_BYTES_MAX, is_prefix};
use tollgate_auth::{ApiKeySettings, PEPPER_BYTES_MIN, PEPPERS_MAX, Peppers};

use super::{Field, names};
use crate::authorization::{InvalidKeyLimit, NameKind, Provider};
use crate::quantity::{HumanDuration, Rate};
use crate::raw::lengths::PROVIDER_LIST_MAX;
use crate::raw::{RawAuthorization, RawRevokedKey, WRONG_KEYS_WINDOW};
use crate::report::excerpt;
use crate::validate::secret::resolve_secret;
use crate::{BillingGrants, IssueSettings, NamePattern};

/// The settings for issuing keys, and those shared by all API key providers, with the name left
/// empty.
pub(super) fn validate(
    root: &Field<'_>,
    raw: &RawAuthorization,
    base_dir: &Path,
) -> (IssueSettings, ApiKeySettings) {
    let section = root.key("authorization");
    let max = section.key("max_staleness").duration(raw.max_staleness);
    let section = section.key("api_keys");
    let raw = &raw.api_keys;
    if !is_prefix(&raw.prefix) {
        let message = format!(
            "invalid API key prefix `{}`: expected 1 to {PREFIX_BYTES_MAX} letters and digits, \
             optionally separated by `_`",
            excerpt(&raw.prefix)
        );
        section.key("prefix").error(message);
    }
    let peppers = Arc::new(peppers(&section.key("peppers"), &raw.peppers, base_dir));
    let settings = ApiKeySettings {
        provider: "".into(),
        prefix: raw.prefix.as_str().into(),
        peppers: Arc::clone(&peppers),
        staleness_max: (max > Duration::ZERO).then_some(max),
        is_revoked_unknown: raw.revoked == RawRevokedKey::Unauthenticated,
    };
    (IssueSettings { prefix: raw.prefix.as_str().into(), peppers }, settings)
}

/// What the role `billing` may put into keys.
pub(super) fn billing_grants(
    root: &Field<'_>,
    raw: &RawAuthorization,
    providers: &[Provider],
) -> BillingGrants {
    let section = root.key("authorization");
    let section = section.key("api_keys");
    let section = section.key("billing_grants");
    let raw = &raw.api_keys.billing_grants;
    let patterns = |key: &str, list: &[String]| {
        let field = section.key(key);
        field.check_len(list.len(), PROVIDER_LIST_MAX);
        field.parse_items(list, "a name, which may end in `*`", NamePattern::parse)
    };
    BillingGrants {
        roles: patterns("roles", &raw.roles),
        scopes: patterns("scopes", &raw.scopes),
        users: patterns("users", &raw.users),
        foreign_clients: names::prefixes(providers, NameKind::Client),
    }
}

/// How many invalid keys an address may present before it is throttled; `None` for no limit.
pub(super) fn wrong_keys_max(root: &Field<'_>, raw: Rate) -> Option<InvalidKeyLimit> {
    let (min, max) = WRONG_KEYS_WINDOW;
    if !(min..=max).contains(&raw.per) {
        let (min, max) = (HumanDuration(min), HumanDuration(max));
        let message = format!(
            "the period of `invalid_key_rate` must be between {min} and {max}, found `{raw}`"
        );
        let section = root.key("authorization");
        let section = section.key("api_keys");
        section.key("invalid_key_rate").error(message);
    }
    NonZeroU32::new(raw.hits.try_into().unwrap_or(u32::MAX))
        .map(|keys| InvalidKeyLimit { keys, per: raw.per })
}

fn peppers(field: &Field<'_>, raw: &[String], base_dir: &Path) -> Peppers {
    field.check_len(raw.len(), PEPPERS_MAX);
    let mut peppers = Vec::new();
    for (index, text) in raw.iter().enumerate().take(PEPPERS_MAX) {
        let pepper = resolve_secret(field, text, base_dir).and_then(|bytes| match bytes.len() {
            PEPPER_BYTES_MIN.. => Ok(bytes),
            found => Err(format!(
                "an API key pepper must be at least {PEPPER_BYTES_MIN} bytes, found {found}"
            )),
        });
        match pepper {
            Ok(pepper) => peppers.push(pepper),
            Err(message) => {
                let help = "generate a pepper with `openssl rand -hex 32 > pepper`, and write \
                            `${file:pepper}`";
                field.index(index).error_with_help(message, Some(help));
            }
        }
    }
    Peppers::new(&peppers)
}
