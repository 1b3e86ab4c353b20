//! `tollgate explain --url`: explains the authorization of a whole request.

use std::fs::File;
use std::io::Read as _;
use std::net::IpAddr;

use clap::Args;
use tollgate_admin_api::denial_reason;
use tollgate_admin_api::view::{
    ChosenView, ExplainInput, ExplainedRequest, HeaderInput, LegView, LimitUseView, MetCounter,
    ProviderSays,
};

use super::super::output::{Style, Tone, countdown, held_and_debt, sanitize};
use super::caller::CallerArgs;

/// How much of a PEM file is searched for its first certificate.
const CERTIFICATE_FILE_BYTES_MAX: u64 = 64 << 10;

/// An HTTP request to explain.
#[derive(Clone, Debug, Args)]
pub(super) struct RequestArgs {
    /// Full URL of an HTTP request to explain
    #[arg(long, value_name = "URL", conflicts_with_all = ["domain", "entries", "descriptors"])]
    pub(super) url: Option<String>,
    /// Request method
    #[arg(long, value_name = "METHOD", default_value = "GET", requires = "url")]
    method: String,
    /// Request header; repeatable. Credentials are not printed
    #[arg(short = 'H', long = "header", value_name = "NAME: VALUE", value_parser = header, requires = "url")]
    headers: Vec<HeaderInput>,
    /// Request body, for rules that read it; JSON unless a header gives its Content-Type
    #[arg(long, value_name = "JSON", requires = "url")]
    body: Option<String>,
    /// Client address, as the proxy would report it
    #[arg(long, value_name = "IP", requires = "url")]
    client_ip: Option<IpAddr>,
    /// Identity in the client's certificate, as the proxy would report it
    #[arg(long, value_name = "NAME", requires = "url")]
    principal: Option<String>,
    /// PEM file with the client's certificate, which counts as verified
    #[arg(long, value_name = "FILE", value_parser = certificate, requires = "url")]
    certificate: Option<String>,
    /// Route ID that the proxy would send; overrides route matching
    #[arg(long, value_name = "ID", requires = "url")]
    route: Option<String>,
    #[command(flatten)]
    caller: CallerArgs,
}

fn header(text: &str) -> Result<HeaderInput, String> {
    let (name, value) =
        text.split_once(':').ok_or("expected `NAME: VALUE`, such as `x-tenant: acme`")?;
    Ok(HeaderInput { name: name.trim().to_owned(), value: value.trim().to_owned() })
}

/// The first certificate of a PEM file. The rest is not sent, because it may be a private key.
fn certificate(path: &str) -> Result<String, String> {
    let mut text = String::new();
    let file = File::open(path).map(|file| file.take(CERTIFICATE_FILE_BYTES_MAX));
    file.and_then(|mut file| file.read_to_string(&mut text))
        .map_err(|error| format!("cannot read the certificate file: {error}"))?;
    let (begin, end) = ("-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----");
    let encoded = text.split_once(begin).and_then(|(_, rest)| Some(rest.split_once(end)?.0));
    Ok([begin, encoded.ok_or("the file contains no PEM certificate")?, end].concat())
}

impl RequestArgs {
    /// The JSON request body.
    pub(super) fn body(&self, url: &str) -> ExplainInput {
        ExplainInput {
            method: self.method.clone(),
            url: url.to_owned(),
            headers: self.headers.clone(),
            body: self.body.clone(),
            client_ip: self.client_ip.map(|address| address.to_string()),
            principal: self.principal.clone(),
            certificate: self.certificate.clone(),
            route: self.route.clone(),
            caller: self.caller.view(),
        }
    }
}

/// The route's id, for `-o name`.
pub(super) fn names(explained: &ExplainedRequest) -> Vec<String> {
    explained.route.iter().cloned().collect()
}

