//! Refuses a write that names something which the configuration lacks.
//!
//! Such a write has no effect, and a script reads only its status. A name that comes later goes into
//! the file first. Clients and users are not checked, because they need no record.

use tollgate_auth::Issuer;
use tollgate_config::excerpt;
use tollgate_service::snapshot::ActiveConfig;

use crate::error::{ApiError, ApiResult};
use crate::warnings::{self, help_unless_known};

pub(crate) fn require_tier(active: &ActiveConfig, name: &str) -> ApiResult<()> {
    let authorization = &active.authorization;
    let name = authorization.renames.tiers.current(name);
    let known = authorization.tiers.iter().map(AsRef::as_ref);
    let Some(help) = help_unless_known("tier", name, known) else { return Ok(()) };
    let name = excerpt(name);
    Err(ApiError::bad_request(format!(
        "unknown tier `{name}`; for a new tier, first add `{name}: {{}}` to `tiers`; {help}"
    )))
}

pub(crate) fn require_provider(active: &ActiveConfig, name: &str) -> ApiResult<()> {
    refuse(warnings::provider(active, name))
}

pub(crate) fn require_limit(active: &ActiveConfig, name: &str) -> ApiResult<()> {
    refuse(warnings::limit_name(active, name))
}

/// Refuses an issuer whose tokens no provider accepts. `records` names what is written.
pub(crate) fn require_issuer(active: &ActiveConfig, records: &str, issuer: &str) -> ApiResult<()> {
    let issuers = &active.authorization.issuers;
    // A provider without `issuer` takes any, but another spelling of a known one is a mistake.
    let plain = |text: &str| text.trim_end_matches('/').to_ascii_lowercase();
    let resembles = |known: &Issuer| plain(known.as_str()) == plain(issuer);
    match issuers.iter().find(|known| resembles(known)) {
        _ if issuers.iter().any(|known| known.matches(issuer)) => Ok(()),
        None if issuers.iter().any(|known| !known.is_named()) => Ok(()),
        Some(known) if known.as_str() != issuer => Err(ApiError::bad_request(format!(
            "no provider has the issuer `{issuer}`; did you mean `{}`?",
            known.as_str()
        ))),
        _ => refuse(warnings::issuer(active, records, issuer)),
    }
}

/// Turns the finding that a write has no effect into its error.
pub(crate) fn refuse(finding: Option<String>) -> ApiResult<()> {
    finding.map_or(Ok(()), |message| Err(ApiError::bad_request(message)))
}
