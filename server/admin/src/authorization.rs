//! What a request would be told that a proxy asks about, and why.

use http::Uri;
use tollgate_api::view::{
    ExplainedRequest, HeaderView, IdentityView, MetCounter, ProviderSays, RequestAsked,
};
use tollgate_auth::{Asked, Headers, Identity, Invalid, Kind, ROUTE_KEY, Tried, Verdict};
use tollgate_core::decision::Code;
use tollgate_core::descriptor::Request;
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_edge::Route;
use tollgate_service::authorize::Met;
use tollgate_service::decide::{Active, Decider, Terms};
use tollgate_telemetry::instant;

use super::api::Refused;
use super::services;

/// Explains the request in `body`, a [`RequestAsked`] in JSON.
pub(super) async fn explain(decider: &Decider, body: &[u8]) -> Result<ExplainedRequest, Refused> {
    let told: RequestAsked = serde_json::from_slice(body)
        .map_err(|error| Refused::bad_request(format!("the request cannot be read: {error}")))?;
    let (scheme, host, target) = parts(&told.url)?;
    let names: Vec<_> = told.headers.iter().map(|one| one.name.to_ascii_lowercase()).collect();
    let lines = names.iter().zip(&told.headers);
    let lines = lines.map(|(name, header)| (name.as_str(), header.value.as_bytes())).collect();
    let source = told.client_ip.as_deref().map(|text| {
        text.parse().map_err(|_| Refused::bad_request(format!("`{text}` is no address")))
    });
    let asked = Asked {
        method: if told.method.is_empty() { "GET" } else { &told.method },
        scheme,
        host,
        target,
        headers: Headers::by_line(lines),
        source: source.transpose()?,
        principal: told.principal.as_deref(),
        context: told.route.iter().map(|route| (ROUTE_KEY, route.as_str())).collect(),
    };
    let active = decider.active();
    let (authorizer, now) = (&active.authorization.authorizer, decider.clock().wall());
    let verdict = authorizer.judge(&asked, now).await;
    let providers = match verdict.route {
        Some(route) => authorizer.said(route, &asked, now).await,
        None => Vec::new(),
    };
    let counters = counters(decider, &active, &asked, &verdict).await?;
    let route = active.authorization.table.routes.iter();
    let mut route = route.filter(|(_, route)| Some(&route.id) == verdict.route);
    let route = route.next().map(|(_, route)| route);
    let edge = route.and_then(|route| route.action.in_words());
    let changes = route.map(Route::changes).unwrap_or_default();
    let table = &active.authorization.table;
    let service = services::chosen(table, &asked, &verdict, decider.clock().monotonic());
    let legs = services::legs(table, &asked, &verdict, decider.clock().monotonic());
    let explained =
        ExplainedRequest { edge, service, legs, changes, ..explained(&asked, &verdict, providers) };
    Ok(limited(explained, counters))
}

/// What the limits of every request and of its route say, spending nothing.
async fn counters(
    decider: &Decider,
    active: &Active,
    asked: &Asked<'_>,
    verdict: &Verdict<'_>,
) -> Result<Vec<MetCounter>, Refused> {
    let nobody = Identity::default();
    let route = verdict.route.map_or("", |route| &**route);
    let mut counters = Vec::new();
    let of_route = verdict.outcome.as_ref().ok();
    let of_route = of_route.map(|allowed| (allowed.limits(), &**allowed.identity()));
    for (limits, identity) in [(&*active.authorization.before, &nobody)].into_iter().chain(of_route)
    {
        let met = Met::new(limits, asked, identity, route);
        let entries = met.entries();
        let descriptors = met.descriptors(&entries, identity, None);
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 1 };
        let previewed = decider.preview(active, &request, Terms::default()).await?;
        let found = previewed.plan.operations.iter().zip(&previewed.found);
        let found = limits.iter().zip(found).zip(&previewed.decision.statuses);
        counters.extend(found.map(|((limit, (operation, found)), status)| MetCounter {
            limit: limit.name.to_string(),
            number: operation.quota.limit,
            hits: found.before,
            remaining: status.remaining,
            reset_after_seconds: instant::seconds(found.reset_after),
            is_over: status.code == Code::OverLimit,
        }));
    }
    Ok(counters)
}