/// The human-readable output.
pub(super) fn text(explained: &ExplainedRequest, style: &Style) -> String {
    let ExplainedRequest { allowed, status, result, reason, .. } = explained;
    let tone = if *allowed { Tone::Good } else { Tone::Bad };
    let verdict = style.tone(tone, format!("{status} {}", sanitize(result)));
    let mut text = format!("result    {verdict}\n");
    let mut line =
        |name: &str, value: &str| text.push_str(&format!("{name:<10}{}\n", sanitize(value)));
    reason.iter().for_each(|reason| line("reason", &reason_text(reason)));
    line("route", explained.route.as_deref().unwrap_or("none"));
    // The action of a plain proxy route only names the upstream.
    let is_plain = explained.service.as_ref().is_some_and(|chosen| chosen.by == "only");
    explained.edge.iter().filter(|_| !is_plain).for_each(|edge| line("action", edge));
    explained.service.iter().for_each(|service| line("upstream", &service_text(service)));
    explained.legs.iter().for_each(|one| line("request", &leg(one)));
    explained.changes.iter().for_each(|change| line("edit", change));
    explained.providers.iter().for_each(|provider| line("provider", &provider_text(provider)));
    if let Some(identity) = &explained.identity {
        let some = |name, text: &Option<String>| text.as_ref().map(|text| format!("{name}={text}"));
        let list =
            |name, all: &[String]| (!all.is_empty()).then(|| format!("{name}={}", all.join(",")));
        let parts = [
            (!identity.provider.is_empty()).then(|| format!("provider={}", identity.provider)),
            some("user", &identity.user),
            some("email", &identity.email),
            some("client", &identity.client),
            some("tier", &identity.tier),
            list("roles", &identity.roles),
            list("scopes", &identity.scopes),
        ];
        line("identity", &parts.into_iter().flatten().collect::<Vec<_>>().join("  "));
    }
    let is_shown = explained.providers.iter().any(|provider| provider.detail == explained.detail);
    let detail = explained.detail.iter().filter(|_| !is_shown);
    detail.chain(&explained.omissions).for_each(|note| line("note", note));
    if let Some(is_denied) = explained.shadow_denied {
        let verdict = if is_denied { "deny" } else { "allow" };
        line("shadow", &format!("the shadow policy would {verdict} this request"));
    }
    if let Some(block) = &explained.block {
        let end = block.ends_at.as_deref().unwrap_or("deleted");
        line("block", &format!("{block}, until {end}: {} ({})", block.reason, block.id));
    }
    for counter in &explained.counters {
        let applied = explained.limit_uses.iter().rfind(|it| it.limit == counter.limit);
        line("limit", &counter_text(counter, applied));
        counter_notes(counter, applied).for_each(|note| line("", note));
    }
    explained.limit_uses.iter().filter_map(uncounted_text).for_each(|text| line("limit", &text));
    explained.delay_seconds.iter().for_each(|delay| line("queued", &format!("for {delay:.3}s")));
    for header in &explained.upstream_headers {
        let text = match &*header.value {
            "" => format!("{} is removed from the upstream request", header.name),
            value => format!("{}: {value}", header.name),
        };
        line("header", &text);
    }
    text
}

fn counter_text(counter: &MetCounter, applied: Option<&LimitUseView>) -> String {
    let MetCounter { limit, number, hits, remaining, .. } = counter;
    let (hits, used) = match counter.state.concurrent {
        true => (counter.state.held, "in flight".to_owned()),
        false => (*hits, format!("used{}", held_and_debt(counter.state))),
    };
    let state = match counter {
        MetCounter { unlimited: true, .. } => format!("{hits} {used}, unlimited"),
        MetCounter { is_over: true, .. } => format!("{hits} of {number} {used}, over the limit"),
        _ => format!("{hits} of {number} {used}, {remaining} remaining after this request"),
    };
    let reset = countdown(counter.reset_after_seconds);
    let reset = if reset == "0s" { String::new() } else { format!(", resets in {reset}") };
    let shadow = if counter.shadow { " (shadow)" } else { "" };
    let values =
        applied.iter().flat_map(|it| &it.values).map(|it| format!("{}={}", it.key, it.value));
    let cost = applied.and_then(|it| it.cost).filter(|cost| *cost != 1);
    let failed = applied.filter(|it| it.when_failed).map(|_| "when=failed".to_owned());
    let details: Vec<_> = values.chain(failed).chain(cost.map(|it| format!("cost={it}"))).collect();
    let details =
        if details.is_empty() { String::new() } else { format!("  [{}]", details.join(" ")) };
    format!("{limit}{shadow}: {state}{reset}{details}")
}

