//! Explains how a proxy's authorization request would be decided.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use http::Uri;
use tollgate_admin_api::view::{
    CallerView, EntryView, ExplainInput, ExplainedRequest, HeaderView, IdentityView, LimitUseView,
    MetCounter, ProviderSays,
};
use tollgate_auth::{
    AuthRequest, AuthVerdict, AuthnResult, CertificateNames, CredentialError, Fingerprint, Headers,
    Identity, LimitAttribute, PREVIEW_KEY, ParsedOnce, ROUTE_KEY, Uncounted, reasons,
};
use tollgate_core::limit::{NAMED_DOMAIN, Overdraft};
use tollgate_core::time::Wall;
use tollgate_edge::{RequestBody, Route};
use tollgate_service::authorize::{
    LimitPreview, LimitReport, MAY_WAIT_KEY, PreviewedCounter, preview_limits,
};
use tollgate_service::decide::{DecideError, Decider};
use tollgate_service::ledger::{Groups, LedgerView};
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format;

use super::edge::EdgeRequest;
use crate::error::{ApiError, ApiResult};
use crate::limits::{Reading, ban_seconds, with_credits};
use crate::{blocks, caller, upstreams, warnings};

pub(crate) async fn explain(decider: &Decider, input: ExplainInput) -> ApiResult<ExplainedRequest> {
    let (scheme, host, target) = split_url(&input.url)?;
    // As with curl, the header replaces the URL's host.
    let host_header = input.headers.iter().find(|one| one.name.eq_ignore_ascii_case("host"));
    let names: Vec<_> = input.headers.iter().map(|one| one.name.to_ascii_lowercase()).collect();
    let lines = names.iter().zip(&input.headers);
    let lines = lines.map(|(name, header)| (name.as_str(), header.value.as_bytes())).collect();
    let source = input.client_ip.as_deref().map(parse_client_ip);
    let principal = input.certificate.as_deref().map(principal_of).transpose()?.flatten();
    let auth = AuthRequest {
        method: if input.method.is_empty() { "GET" } else { &input.method },
        scheme,
        host: host_header.map_or(host, |header| &header.value),
        target: &target,
        headers: Headers::by_line(lines),
        source: source.transpose()?,
        trusted_peer: None,
        principal: input.principal.as_deref().or(principal.as_deref()),
        certificate: input.certificate.as_deref(),
        context: input.route.iter().map(|route| (ROUTE_KEY, route.as_str())).collect(),
        normalized: None,
        parameters: ParsedOnce::default(),
    };
    let assumed = input.caller.as_ref().map(caller::identity).transpose()?.map(Arc::new);
    let active = decider.active();
    let body = input.body.as_deref();
    let Some(edge) = EdgeRequest::new(&active.authorization.table, &input, &auth) else {
        return explain_decision(decider, &active, &auth, assumed, body).await;
    };
    if let Some(explained) = edge.local_reply() {
        return Ok(explained);
    }
    let auth = edge.to_auth_request(auth);
    Ok(edge.finish(explain_decision(decider, &active, &auth, assumed, body).await?))
}

