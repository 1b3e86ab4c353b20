//! Envoy's ext_authz v3: parses check requests and encodes responses.
//!
//! Envoy allows a request whenever the response's status is 0 or absent. So only [`response`] and
//! [`denied`] build responses, and a test checks every outcome against Envoy's interpretation.

use std::borrow::Cow;

use http::HeaderValue;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tollgate_auth::reasons;
use tollgate_auth::{
    AuthRequest, AuthVerdict, Denial, HeaderSource, Headers, Identity, ParsedOnce, ResponseCost,
    RouteLimit,
};
use tollgate_core::address::parse_address;
use tollgate_core::error_code::ErrorCode;
use tollgate_edge::{EdgeRules, FormattedDenial, ProxiedRequest, RetryAdvice};
use tollgate_proto::authorization::{
    CheckRequestView, CheckResponseView, HttpResponseView, TextPair,
};

use super::Authorization;
use super::AuthzResult;
use super::context_keys::{
    DELAY_METADATA, EDGE_KEY, HOLD_METADATA, IDENTITY_KEY, LIMITS_METADATA, LOGS_LIMITS_KEY,
    PROOF_METADATA, QUOTAS_METADATA, RECEIPT_METADATA,
};
use super::other_proxies::{describe, rules_for};
use super::service_cookies::CACHE_HEADERS;
use crate::decide::Receipt;

/// The content type by which Envoy detects gRPC, whose clients read trailers and no body.
const GRPC: &[u8] = b"application/grpc";