fn counter_notes(
    counter: &MetCounter,
    applied: Option<&LimitUseView>,
) -> impl Iterator<Item = &'static str> {
    let is_estimate = applied.is_some_and(|it| it.held) && !counter.state.concurrent;
    let notes = [
        (is_estimate, "the cost is an estimate, and is settled from the response"),
        (counter.over_by_holds, "only holds are in the way; see `tollgate reservations list`"),
        (counter.overdraft, "overdraft: every denied rate-limit call becomes debt"),
    ];
    notes.into_iter().filter_map(|(applies, note)| applies.then_some(note))
}

/// Why a limit would not count the request, if it would not.
fn uncounted_text(LimitUseView { limit, skipped, rejected, .. }: &LimitUseView) -> Option<String> {
    let why = match skipped.as_deref() {
        None => return Some(format!("{limit}: rejects the request: {}", rejected.as_ref()?)),
        Some("exempt") => "the client's address is exempt",
        Some("when") => "`when` is false",
        Some("on_missing") => "a value is missing, and `on_missing` is `skip`",
        Some("cost") => "the cost is 0",
        Some("usage") => "this request makes the model generate nothing",
        Some(other) => &reason_text(other),
    };
    Some(format!("{limit}: skipped, because {why}"))
}

/// A denial reason's sentence, with the code that logs and metrics have.
fn reason_text(code: &str) -> String {
    denial_reason::describe(code).map_or_else(|| code.to_owned(), |text| format!("{text} ({code})"))
}

fn provider_text(result: &ProviderSays) -> String {
    let state = match &*result.says {
        "known" => "valid",
        "missing" => "credential missing",
        other => other,
    };
    let why = match (&result.reason, &result.detail) {
        (Some(code), Some(detail)) => format!(": {detail} ({code})"),
        (Some(code), None) => format!(": {}", reason_text(code)),
        (None, _) => String::new(),
    };
    format!("{}: {state}{why}", result.provider)
}

/// Describes a leg's request, upstream and response handling.
fn leg(leg: &LegView) -> String {
    let LegView { name, service, method, path, required, at, changes, .. } = leg;
    let optional = if *required { "" } else { " (optional)" };
    let upstream = service_text(service);
    let mut text = format!(
        "{name}{optional}: {method} {path} to upstream {upstream}; response placed at {at}"
    );
    changes.iter().for_each(|change| text.push_str(&format!("; {change}")));
    text
}

/// Which version the edge sends the request to, and why.
fn service_text(chosen: &ChosenView) -> String {
    let ChosenView { service, by, rollout, servers, servers_well, breaker } = chosen;
    let by = match &**by {
        "first" => ", selected by its `match` expression",
        "weight" => ", selected by weight",
        "drawn" => ", selected at random for each request",
        _ => "",
    };
    let mut text = format!("{service}{by}");
    if let Some(rollout) = rollout {
        text.push_str(&format!(", in rollout {rollout}"));
    }
    if servers_well < servers {
        let ejected = servers - servers_well;
        text.push_str(&format!("; {ejected} of {servers} endpoints ejected"));
    }
    if let Some(state) = breaker.as_ref().filter(|state| *state != "closed") {
        text.push_str(&format!("; the route's circuit breaker is {}", state.replace('_', " ")));
    }
    text
}