/// Explains the authorization and the limits.
async fn explain_decision(
    decider: &Decider,
    active: &ActiveConfig,
    request: &AuthRequest<'_>,
    mut assumed: Option<Arc<Identity>>,
    body: Option<&str>,
) -> ApiResult<ExplainedRequest> {
    let body = RequestBody::Whole(body.unwrap_or_default().as_bytes());
    let reader = active.authorization.body_reader(request);
    let reading = reader.map(|it| it.read(request.method, &request.headers, body));
    let mut auth = request.clone();
    auth.context.extend(reading.iter().flat_map(|it| it.entries()));
    auth.context.push((PREVIEW_KEY, "true"));
    let (authorizer, now) = (&active.authorization.authorizer, decider.ledger().time_range());
    let mut verdict = match &assumed {
        Some(identity) => authorizer.authorize_as(identity, &auth, now).await,
        None => authorizer.authorize(&auth, now).await,
    };
    let mut notes = Vec::new();
    if let Some(identity) = &assumed {
        notes = assumptions(active, identity, &verdict, now.earliest);
        let provider = &identity.provider;
        if verdict.route.is_some_and(|route| authorizer.excludes_provider(route, provider)) {
            notes = vec![format!("the route accepts no credential of provider `{provider}`")];
            verdict = authorizer.authorize(&auth, now).await;
            assumed = None;
        }
    }
    let providers = match verdict.route.filter(|_| assumed.is_none()) {
        Some(route) => authorizer.explain(route, &auth, now.latest).await,
        None => Vec::new(),
    };
    let mut routes = active.authorization.table.routes.iter().map(|(_, route)| route);
    let route = routes.find(|route| Some(&route.id) == verdict.route);
    let limits = preview_at_edge(decider, active, &auth, &mut verdict, route).await?;
    let edge = route.and_then(|route| route.action.describe());
    let changes = route.map(Route::changes).unwrap_or_default();
    let table = &active.authorization.table;
    let service = upstreams::selected(table, &auth, &verdict, decider.clock().monotonic());
    let legs = upstreams::legs(table, &auth, &verdict, decider.clock().monotonic());
    let mut omissions = omissions(&verdict, route);
    omissions.extend(notes);
    let counts_address = |counter: &PreviewedCounter| {
        let mut named = active.authorization.named.iter().filter(|one| *one.name == counter.limit);
        named.any(|limit| limit.is_keyed_by(&LimitAttribute::Ip))
    };
    if auth.source.is_none() && limits.counters.iter().any(counts_address) {
        omissions
            .push("a limit is keyed by client IP, but no IP was given; pass `--client-ip`".into());
    }
    let is_outside =
        verdict.outcome.as_ref().is_err_and(|it| it.reason == reasons::KEY_NETWORK.name());
    if auth.source.is_none() && is_outside {
        omissions.push("the API key has networks, but no IP was given; pass `--client-ip`".into());
    }
    omissions.extend(limits.counters.iter().filter_map(|counter| uncertainty(active, counter)));
    let explained = ExplainedRequest {
        edge,
        service,
        legs,
        changes,
        omissions,
        ..explain_verdict(&auth, &verdict, providers)
    };
    let keys: Vec<_> = limits.counters.iter().map(|counter| counter.key).collect();
    let ledger = decider.ledger().read_keys(Groups::ALL, keys).await.map_err(DecideError::from)?;
    Ok(apply_limits(decider, &ledger, explained, limits))
}

/// Returns a note if the real decision on this counter may differ from its preview.
fn uncertainty(active: &ActiveConfig, counter: &PreviewedCounter) -> Option<String> {
    let PreviewedCounter { limit: name, quota, is_over, is_shadow, .. } = counter;
    if quota.values_max > 0 {
        return Some(format!(
            "`{name}` has `max_values`, so a value beyond them shows the usage of `(other)`"
        ));
    }
    let wait = active.authorization.named.iter().find(|it| *it.name == **name)?.wait;
    let would_wait = quota.is_concurrent() && *is_over && !is_shadow && !wait.is_zero();
    would_wait
        .then(|| format!("the request would first wait up to {wait:?} for a slot of `{name}`"))
}

/// The principal that the edge would report for a certificate.
fn principal_of(certificate: &str) -> Result<Option<String>, ApiError> {
    if Fingerprint::parse(certificate).is_none() {
        let message = "invalid `certificate`: expected a PEM certificate or a SHA-256 fingerprint";
        return Err(ApiError::bad_request(message));
    }
    Ok(CertificateNames::parse(certificate).edge_principal().map(Into::into))
}

/// Notes on an identity that the operator describes.
fn assumptions(
    active: &ActiveConfig,
    identity: &Identity,
    verdict: &AuthVerdict<'_>,
    now: Wall,
) -> Vec<String> {
    let tier = identity.tier.as_deref().filter(|_| !active.authorization.tiers.is_empty());
    let tier = tier.and_then(|tier| warnings::tier(active, tier));
    let block = blocks::with_issuer(&active.authorization.blocks, identity, now);
    let rates = identity.overrides.iter().filter_map(|own| warnings::own_rate(active, own));
    let mut notes: Vec<_> = tier.into_iter().chain(block).chain(rates).collect();
    let is_anonymous = identity.provider == Identity::anonymous(None).provider;
    if !is_anonymous && !identity.provider.is_empty() {
        notes.extend(warnings::provider(active, &identity.provider));
    }
    let Some(applied) = verdict.identity.as_ref().filter(|_| !is_anonymous) else { return notes };
    if applied.is_anonymous {
        notes.push("the assumed identity has no effect, because the route has `auth: none`".into());
    } else if let Some(tier) = &identity.tier
        && applied.tier.as_deref() != Some(active.authorization.renames.tiers.current(tier))
    {
        notes.push("the assumed tier has no effect, because the client's record sets one".into());
    }
    notes
}

