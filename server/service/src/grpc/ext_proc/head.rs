//! Converts between Envoy's heads and those of the authorizer and the meter.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use tollgate_auth::{AuthRequest, Headers, ParsedOnce, REPORTS_END_KEY, ROUTE_KEY};
use tollgate_core::address::parse_address;
use tollgate_core::query::{Syntax, parameters};
use tollgate_proto::ext_proc::{Head, HeaderEdits};
use tollgate_telemetry::trace::{ContextSource, Tracer};

use super::super::deadline;
use super::super::frame::find_header;
use crate::authorize::{DecisionId, IDENTITY_KEY, MAY_WAIT_KEY, REFUNDS_KEY};
use crate::call_info::CallInfo;
use crate::holds::hold_of;

/// The names of a certificate, in the order in which ext_authz picks its principal.
const PRINCIPALS: [&str; 3] = [
    "connection.uri_san_peer_certificate",
    "connection.dns_san_peer_certificate",
    "connection.subject_peer_certificate",
];
const CERTIFICATES: [&str; 2] =
    ["connection.peer_certificate", "connection.sha256_peer_certificate_digest"];

/// The headers with which a caller shortens Envoy's timeout, in milliseconds.
const TIMEOUTS: [&str; 2] =
    ["x-envoy-upstream-rq-timeout-ms", "x-envoy-upstream-rq-per-try-timeout-ms"];

/// Envoy fails a request if a reply removes more headers than a request may have, 100 by default.
const REMOVALS_MAX: usize = 80;

/// The settings in a call's metadata. Only Envoy's configuration sets them, never its client.
pub(super) struct CallMetadata {
    pub(super) info: CallInfo,
    /// The ID for the request's holds, or an empty text.
    hold: String,
    /// Tollgate's route, if Envoy's route names it.
    route: Option<String>,
    /// The identity's fields for the dynamic metadata.
    identity: Option<String>,
    /// Whether Envoy switches a request's body to full duplex if it is asked to. One that does not
    /// would take the question for a failure.
    pub(super) sends_body_on_demand: bool,
}

impl CallMetadata {
    pub(super) fn new(metadata: &HeaderMap, tracer: &Tracer) -> Self {
        let text = |name| {
            find_header(metadata, name).map(|it| String::from_utf8_lossy(it.as_bytes()).into())
        };
        let parent = tracer.parent(metadata, ContextSource::Caller);
        let info = CallInfo { parent, ..CallInfo::default() }.with_envoy_metadata(metadata);
        Self {
            hold: info.bill.map(|bill| hold_of(bill).to_string()).unwrap_or_default(),
            info,
            route: text("tollgate-route"),
            identity: text("tollgate-identity"),
            sends_body_on_demand: find_header(metadata, "tollgate-request-body")
                .is_some_and(|it| it == "on-demand"),
        }
    }

    /// The request as the authorizer reads it; `None` without the attribute of its address.
    pub(super) fn request<'a>(&'a self, head: &'a Head, sees_end: bool) -> Option<AuthRequest<'a>> {
        let first = |names: &[&str]| {
            names.iter().filter_map(|name| head.attribute(name)).find(|value| !value.is_empty())
        };
        let mut context = vec![(MAY_WAIT_KEY, ""), (REFUNDS_KEY, "")];
        context.extend(sees_end.then_some((REPORTS_END_KEY, &*self.hold)));
        context.extend(self.route.as_deref().map(|route| (ROUTE_KEY, route)));
        context.extend(self.identity.as_deref().map(|names| (IDENTITY_KEY, names)));
        let text = |name| head.text(name).unwrap_or_default();
        Some(AuthRequest {
            method: text(":method"),
            scheme: text(":scheme"),
            host: text(":authority"),
            target: text(":path"),
            // Envoy joins the lines of some headers.
            headers: Headers::merged(lines(head).collect()),
            source: parse_address(head.attribute("source.address")?),
            trusted_peer: None,
            principal: first(&PRINCIPALS),
            certificate: first(&CERTIFICATES),
            context,
            normalized: None,
            parameters: ParsedOnce::default(),
        })
    }
}

/// Whether Envoy has answered a request before the filter saw it, as with a CORS preflight. Any
/// other response shows that the filter lets requests pass undecided.
pub(super) fn is_early_reply(head: &Head) -> bool {
    match head.attribute("response.code_details") {
        Some(details) => !matches!(details, "via_upstream" | "direct_response"),
        None => head.text("x-envoy-upstream-service-time").is_none(),
    }
}

/// Whether Envoy's ext_authz filter has asked Tollgate too. OPA's IDs of decisions are UUIDs.
pub(super) fn has_ext_authz_decision(head: &Head) -> bool {
    head.ext_authz_decision.as_deref().is_some_and(DecisionId::is_text)
}

fn lines(head: &Head) -> impl Iterator<Item = (&str, &[u8])> {
    let all = head.lines.iter().map(|(name, value)| (&**name, &**value));
    all.filter(|(name, _)| !name.starts_with(':'))
}

pub(super) fn to_header_map(head: &Head) -> HeaderMap {
    let mut map = HeaderMap::new();
    for (name, value) in lines(head) {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(value))
        {
            // It fails only beyond thousands of names.
            drop(map.try_append(name, value));
        }
    }
    map
}

/// Adds the edits that turn `before` into `after`, whose changed headers have one line each.
pub(super) fn add_difference(before: &HeaderMap, after: &HeaderMap, edits: &mut HeaderEdits) {
    let is_changed = |name: &&HeaderName| before.get_all(*name) != after.get_all(*name);
    // Envoy may refuse to set a length, and must then not keep the old one.
    for name in before.keys().filter(is_changed) {
        edits.remove(name.as_str());
    }
    for name in after.keys().filter(is_changed) {
        edits.set(name.as_str(), after[name].as_bytes());
    }
}

/// Removes these headers, also those that Envoy has not shown, as long as it takes that many.
pub(super) fn add_removals(names: &[&str], request: &AuthRequest<'_>, edits: &mut HeaderEdits) {
    for name in names {
        if names.len() <= REMOVALS_MAX || request.headers.all(name).next().is_some() {
            edits.remove(name);
        }
    }
}

/// The target without the parameters of these names.
pub(super) fn without_parameters(target: &str, names: &[&str]) -> String {
    let Some((path, query)) = target.split_once('?') else { return target.to_owned() };
    let kept = parameters(query, Syntax::Strict).filter(|it| !names.contains(&it.name));
    let kept: Vec<_> = kept.map(|it| it.text).collect();
    if kept.is_empty() { path.to_owned() } else { format!("{path}?{}", kept.join("&")) }
}

/// The shortest timeout that the caller has asked for.
pub(super) fn caller_deadline(headers: &HeaderMap) -> Option<Duration> {
    let millis = TIMEOUTS.iter().filter_map(|name| headers.get(*name)?.to_str().ok()?.parse().ok());
    // Zero turns Envoy's timeout off.
    let own = millis.filter(|millis| *millis > 0).map(Duration::from_millis);
    own.chain(deadline::from_headers(headers)).min()
}
