//! Envoy's ext_authz v3: parses check requests and encodes responses.
//!
//! Envoy allows a request whenever the response's status is 0 or absent. So only [`response`] and
//! [`denied`] build responses, and a test checks every outcome against Envoy's interpretation.

use std::collections::HashMap;

use tollgate_auth::{
    AuthRequest, Authorized, Denial, HeaderPolicy, HeaderSource, Headers, Identity, Verdict,
};
use tollgate_proto::authorization::{
    Address, AttributeContext, BoolValue, CheckRequest, CheckResponse, DeniedHttpResponse,
    HeaderAppendAction, HeaderValue, HeaderValueOption, HttpAttributes, HttpResponse, HttpStatus,
    OkHttpResponse, Status, Struct, Value, ValueKind,
};

use super::route_version::IDENTITY_KEY;
use super::{AuthzResult, DecisionId};

/// What Envoy calls gRPC: the client reads trailers, and no body.
const GRPC: &[u8] = b"application/grpc";

/// Extracts the request from a message.
///
/// # Errors
/// A reason code for the malformed message.
pub(crate) fn parse_request(message: &CheckRequest) -> Result<AuthRequest<'_>, &'static str> {
    let attributes = message.attributes.as_ref().ok_or("no_attributes")?;
    let http = attributes.request.as_ref().and_then(|request| request.http.as_ref());
    let http = http.ok_or("no_http_request")?;
    let source = attributes.source.as_ref();
    let address = source.and_then(|source| source.address.as_ref()?.address.as_ref());
    let address = match address {
        Some(Address::SocketAddress(address)) => address.address.parse().ok(),
        _ => None,
    };
    Ok(AuthRequest {
        method: &http.method,
        scheme: &http.scheme,
        host: &http.host,
        target: &http.path,
        headers: headers(http)?,
        source: address,
        principal: source.map(|source| &*source.principal).filter(|name| !name.is_empty()),
        context: context(attributes),
    })
}

/// Envoy lowercases names; any other spelling would hide a header from lookups.
fn headers(http: &HttpAttributes) -> Result<Headers<'_>, &'static str> {
    let lines: Vec<_> = match &http.header_map {
        Some(map) if http.headers.is_empty() => {
            map.headers.iter().map(|header| (&*header.key, value(header))).collect()
        }
        _ => http.headers.iter().map(|(name, value)| (&**name, value.as_bytes())).collect(),
    };
    if lines.iter().any(|(name, _)| name.bytes().any(|byte| byte.is_ascii_uppercase())) {
        return Err("header_name");
    }
    // Some headers come merged in either form.
    Ok(Headers::merged(lines))
}

fn value(header: &HeaderValue) -> &[u8] {
    if header.raw_value.is_empty() { header.value.as_bytes() } else { &header.raw_value }
}

fn context(attributes: &AttributeContext) -> Vec<(&str, &str)> {
    attributes.context_extensions.iter().map(|(key, value)| (&**key, &**value)).collect()
}

/// Encodes a verdict.
pub(crate) fn response(request: &AuthRequest<'_>, result: AuthzResult<'_>) -> CheckResponse {
    let AuthzResult { verdict, headers, id, .. } = result;
    let mut response = match &verdict.outcome {
        Ok(allowed) => allow(request, allowed),
        Err(denial) => denied(request, denial),
    };
    let extra = headers.into_iter().map(|(name, value)| header(name, value));
    match &mut response.http_response {
        Some(HttpResponse::OkResponse(ok)) => ok.response_headers_to_add = extra.collect(),
        Some(HttpResponse::DeniedResponse(denied)) => denied.headers.extend(extra),
        _ => {}
    }
    let mut dynamic = metadata(&verdict, id);
    if let Some(identity) = &verdict.identity {
        let fields = request.context.iter().filter(|(key, _)| *key == IDENTITY_KEY);
        let fields = fields.flat_map(|(_, names)| names.split(','));
        dynamic.fields.extend(
            identity_values(fields, identity).map(|(name, value)| (name.into(), text(value))),
        );
    }
    response.dynamic_metadata = Some(dynamic);
    response
}