/// Previews the limits with what a proxy that queues and reports ends would add to the request.
async fn preview_at_edge(
    decider: &Decider,
    active: &ActiveConfig,
    request: &AuthRequest<'_>,
    verdict: &mut AuthVerdict<'_>,
    route: Option<&Route>,
) -> ApiResult<LimitPreview> {
    let admission = route.and_then(|route| route.admission.as_deref());
    let mut request = request.clone();
    request.context.extend(admission.filter(|it| it.queues).map(|_| (MAY_WAIT_KEY, "")));
    request.context.push((tollgate_auth::REPORTS_END_KEY, ""));
    Ok(preview_limits(decider, active, &request, verdict).await?)
}

fn limit_use(report: LimitReport) -> LimitUseView {
    let LimitReport { limit, values, cost, has_failing_condition: when_failed, is_held, .. } =
        report;
    let values = values.into_iter().map(|(key, value)| EntryView { key, value }).collect();
    let view = LimitUseView { limit, values, when_failed, ..LimitUseView::default() };
    match cost {
        Ok(cost) => LimitUseView { cost: Some(cost), held: is_held, ..view },
        Err(Uncounted::Skipped(why)) => LimitUseView { skipped: Some(why.to_owned()), ..view },
        Err(Uncounted::Refused(denial)) => {
            LimitUseView { rejected: Some(denial.message().to_owned()), ..view }
        }
    }
}

fn parse_client_ip(text: &str) -> ApiResult<IpAddr> {
    let message = || format!("invalid `client_ip`: expected an IP address, found `{text}`");
    text.parse().map_err(|_| ApiError::bad_request(message()))
}

/// Adds the counters, and replaces the verdict if limits deny the request.
fn apply_limits(
    decider: &Decider,
    ledger: &LedgerView<'_>,
    explained: ExplainedRequest,
    limits: LimitPreview,
) -> ExplainedRequest {
    let counter = |counter| met_counter(decider, ledger, counter, &limits.reports);
    let counters = limits.counters.into_iter().map(counter).collect();
    let explained = ExplainedRequest {
        counters,
        limit_uses: limits.reports.into_iter().map(limit_use).collect(),
        delay_seconds: (!limits.delay.is_zero()).then(|| time_format::seconds(limits.delay)),
        block: limits.block.as_deref().map(blocks::row),
        ..explained
    };
    let Some(denied) = limits.denied else { return explained };
    ExplainedRequest {
        allowed: false,
        status: denied.status(),
        result: denied.kind.code().to_owned(),
        reason: Some(denied.reason.to_owned()),
        detail: None,
        upstream_headers: Vec::new(),
        ..explained
    }
}

fn met_counter(
    decider: &Decider,
    ledger: &LedgerView<'_>,
    counter: PreviewedCounter,
    reports: &[LimitReport],
) -> MetCounter {
    let PreviewedCounter { limit: name, key, quota, found, remaining, is_over, is_shadow } =
        counter;
    let (active, held) = (decider.active(), ledger.held(key, decider.now()));
    let quota = with_credits(quota, decider.now(), || ledger.bucket(key));
    let named = active.limits.limits().filter(|(domain, _)| **domain.name() == *NAMED_DOMAIN);
    let limit = named.map(|(_, limit)| limit).find(|it| it.name.as_deref() == Some(&*name));
    let Reading { hits, reset_after_seconds, mut state } =
        Reading::new(&active, limit, &quota, &found, held);
    state.ban_ends_after_seconds = ban_seconds(&quota, decider.now(), || ledger.bucket(key));
    let cost = reports.iter().rfind(|it| it.limit == name).and_then(|it| it.cost.as_ref().ok());
    let needed = hits.saturating_add(cost.copied().unwrap_or(1));
    MetCounter {
        limit: name,
        number: quota.limit,
        hits,
        remaining,
        reset_after_seconds,
        is_over,
        shadow: is_shadow,
        unlimited: quota.is_unlimited(),
        state,
        over_by_holds: is_over
            && state.ban_ends_after_seconds == 0
            && (needed..needed.saturating_add(state.held)).contains(&quota.burst()),
        overdraft: limit.is_some_and(|limit| limit.overdraft == Overdraft::All),
    }
}