/// Extracts the request from a message.
///
/// # Errors
/// A reason code for the malformed message.
pub(crate) fn parse_request(message: CheckRequestView<'_>) -> Result<AuthRequest<'_>, ErrorCode> {
    // Envoy lowercases names; any other spelling would hide a header from lookups.
    let has_uppercase =
        |name: &str| name.bytes().fold(false, |found, byte| found | byte.is_ascii_uppercase());
    if message.headers.iter().any(|(name, _)| has_uppercase(name)) {
        return Err(reasons::HEADER_NAME);
    }
    Ok(AuthRequest {
        method: message.method,
        scheme: message.scheme,
        host: message.host,
        target: message.path,
        // Some headers come merged in either form.
        headers: Headers::merged(message.headers),
        source: parse_address(message.source_address),
        trusted_peer: None,
        principal: Some(message.principal).filter(|name| !name.is_empty()),
        certificate: Some(message.certificate).filter(|text| !text.is_empty()),
        context: message.context,
        normalized: None,
        parameters: ParsedOnce::default(),
    })
}

/// Has `encode` turn a verdict's response into a message, or into bytes. `content_type` is that
/// under which the body was judged.
pub(crate) fn response<R>(
    request: &AuthRequest<'_>,
    result: &AuthzResult<'_>,
    content_type: Option<&HeaderValue>,
    encode: impl FnOnce(&CheckResponseView<'_>) -> R,
) -> R {
    let id = result.id.to_text();
    let mut metadata = metadata(request, &result.verdict, &id);
    if !result.delay.is_zero() {
        metadata.push((DELAY_METADATA, result.delay.as_nanos().div_ceil(1_000).to_string().into()));
    }
    if let Some(Receipt::Sealed(text)) = &result.receipt {
        metadata.push((RECEIPT_METADATA, Cow::from(&**text)));
    }
    if request.context_value(LOGS_LIMITS_KEY).is_some() {
        metadata.extend(result.applied_limits(request).map(|text| (LIMITS_METADATA, text.into())));
    }
    metadata.extend(result.quotas.as_deref().map(|json| (QUOTAS_METADATA, json.into())));
    // A denial has a ticket if its holds may exist, and the edge then cancels them.
    if let Some((ticket, route)) = result.ticket.as_ref().zip(result.verdict.route) {
        metadata.push((HOLD_METADATA, ticket.to_text(route).into()));
    }
    let limit_headers = result.headers.iter().map(|(name, value)| (*name, Cow::from(&**value)));
    let allowed = match &result.verdict.outcome {
        Ok(allowed) => allowed,
        Err(denial) => {
            let formatted = result.format(request, denial);
            return encode(&CheckResponseView {
                http: deny(request, denial, formatted.as_ref(), limit_headers),
                metadata,
            });
        }
    };
    if allowed.identity().has_proof() && request.context_value(EDGE_KEY).is_some() {
        metadata.push((PROOF_METADATA, allowed.identity().encode_proof().into()));
    }
    let mut mutations = allowed.mutations(request);
    let mut headers = std::mem::take(&mut mutations.set);
    // Envoy sets only UTF-8 values.
    headers
        .extend(mutations.cookies.as_ref().map(|left| ("cookie", String::from_utf8_lossy(left))));
    if let Some(content_type) = content_type {
        headers.push(("content-type", String::from_utf8_lossy(content_type.as_bytes())));
    }
    if result.ticket.is_some() {
        // Envoy finds no usage in a compressed body.
        let costs = allowed.limits().iter().filter_map(RouteLimit::response_cost);
        if ResponseCost::selection(costs).reads_body() {
            headers.push(("accept-encoding", "identity".into()));
        }
    }
    let mut http = HttpResponseView::Ok {
        headers,
        headers_to_remove: mutations.removed().collect(),
        query_parameters_to_remove: allowed.stripped_parameters().collect(),
        response_headers: limit_headers.collect(),
    };
    if let Some(rules) = rules_for(result.authorization, request, &result.verdict) {
        add_edits(rules, request, &describe(request, &id), &mut http);
    }
    encode(&CheckResponseView { http, metadata })
}

/// Adds a route's header edits to the instructions for an allowed request.
#[inline(never)]
fn add_edits<'a>(
    rules: &'a EdgeRules,
    request: &AuthRequest<'a>,
    described: &ProxiedRequest<'_>,
    http: &mut HttpResponseView<'a>,
) {
    let HttpResponseView::Ok { headers, headers_to_remove, response_headers, .. } = http else {
        return;
    };
    let edits = rules.render(described);
    let sent = request.headers.iter().map(|(name, _)| name);
    let spellings = sent.filter(|name| rules.removes_header(name));
    // The remaining cookies are the client's. Other values are Tollgate's own, and stay.
    headers.retain(|(name, _)| *name != "cookie" || !edits.remove.contains(name));
    headers.extend(edits.set.into_iter().map(|(name, value)| (name, value.into())));
    headers_to_remove.extend(edits.remove.into_iter().chain(spellings));
    // ext_authz removes headers after it has set them.
    headers_to_remove.retain(|removed| headers.iter().all(|(name, _)| name != removed));
    // A response that has a session's cookie must stay out of caches.
    let has_cookie = response_headers.iter().any(|(name, _)| *name == "set-cookie");
    for (name, value) in edits.set_in_response {
        if !has_cookie || !CACHE_HEADERS.contains(&name) {
            response_headers.push((name, value.into()));
        }
    }
}

/// The response to a request that was denied without a verdict.
pub(crate) fn denied(denial: &Denial) -> CheckResponseView<'_> {
    let http = deny(&AuthRequest::default(), denial, None, std::iter::empty());
    CheckResponseView { http, metadata: vec![("reason", denial.reason.into())] }
}