fn allow(request: &AuthRequest<'_>, allowed: &Authorized<'_>) -> CheckResponse {
    let mutations = allowed.mutations(request);
    let headers_to_remove = mutations.removed().map(str::to_owned).collect();
    // Envoy sets only UTF-8 values.
    let cookies = mutations.cookies.map(|left| String::from_utf8_lossy(&left).into_owned());
    let set = mutations.set.into_iter().map(|(name, value)| (name, value.into_owned()));
    let set = set.chain(cookies.map(|left| ("cookie", left)));
    let ok = OkHttpResponse {
        headers: set.map(|(name, value)| header(name, value)).collect(),
        headers_to_remove,
        query_parameters_to_remove: allowed.stripped_parameters().map(str::to_owned).collect(),
        ..OkHttpResponse::default()
    };
    CheckResponse {
        status: Some(Status { code: 0, ..Status::default() }),
        http_response: Some(HttpResponse::OkResponse(ok)),
        dynamic_metadata: None,
    }
}

/// Encodes a denial, in gRPC form for gRPC clients.
pub(crate) fn denied(request: &AuthRequest<'_>, denied: &Denial) -> CheckResponse {
    let code = i32::from(denied.kind.grpc_code());
    let challenges = denied.challenges.iter();
    let mut headers: Vec<_> =
        challenges.map(|value| header("www-authenticate", value.clone().into_owned())).collect();
    if is_grpc(request) {
        // Envoy would derive another code from the HTTP status: for 429, one that clients retry.
        headers.push(header("grpc-status", code.to_string()));
    } else {
        headers.push(header("content-type", "application/json".to_owned()));
    }
    let response = DeniedHttpResponse {
        status: Some(HttpStatus { code: i32::from(denied.kind.status()) }),
        headers,
        body: if is_grpc(request) { denied.kind.message().to_owned() } else { denied.body() },
    };
    CheckResponse {
        status: Some(Status { code, message: denied.kind.code().to_owned(), details: Vec::new() }),
        http_response: Some(HttpResponse::DeniedResponse(response)),
        dynamic_metadata: None,
    }
}

fn is_grpc(request: &AuthRequest<'_>) -> bool {
    request.headers.all("content-type").any(|kind| kind.starts_with(GRPC))
}

/// A header that overwrites the incoming one; Envoy reads one of the two flags, depending on its
/// version.
fn header(name: &str, value: String) -> HeaderValueOption {
    #[expect(deprecated, reason = "Envoy up to 1.40 reads only this one")]
    HeaderValueOption {
        header: Some(HeaderValue { key: name.to_owned(), value, ..HeaderValue::default() }),
        append: Some(BoolValue { value: false }),
        append_action: HeaderAppendAction::OverwriteIfExistsOrAdd.into(),
        keep_empty_value: false,
    }
}

/// The service that a request gets before others do, where its route has several versions of one.
pub const FIRST_KEY: &str = "first";

/// What Envoy's other filters and its access log can see: `envoy.filters.http.ext_authz`.
fn metadata(verdict: &Verdict<'_>, id: DecisionId) -> Struct {
    let identity = verdict.identity.as_deref();
    let entries = [
        ("route", verdict.route.map(|route| &**route)),
        ("provider", identity.map(|identity| &*identity.provider)),
        ("user", identity.and_then(|identity| identity.user.as_deref())),
        ("client", identity.and_then(|identity| identity.client.as_deref())),
        ("tier", identity.and_then(|identity| identity.tier.as_deref())),
        (
            FIRST_KEY,
            verdict.outcome.as_ref().ok().and_then(|allowed| allowed.first()).map(|it| &**it),
        ),
        ("reason", verdict.outcome.as_ref().err().map(|denied| denied.reason)),
    ];
    let mut fields = HashMap::with_capacity(entries.len() + 1);
    let entries = entries.into_iter().filter_map(|(name, value)| Some((name, value?.to_owned())));
    let all = entries.chain([("decision_id", id.to_text())]);
    fields.extend(all.map(|(name, value)| (name.to_owned(), text(value))));
    Struct { fields }
}

fn text(text: String) -> Value {
    Value { kind: Some(ValueKind::StringValue(text)) }
}

/// The identity's values for these names, `identity.…` or `claims.…`.
pub fn identity_values<N: AsRef<str>>(
    names: impl Iterator<Item = N>,
    identity: &Identity,
) -> impl Iterator<Item = (N, String)> {
    names.filter_map(|name| {
        let value = HeaderSource::parse(name.as_ref()).ok()?.plain(identity)?.into_owned();
        (value.len() <= HeaderPolicy::VALUE_BYTES_MAX).then_some((name, value))
    })
}

#[cfg(test)]
#[path = "envoy_tests.rs"]
mod tests;
