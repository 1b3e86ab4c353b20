//! Warnings about values that are valid but probably mistaken: names that refer to nothing, and
//! times in the wrong unit.
//!
//! Queries and stored records get them as warnings. `known_names` refuses a write of such a name.

use tollgate_auth::{Client, Issuer, KeyQuota, LimitAttribute, QuotaOverride};
use tollgate_config::{LEEWAY_MAX, did_you_mean, excerpt, truncate};
use tollgate_core::limit::Unit;
use tollgate_core::plan::INLINE_LABEL;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_service::decide::Decider;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format::rfc3339;

/// Names that a warning lists when none is a close match.
const LISTED_MAX: usize = 5;

const YEAR_SECONDS: u64 = 365 * 24 * 60 * 60;

/// The longest lifetime that is taken at face value. Four days in milliseconds exceed it, and so
/// does any current Unix time.
const LIFETIME_YEARS_MAX: u64 = 10;

/// Warns that the time is in doubt, which has this `effect`.
pub(crate) fn clocks(decider: &Decider, effect: &str) -> Option<String> {
    let time = decider.ledger().time_range();
    time.is_in_doubt().then(|| {
        format!(
            "the clocks disagree on whether it is {} or {}, so {effect}; correct the wrong clock, \
             or start the missing nodes",
            rfc3339(time.earliest),
            rfc3339(time.latest)
        )
    })
}

/// Warns of a tier without quotas. Policies and upstreams may still use it.
pub(crate) fn tier(active: &ActiveConfig, tier: &str) -> Option<String> {
    let tier = active.authorization.renames.tiers.current(tier);
    let tiers = active.authorization.tiers.iter().map(AsRef::as_ref);
    let help = help_unless_known("tier", tier, tiers)?;
    let tier = excerpt(tier);
    Some(format!("unknown tier `{tier}`, so the default quotas apply; {help}"))
}

/// Warns of a key's tier that its client's record replaces.
pub(crate) fn replaced_tier(active: &ActiveConfig, client: &str, own: &str) -> Option<String> {
    let client = active.authorization.client(client)?;
    let tiers = &active.authorization.renames.tiers;
    let tier = Some(tiers.current(client.tier.as_ref()?)).filter(|it| *it != tiers.current(own))?;
    Some(format!(
        "the API key's tier `{}` has no effect, because its client has tier `{}`; omit it, or \
         change the client with `tollgate clients set`",
        excerpt(own),
        excerpt(tier)
    ))
}

/// Warns of each part of a client's record that has no effect, or locks the client out.
pub(crate) fn client(active: &ActiveConfig, client: &Client) -> Vec<String> {
    let authorization = &active.authorization;
    let own_tier = client.tier.iter().filter(|_| !authorization.tiers.is_empty());
    let mut warnings: Vec<_> = own_tier.filter_map(|name| tier(active, name)).collect();
    for QuotaOverride { limit, .. } in &client.quotas {
        if authorization
            .named_limit(limit)
            .and_then(|it| it.quota_for(&[], Some(client), None))
            .is_none()
        {
            let limit = excerpt(limit);
            warnings.push(format!(
                "the quota for `{limit}` has no effect because no limit by `client` has that name and window"
            ));
        }
    }
    let by_client = authorization.named.iter().filter(|it| it.is_keyed_by(&LimitAttribute::Client));
    let mut windows = by_client.filter_map(|limit| Some(limit.quota?.window));
    if client.billing_day.is_some()
        && !windows.any(|it| it.name().is_some() && it.unit() == Unit::Month)
    {
        warnings.push(
            "the billing day has no effect because no limit by `client` has `window: month`"
                .to_owned(),
        );
    }
    warnings.extend(client.providers.iter().filter_map(|name| provider(active, name)));
    if client.providers.is_empty() && !authorization.authorizer.providers().is_empty() {
        warnings
            .push("the client lists no provider, so routes deny all its credentials".to_owned());
    }
    warnings
}

/// Warns of a name that no provider has.
pub(crate) fn provider(active: &ActiveConfig, name: &str) -> Option<String> {
    let name = active.authorization.renames.providers.current(name);
    let providers = active.authorization.authorizer.providers().iter().map(|it| &*it.name);
    let help = help_unless_known("provider", name, providers)?;
    Some(format!("unknown provider `{}`; {help}", excerpt(name)))
}

/// Warns of a name that no limit has.
pub(crate) fn limit_name(active: &ActiveConfig, name: &str) -> Option<String> {
    let name = active.authorization.renames.limits.current(name);
    let help =
        help_unless_known("limit", name, active.authorization.named.iter().map(|it| &*it.name))?;
    Some(format!("unknown limit `{}`; {help}", excerpt(name)))
}

/// Warns of a key's own rate that no limit accepts.
pub(crate) fn own_rate(active: &ActiveConfig, own: &QuotaOverride) -> Option<String> {
    let limits = || active.authorization.personal.iter().filter(|one| one.has_name(&own.limit));
    let is_accepted = limits().any(|one| one.accepts(own));
    if !is_accepted && let Some(quota) = limits().find_map(|one| one.converted_quota(own)) {
        return Some(format!(
            "the rate override for `{}` has another window than the limit, and counts as {} in \
             the limit's window; set it again",
            excerpt(&own.limit),
            quota.limit
        ));
    }
    let (noun, shape) = match own.quota {
        KeyQuota::Rate { per, .. } if per.is_zero() => ("concurrency", "`concurrent`"),
        _ => ("rate", "window"),
    };
    (!is_accepted).then(|| {
        format!(
            "the API key's {noun} override for `{}` has no effect because no per-client or \
             per-user limit has that name and {shape}",
            excerpt(&own.limit)
        )
    })
}

