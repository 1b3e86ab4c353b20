//! Fuzzes ext_authz: decodes a request like the decide listener and responds like its adapter.

use prost::Message as _;
use tollgate_proto::authorization::authorization_server::Authorization as _;
use tollgate_proto::authorization::{
    AttributeContext, CheckRequest, CheckResponse, HeaderValue, HttpAttributes, HttpResponse,
    OkHttpResponse, ValueKind,
};
use tonic::Request;

use crate::authorize_fixture::{EXT_AUTHZ, TOKEN};
use crate::fixture::message_bytes_max;
use crate::native_fixture::poll_once;

/// Headers that identify the client to an upstream.
const RESERVED: [&str; 5] =
    ["x-user-id", "x-user-email", "x-user-role", "x-client-id", "x-client-tier"];

/// Panics if the response is an error (which Envoy's failure mode would decide), could be mistaken
/// by Envoy for an allow, or allows what no route does.
pub fn authorize(data: &[u8]) {
    if data.len() > message_bytes_max() {
        return;
    }
    let Ok(check) = CheckRequest::decode(data) else {
        return;
    };
    let response = poll_once(EXT_AUTHZ.check(Request::new(check.clone())));
    let response = response.and_then(Result::ok).map(tonic::Response::into_inner);
    assert!(response.is_some(), "it waits, or is an error");
    let response = response.unwrap_or_default();
    let read = CheckResponse::decode(&*response.encode_to_vec());
    assert_eq!(read.as_ref(), Ok(&response));
    let code = response.status.as_ref().map_or(0, |status| status.code);
    match &response.http_response {
        Some(HttpResponse::OkResponse(ok)) => {
            assert_eq!(code, 0, "{response:?}");
            assert_allowed(&check, &response, ok);
        }
        Some(HttpResponse::DeniedResponse(denied)) => {
            let status = denied.status.as_ref().map_or(0, |status| status.code);
            assert!(code != 0 && status >= 400, "{response:?}");
        }
        other => assert_eq!(other, &None, "no other answer is given"),
    }
    assert!(response.http_response.is_some(), "Envoy would take that for leave");
}

fn assert_allowed(check: &CheckRequest, response: &CheckResponse, ok: &OkHttpResponse) {
    let attributes = check.attributes.clone().unwrap_or_default();
    let http = attributes.request.as_ref().and_then(|request| request.http.clone());
    let http = http.unwrap_or_default();
    let metadata =
        response.dynamic_metadata.as_ref().and_then(|metadata| metadata.fields.get("route"));
    let route = match metadata.and_then(|value| value.kind.as_ref()) {
        Some(ValueKind::StringValue(route)) => route.as_str(),
        _ => "",
    };
    let first = first_segment(&http.path);
    let named = attributes.context_extensions.get("route").unwrap_or(&first);
    assert_eq!(named, route, "{check:?}");
    assert!(is_allowed(route, &attributes, &http), "{check:?}");
    let set: Vec<_> = ok.headers.iter().filter_map(|one| one.header.as_ref()).collect();
    for header in &set {
        assert!(header.value.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{header:?}");
    }
    for name in RESERVED {
        let is_set = set.iter().any(|header| header.key == name);
        let is_removed = ok.headers_to_remove.iter().any(|removed| removed == name);
        assert!(is_set != is_removed, "{name} is the client's, or gone: {ok:?}");
    }
}

/// A naive model of whether the route allows this request.
fn is_allowed(route: &str, attributes: &AttributeContext, http: &HttpAttributes) -> bool {
    let headers = headers(http);
    let has = |name: &str, part: &str| {
        let is_in = |value: &[u8]| value.windows(part.len()).any(|text| text == part.as_bytes());
        headers.iter().any(|(key, value)| *key == name && is_in(value))
    };
    let has_bearer = headers.iter().any(|(name, value)| {
        let mut words = value.trim_ascii().split(|byte| *byte == b' ');
        let is_bearer = words.next().is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"bearer"));
        *name == "authorization" && is_bearer && words.next().is_some()
    });
    let principal = attributes.source.as_ref().map_or("", |source| &*source.principal);
    match route {
        "open" => true,
        "optional" => !has_bearer || has("authorization", TOKEN),
        "own" => has("authorization", TOKEN),
        "mesh" => principal.starts_with("spiffe://prod/"),
        "behind" => {
            principal == "spiffe://prod/gateway" && has("x-forwarded-client-cert", "spiffe://prod/")
        }
        "hosted" => {
            let host = http.host.to_ascii_lowercase();
            // A proxy that names the route has already checked the host.
            attributes.context_extensions.contains_key("route")
                || (http.method == "GET" && host.contains(".shop"))
        }
        _ => false,
    }
}

/// The headers of a request: Envoy has one of two forms for them.
fn headers(http: &HttpAttributes) -> Vec<(&str, &[u8])> {
    if !http.headers.is_empty() {
        return http.headers.iter().map(|(name, value)| (&**name, value.as_bytes())).collect();
    }
    let raw = http.header_map.iter().flat_map(|map| &map.headers);
    let value = |raw: &'_ HeaderValue| !raw.raw_value.is_empty();
    raw.map(|one| (&*one.key, if value(one) { &*one.raw_value } else { one.value.as_bytes() }))
        .collect()
}

/// The first path segment, decoded.
fn first_segment(target: &str) -> String {
    let path = target.split('?').next().unwrap_or_default();
    let first = path.split('/').nth(1).unwrap_or_default();
    percent_encoding::percent_decode_str(first).decode_utf8_lossy().into_owned()
}