/// Splits a URL into scheme, host and target without normalizing them.
fn split_url(url: &str) -> ApiResult<(&str, &str, Cow<'_, str>)> {
    let invalid = || {
        // A query may have a credential in it.
        let redacted = url.split(['?', '#']).next().unwrap_or_default();
        ApiError::bad_request(format!(
            "invalid URL `{redacted}`: expected an absolute URL, such as `https://host/path`"
        ))
    };
    let (scheme, rest) = url.split_once("://").ok_or_else(invalid)?;
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (host, target) = rest.split_at(end);
    let is_host = format!("{scheme}://{host}/").parse::<Uri>().is_ok();
    if !is_host {
        return Err(invalid());
    }
    let target = if target.starts_with('/') { target.into() } else { format!("/{target}").into() };
    Ok((scheme, host, target))
}

fn explain_verdict(
    auth: &AuthRequest<'_>,
    verdict: &AuthVerdict<'_>,
    providers: Vec<(&str, AuthnResult)>,
) -> ExplainedRequest {
    let denied = verdict.outcome.as_ref().err();
    let headers = verdict.outcome.iter().flat_map(|allowed| {
        let mutations = allowed.mutations(auth);
        let header = |(name, value): &(&str, _)| HeaderView {
            name: (*name).to_owned(),
            value: ToString::to_string(value),
        };
        mutations.set.iter().map(header).collect::<Vec<_>>()
    });
    let limits = verdict.limits.iter().filter(|_| verdict.outcome.is_ok());
    ExplainedRequest {
        allowed: denied.is_none(),
        status: denied.map_or(200, tollgate_auth::Denial::status),
        result: denied.map_or("allowed", |denied| denied.kind.code()).to_owned(),
        reason: denied.map(|denied| denied.reason.to_owned()),
        detail: denied.and_then(|denied| Some(denied.token.as_ref()?.detail().into_owned())),
        route: verdict.route.map(|route| route.to_string()),
        providers: providers
            .into_iter()
            .map(|(name, outcome)| provider_view(name, &outcome))
            .collect(),
        identity: verdict.identity.as_deref().map(identity),
        shadow_denied: verdict.shadow.map(|judgement| !judgement.is_allowed()),
        limits: limits.map(|limit| limit.name.to_string()).collect(),
        upstream_headers: headers.collect(),
        ..ExplainedRequest::default()
    }
}

fn omissions(verdict: &AuthVerdict<'_>, route: Option<&Route>) -> Vec<String> {
    let variables = route.map_or(&[][..], |route| &route.identity);
    let unusable = verdict.identity.iter().flat_map(|identity| &identity.unusable);
    let omitted = verdict.outcome.iter().flat_map(|allowed| allowed.omissions(variables));
    unusable.map(ToString::to_string).chain(omitted).collect()
}

fn provider_view(provider: &str, outcome: &AuthnResult) -> ProviderSays {
    let (result, reason) = match outcome {
        AuthnResult::Verified(_) => ("known", None),
        AuthnResult::Missing => ("missing", None),
        AuthnResult::Invalid(invalid) => ("invalid", Some(invalid.to_string())),
        AuthnResult::Unavailable(unavailable) => ("unavailable", Some(unavailable.to_string())),
    };
    let detail = match outcome {
        AuthnResult::Invalid(CredentialError::Token(refused)) => {
            Some(refused.detail().into_owned())
        }
        _ => None,
    };
    ProviderSays { provider: provider.to_owned(), says: result.to_owned(), reason, detail }
}

fn identity(identity: &Identity) -> IdentityView {
    let CallerView { user, client, tier, roles, scopes, .. } = caller::view(identity);
    let (provider, anonymous) = (identity.provider.to_string(), identity.is_anonymous);
    let email = identity.email.as_deref().map(str::to_owned);
    IdentityView { provider, user, email, client, tier, roles, scopes, anonymous }
}

#[cfg(test)]
#[path = "request_tests.rs"]
mod tests;