/// Warns of a key's own rate that keeps the explicit burst of its limit.
pub(crate) fn burst(active: &ActiveConfig, own: &QuotaOverride) -> Option<String> {
    let QuotaOverride { limit, quota: KeyQuota::Rate { hits, burst: None, .. } } = own else {
        return None;
    };
    let quota = active.authorization.personal.iter().find(|one| one.has_name(limit))?.quota?;
    let burst = quota.burst();
    (burst != quota.limit && ![0, quota.limit].contains(hits)).then(|| {
        format!(
            "the API key overrides the rate of limit `{limit}`, but the burst stays {burst}; to \
             change the burst, append `,burst=N` to the rate"
        )
    })
}

/// Warns of a domain without rules.
pub(crate) fn domain(active: &ActiveConfig, domain: &str) -> Option<String> {
    let domains = active.limits.domains().map(|domain| &**domain.name());
    let help = help_unless_known("domain", domain, domains).filter(|_| domain != INLINE_LABEL)?;
    Some(format!("unknown domain `{}`; {help}", excerpt(domain)))
}

/// Warns of a path at which there is no limit.
pub(crate) fn limit_path(active: &ActiveConfig, path: &str) -> Option<String> {
    let paths = active.limits.limits().map(|(_, limit)| &*limit.path);
    let help = help_unless_known("limit", path, paths)?;
    Some(format!("unknown limit path `{}`; {help}", excerpt(path)))
}

/// Warns of a filter that matches no limit's name in statistics.
pub(crate) fn limit_filter(active: &ActiveConfig, filter: &str) -> Option<String> {
    // Statistics append `[0]` to the path if a rule has several limits.
    let part = filter.split('[').next().unwrap_or_default();
    let is_known =
        part.is_empty() || active.limits.limits().any(|(_, one)| one.path.contains(part));
    let help = "run `tollgate limits list` to see all limits";
    (!is_known).then(|| format!("no limit matches `{}`; {help}", excerpt(filter)))
}

/// Warns of an issuer whose tokens no provider accepts.
pub(crate) fn issuer(active: &ActiveConfig, records: &str, issuer: &str) -> Option<String> {
    let issuers = &active.authorization.issuers;
    if issuers.iter().any(|known| known.matches(issuer)) {
        return None;
    }
    if issuer == Issuer::UNNAMED {
        return Some(format!(
            "every provider has an `issuer`, so only earlier {records} for `none` apply; pass the \
             provider's issuer"
        ));
    }
    if issuers.iter().any(|known| !known.is_named()) {
        return Some(format!(
            "{records} for issuer `{}` apply only to JWTs with that `iss`; for any JWT of a \
             provider without `issuer`, pass `none`",
            truncate(issuer)
        ));
    }
    // An issuer that is known by its text, but does not match, has a placeholder for the tenant.
    let help = help_unless_known("issuer", issuer, issuers.iter().map(Issuer::as_str));
    let help =
        help.unwrap_or_else(|| "replace the placeholder in the issuer with a tenant ID".to_owned());
    let issuer = truncate(issuer);
    Some(format!(
        "{records} for issuer `{issuer}` have no effect because no JWT provider has that \
         issuer; {help}"
    ))
}

/// Warns that a revocation leaves sessions open. They have no issuer, and no time of issue.
pub(crate) fn sessions(active: &ActiveConfig) -> Option<String> {
    let name = active.authorization.authorizer.session_provider()?;
    Some(format!(
        "revocations have no effect on the credentials of provider `{name}`; end the session at \
         its service, or run `tollgate blocks create --user NAME`"
    ))
}

/// Warns of an `expires_seconds` that looks like milliseconds or a Unix time.
pub(crate) fn lifetime(seconds: u64) -> Option<String> {
    (seconds > LIFETIME_YEARS_MAX * YEAR_SECONDS).then(|| {
        format!(
            "`expires_seconds` is {seconds}, which is {} years; expected seconds from now, not \
             milliseconds or a Unix time",
            seconds / YEAR_SECONDS
        )
    })
}

/// Warns of an `issued_before` that revokes future tokens.
pub(crate) fn issued_before(seconds: u64, now: Wall) -> Option<String> {
    (seconds > now.plus(LEEWAY_MAX).as_nanos() / NANOS_PER_SECOND).then(|| {
        format!(
            "`issued_before` is {seconds}: the time is in the future, so the user's new JWTs are \
             also revoked until you delete the revocation; expected a Unix time in seconds, not \
             milliseconds"
        )
    })
}

/// The closest of the known names, or else a list of them; `None` if `name` is one of them.
pub(crate) fn help_unless_known<'a>(
    noun: &str,
    name: &str,
    known: impl Iterator<Item = &'a str>,
) -> Option<String> {
    let known: Vec<_> = known.collect();
    if known.contains(&name) {
        return None;
    }
    Some(did_you_mean(name, known.iter().copied()).unwrap_or_else(|| {
        let listed = known.iter().take(LISTED_MAX).map(|name| format!("`{}`", truncate(name)));
        let listed = listed.collect::<Vec<_>>().join(", ");
        match known.len() {
            0 => format!("no {noun}s are configured"),
            1..=LISTED_MAX => format!("known {noun}s: {listed}"),
            count => format!("known {noun}s: {listed} and {} more", count - LISTED_MAX),
        }
    }))
}

#[cfg(test)]
mod tests;