/// Encodes the denial of a known request that gets no verdict.
pub(crate) fn refusal<R>(
    authorization: &Authorization,
    request: &AuthRequest<'_>,
    denial: &Denial,
    encode: impl FnOnce(&CheckResponseView<'_>) -> R,
) -> R {
    let body = denial.body();
    let retry = RetryAdvice::default();
    let formatted = authorization.format_refusal(request, denial.status(), body.as_bytes(), retry);
    let http = deny(&AuthRequest::default(), denial, formatted.as_ref(), std::iter::empty());
    encode(&CheckResponseView { http, metadata: vec![("reason", denial.reason.into())] })
}

/// A denial, in gRPC form for gRPC clients.
fn deny<'a>(
    request: &AuthRequest<'_>,
    denial: &'a Denial,
    formatted: Option<&'a FormattedDenial>,
    limit_headers: impl Iterator<Item = TextPair<'a>>,
) -> HttpResponseView<'a> {
    let (kind, code) = (denial.kind, denial.grpc_code());
    let (format, body) = if is_grpc(request) {
        // Envoy would derive another code from the HTTP status: for 429, one that clients retry.
        (Some(("grpc-status", code.to_string().into())), denial.message().into())
    } else if let Some(formatted) = formatted {
        (None, Cow::from(&*formatted.body))
    } else {
        (Some(("content-type", denial.content_type().into())), denial.body())
    };
    let own = denial.headers().map(|(name, value)| (name, Cow::from(value)));
    let described = formatted.into_iter().flat_map(|it| &it.headers);
    let described =
        described.map(|(name, it)| (name.as_str(), String::from_utf8_lossy(it.as_bytes())));
    let headers = own.chain(format).chain(described).chain(limit_headers).collect();
    HttpResponseView::Denied { code, message: kind.code(), status: denial.status(), headers, body }
}

/// A message as the value of `grpc-message`.
pub fn encode_grpc_message(message: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
    utf8_percent_encode(message, ESCAPED).to_string()
}

pub(crate) fn is_grpc(request: &AuthRequest<'_>) -> bool {
    request.headers.all("content-type").any(|kind| kind.starts_with(GRPC))
}

/// The service that a request gets before others do, where its route has several versions of one.
pub const FIRST_KEY: &str = "first";

/// The `envoy.filters.http.ext_authz` metadata, for Envoy's other filters and its access log.
fn metadata<'a>(
    request: &AuthRequest<'a>,
    verdict: &'a AuthVerdict<'_>,
    id: &'a str,
) -> Vec<TextPair<'a>> {
    let identity = verdict.identity.as_deref();
    let entries = [
        ("route", verdict.route.map(|route| &**route)),
        ("provider", identity.map(|identity| &*identity.provider)),
        ("user", identity.and_then(|identity| identity.user.as_deref())),
        ("client", identity.and_then(|identity| identity.client.as_deref())),
        ("tier", identity.and_then(|identity| identity.tier.as_deref())),
        (
            FIRST_KEY,
            verdict
                .outcome
                .as_ref()
                .ok()
                .and_then(|allowed| allowed.preferred_version())
                .map(|it| &**it),
        ),
        ("reason", verdict.outcome.as_ref().err().map(|denied| denied.reason)),
        ("decision_id", Some(id)),
    ];
    let mut fields = Vec::with_capacity(entries.len());
    fields.extend(entries.into_iter().filter_map(|(name, value)| Some((name, value?.into()))));
    if let Some(identity) = identity {
        if let Some(key) = identity.key.as_deref()
            && request.context_value(EDGE_KEY).is_some()
        {
            fields.push(("key_id", key.into()));
        }
        let names = request.context.iter().flat_map(|(key, names)| {
            let suffix = key.strip_prefix(IDENTITY_KEY);
            let listed = suffix
                .filter(|suffix| suffix.is_empty())
                .map(|_| names.split(',').map(str::trim_start));
            listed.into_iter().flatten().chain(suffix.and_then(|name| name.strip_prefix(':')))
        });
        let mut unknown = None;
        for name in names.filter(|name| !name.is_empty()) {
            match HeaderSource::parse(name) {
                Ok(source) => {
                    fields.extend(source.plain(identity).map(|it| (name, it.into_owned().into())));
                }
                Err(error) => unknown = Some(error),
            }
        }
        fields.extend(unknown.map(|error| ("identity_error", error.to_string().into())));
    }
    fields
}

/// The identity's values for these names, `identity.…` or `claims.…`.
pub fn identity_values<N: AsRef<str>>(
    names: impl Iterator<Item = N>,
    identity: &Identity,
) -> impl Iterator<Item = (N, String)> {
    names.filter_map(|name| {
        let value = HeaderSource::parse(name.as_ref()).ok()?.plain(identity)?.into_owned();
        Some((name, value))
    })
}

#[cfg(test)]
#[path = "envoy_tests.rs"]
mod tests;
