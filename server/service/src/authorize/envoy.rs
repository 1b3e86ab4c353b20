//! Envoy's ext_authz, version 3: what it tells of a request, and the one function that answers it.
//!
//! Envoy takes an answer whose status is 0, or is not there at all, for leave, whatever else it says. So
//! nothing is answered but what [`response`] and [`denied`] write, and a test holds every outcome against
//! what Envoy would make of it.

use std::collections::HashMap;

use tollgate_auth::{Allowed, Asked, Denied, HeaderSource, Headers, Identity, Telling, Verdict};
use tollgate_proto::authorization::{
    Address, AttributeContext, BoolValue, CheckRequest, CheckResponse, DeniedHttpResponse,
    HeaderAppendAction, HeaderValue, HeaderValueOption, HttpAttributes, HttpResponse, HttpStatus,
    OkHttpResponse, Status, Struct, Value, ValueKind,
};

use super::apart::IDENTITY_KEY;
use super::{Answered, DecisionId};

/// What Envoy calls gRPC: the client reads trailers, and no body.
const GRPC: &[u8] = b"application/grpc";

/// The request that a message tells of.
///
/// # Errors
/// A word for what it lacks or has too much of.
pub(crate) fn asked(message: &CheckRequest) -> Result<Asked<'_>, &'static str> {
    let attributes = message.attributes.as_ref().ok_or("no_attributes")?;
    let http = attributes.request.as_ref().and_then(|request| request.http.as_ref());
    let http = http.ok_or("no_http_request")?;
    let source = attributes.source.as_ref();
    let address = source.and_then(|source| source.address.as_ref()?.address.as_ref());
    let address = match address {
        Some(Address::SocketAddress(address)) => address.address.parse().ok(),
        _ => None,
    };
    Ok(Asked {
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

/// Envoy writes names in lower case; another spelling would hide a header from whoever looks for it.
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

/// Writes a verdict down.
pub(crate) fn response(asked: &Asked<'_>, answered: Answered<'_>) -> CheckResponse {
    let Answered { verdict, headers, id } = answered;
    let mut response = match &verdict.outcome {
        Ok(allowed) => allow(asked, allowed),
        Err(refused) => denied(asked, refused),
    };
    let told = headers.into_iter().map(|(name, value)| header(name, value));
    match &mut response.http_response {
        Some(HttpResponse::OkResponse(ok)) => ok.response_headers_to_add = told.collect(),
        Some(HttpResponse::DeniedResponse(denied)) => denied.headers.extend(told),
        _ => {}
    }
    let mut known = metadata(&verdict, id);
    if let Some(identity) = &verdict.identity {
        let wanted = asked.context.iter().filter(|(key, _)| *key == IDENTITY_KEY);
        let wanted = wanted.flat_map(|(_, names)| names.split(','));
        known
            .fields
            .extend(identity_of(wanted, identity).map(|(name, value)| (name.into(), text(value))));
    }
    response.dynamic_metadata = Some(known);
    response
}

fn allow(asked: &Asked<'_>, allowed: &Allowed<'_>) -> CheckResponse {
    let told = allowed.told(asked);
    let headers_to_remove = told.removed().map(str::to_owned).collect();
    // Envoy sets no bytes that are no text.
    let cookies = told.cookies.map(|left| String::from_utf8_lossy(&left).into_owned());
    let set = told.set.into_iter().map(|(name, value)| (name, value.into_owned()));
    let set = set.chain(cookies.map(|left| ("cookie", left)));
    let ok = OkHttpResponse {
        headers: set.map(|(name, value)| header(name, value)).collect(),
        headers_to_remove,
        query_parameters_to_remove: allowed.hidden_parameters().map(str::to_owned).collect(),
        ..OkHttpResponse::default()
    };
    CheckResponse {
        status: Some(Status { code: 0, ..Status::default() }),
        http_response: Some(HttpResponse::OkResponse(ok)),
        dynamic_metadata: None,
    }
}

/// Writes a denial down, for a client that speaks gRPC as one that it understands.
pub(crate) fn denied(asked: &Asked<'_>, denied: &Denied) -> CheckResponse {
    let code = i32::from(denied.kind.grpc());
    let challenges = denied.challenges.iter();
    let mut headers: Vec<_> =
        challenges.map(|value| header("www-authenticate", value.clone().into_owned())).collect();
    if is_grpc(asked) {
        // Envoy would make another code of the HTTP status: of 429 one that clients try again.
        headers.push(header("grpc-status", code.to_string()));
    } else {
        headers.push(header("content-type", "application/json".to_owned()));
    }
    let response = DeniedHttpResponse {
        status: Some(HttpStatus { code: i32::from(denied.kind.status()) }),
        headers,
        body: if is_grpc(asked) { denied.kind.message().to_owned() } else { denied.body() },
    };
    CheckResponse {
        status: Some(Status { code, message: denied.kind.word().to_owned(), details: Vec::new() }),
        http_response: Some(HttpResponse::DeniedResponse(response)),
        dynamic_metadata: None,
    }
}

fn is_grpc(asked: &Asked<'_>) -> bool {
    asked.headers.all("content-type").any(|kind| kind.starts_with(GRPC))
}

/// A header that takes the place of what came: Envoy reads one of both flags, by its version.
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
    let known = [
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
    let mut fields = HashMap::with_capacity(known.len() + 1);
    let known = known.into_iter().filter_map(|(name, value)| Some((name, value?.to_owned())));
    let all = known.chain([("decision_id", id.to_text())]);
    fields.extend(all.map(|(name, value)| (name.to_owned(), text(value))));
    Struct { fields }
}

fn text(text: String) -> Value {
    Value { kind: Some(ValueKind::StringValue(text)) }
}

/// What is known of somebody under these names, `identity.…` or `claims.…`.
pub fn identity_of<N: AsRef<str>>(
    names: impl Iterator<Item = N>,
    identity: &Identity,
) -> impl Iterator<Item = (N, String)> {
    names.filter_map(|name| {
        let value = HeaderSource::parse(name.as_ref()).ok()?.plain(identity)?.into_owned();
        (value.len() <= Telling::VALUE_BYTES_MAX).then_some((name, value))
    })
}

#[cfg(test)]
#[path = "envoy_tests.rs"]
mod tests;