/// The same, for a client that has nothing left.
fn limited(explained: ExplainedRequest, counters: Vec<MetCounter>) -> ExplainedRequest {
    let is_over = explained.allowed && counters.iter().any(|counter| counter.is_over);
    let explained = ExplainedRequest { counters, ..explained };
    if !is_over {
        return explained;
    }
    let kind = Kind::Limited;
    ExplainedRequest {
        allowed: false,
        status: kind.status(),
        result: kind.word().to_owned(),
        reason: Some("limit".to_owned()),
        told: Vec::new(),
        ..explained
    }
}

/// Scheme, host and target of a URL, none of them in another spelling than it came in.
fn parts(url: &str) -> Result<(&str, &str, &str), Refused> {
    let wrong = || {
        // A query may have a credential in it.
        let shown = url.split(['?', '#']).next().unwrap_or_default();
        Refused::bad_request(format!("`{shown}` is no URL as https://host/path"))
    };
    let (scheme, rest) = url.split_once("://").ok_or_else(wrong)?;
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (host, target) = rest.split_at(end);
    let is_host = format!("{scheme}://{host}/").parse::<Uri>().is_ok();
    if !is_host {
        return Err(wrong());
    }
    Ok((scheme, host, if target.is_empty() { "/" } else { target }))
}

fn explained(
    asked: &Asked<'_>,
    verdict: &Verdict<'_>,
    providers: Vec<(&str, Tried)>,
) -> ExplainedRequest {
    let denied = verdict.outcome.as_ref().err();
    let told = verdict.outcome.iter().flat_map(|allowed| {
        let told = allowed.told(asked);
        let header = |(name, value): &(&str, _)| HeaderView {
            name: (*name).to_owned(),
            value: ToString::to_string(value),
        };
        told.set.iter().map(header).collect::<Vec<_>>()
    });
    let limits = verdict.outcome.iter().flat_map(|allowed| allowed.limits());
    ExplainedRequest {
        allowed: denied.is_none(),
        status: denied.map_or(200, |denied| denied.kind.status()),
        result: denied.map_or("allowed", |denied| denied.kind.word()).to_owned(),
        reason: denied.map(|denied| denied.reason.to_owned()),
        detail: denied.and_then(|denied| Some(denied.token.as_ref()?.detail().into_owned())),
        route: verdict.route.map(|route| route.to_string()),
        edge: None,
        service: None,
        legs: Vec::new(),
        changes: Vec::new(),
        providers: providers.into_iter().map(|(name, tried)| says(name, &tried)).collect(),
        identity: verdict.identity.as_deref().map(identity),
        shadow_denied: verdict.shadow.map(|judgement| !judgement.is_allowed()),
        limits: limits.map(|limit| limit.name.to_string()).collect(),
        counters: Vec::new(),
        told: told.collect(),
    }
}

fn says(provider: &str, tried: &Tried) -> ProviderSays {
    let (says, reason) = match tried {
        Tried::Known(_) => ("known", None),
        Tried::Missing => ("missing", None),
        Tried::Invalid(invalid) => ("invalid", Some(invalid.to_string())),
        Tried::Unavailable(unavailable) => ("unavailable", Some(unavailable.to_string())),
    };
    let detail = match tried {
        Tried::Invalid(Invalid::Token(refused)) => Some(refused.detail().into_owned()),
        _ => None,
    };
    ProviderSays { provider: provider.to_owned(), says: says.to_owned(), reason, detail }
}

fn identity(identity: &Identity) -> IdentityView {
    let text = |text: &Option<Box<str>>| text.as_deref().map(str::to_owned);
    let texts = |texts: &[Box<str>]| texts.iter().map(|text| text.to_string()).collect();
    IdentityView {
        provider: identity.provider.to_string(),
        user: text(&identity.user),
        email: text(&identity.email),
        client: text(&identity.client),
        tier: text(&identity.tier),
        roles: texts(&identity.roles),
        scopes: texts(&identity.scopes),
        anonymous: identity.is_anonymous,
    }
}
