//! Reads the answer of an `http` provider's service.
//!
//! A status of 2xx alone allows nothing: login pages, empty sessions and OPA's denials all have it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Response};
use serde_json::Value;
use tollgate_http::FetchError;

use super::call_log::CallError;
use super::response::ActiveToken;
use super::{Answer, Protocol};
use crate::jwks::Freshness;
use crate::jwt::{ClaimMapping, Settings, strict_json};
use crate::{
    Claims, CredentialError, CustomResponse, DenialKind, IdentityField, SetCookies, reasons,
};

/// Begins the name of a claim that is a header of the answer.
const HEADER_PREFIX: &str = "header:";

/// The headers of a refusal that reach the client.
const RELAYED: [&str; 3] = ["location", "www-authenticate", "set-cookie"];

/// Bytes of those headers together, and of a body that reaches the client. Refusals are cached.
const RELAYED_BYTES_MAX: usize = 8 << 10;

type Verdict = Result<ActiveToken, CredentialError>;

/// `has_credential` says whether the call had one.
pub(super) fn read(
    response: &Response<Bytes>,
    protocol: Protocol,
    has_credential: bool,
    settings: &Settings,
) -> Result<Answer, CallError> {
    let status = response.status().as_u16();
    let result = match (protocol, status) {
        (Protocol::Opa, 200) => read_decision(response.body(), has_credential, settings)?,
        (Protocol::ForwardAuth, 200..=299) => read_session(response, has_credential, settings)?,
        (Protocol::ForwardAuth, 301..=303 | 307 | 308 | 401 | 403) => Err(read_refusal(response)?),
        _ => return Err(FetchError::Status(status).into()),
    };
    let mut lifetime = Freshness::from_headers(response.headers()).stated();
    // A login may keep the cookie. The browser is back at once, and must not be sent away again.
    if has_credential && result.is_err() && protocol == Protocol::ForwardAuth && status != 403 {
        lifetime = lifetime.or(Some(Duration::ZERO));
    }
    Ok(Answer { result, lifetime })
}

/// Only `true`, or an object with `allow: true`, allows. An undefined rule has no `result`.
fn read_decision(
    body: &[u8],
    has_credential: bool,
    settings: &Settings,
) -> Result<Verdict, CallError> {
    let (mut members, bytes) = strict_json::parse_object(body).map_err(|_| NOT_JSON)?;
    let denied = Err(CredentialError::Refused(reasons::SERVICE_FORBIDDEN));
    let claims = match members.remove("result") {
        Some(Value::Bool(true)) => Claims::new(),
        None | Some(Value::Bool(false)) => return Ok(denied),
        Some(Value::Object(claims)) => match claims.get("allow") {
            Some(Value::Bool(true)) => claims,
            None | Some(Value::Bool(false)) => return Ok(denied),
            Some(_) => return Err(CallError::Response("`result.allow` is not a boolean")),
        },
        Some(_) => return Err(CallError::Response("`result` is neither a boolean nor an object")),
    };
    Ok(Ok(ActiveToken::from_service(claims, bytes, has_credential, settings)))
}

const NOT_JSON: CallError = CallError::Response(
    "the response is not a JSON object, repeats a member, or has too many; check `url` and `claims`",
);

fn read_session(
    response: &Response<Bytes>,
    has_credential: bool,
    settings: &Settings,
) -> Result<Verdict, CallError> {
    let body = response.body().trim_ascii();
    let parsed = match body {
        b"" | b"null" => Some(Default::default()),
        _ => strict_json::parse_object(body).ok(),
    };
    let is_readable = parsed.is_some();
    if !is_readable && content_type(response.headers()).is_some_and(|it| it.contains("json")) {
        return Err(NOT_JSON);
    }
    let (mut claims, bytes): (Claims, usize) = parsed.unwrap_or_default();
    let is_ended = claims.get("active").is_some_and(|active| *active != true);
    let bytes = bytes + add_headers(&mut claims, response.headers(), &settings.mapping)?;
    let mut token = ActiveToken::from_service(claims, bytes, has_credential, settings);
    let lines = header_lines(response.headers(), "set-cookie").unwrap_or_default();
    token.cookies = SetCookies::new(&lines).unwrap_or_default();
    let identity = &token.identity;
    let is_named = identity.user.is_some() || identity.client.is_some();
    let needs_name = has_credential && !settings.mapping.user.is_empty();
    if !is_ended && (is_named || !needs_name && body.is_empty()) {
        Ok(Ok(token))
    } else if identity.is_unusable(IdentityField::User) {
        Err(CallError::Response("the value for `claims.user` is not one string or number"))
    } else if is_readable {
        Ok(Err(CredentialError::Refused(reasons::NO_SESSION)))
    } else {
        Err(NOT_JSON)
    }
}

/// Adds the headers that the mapping names, and returns their size.
fn add_headers(
    claims: &mut Claims,
    headers: &HeaderMap,
    mapping: &ClaimMapping,
) -> Result<usize, CallError> {
    let ClaimMapping { user, email, client, tier, roles, scopes, limits, .. } = mapping;
    let mut bytes = 0;
    for path in
        [user, email, client, tier, roles, scopes].into_iter().chain(limits.values()).flatten()
    {
        let Some(name) = path.strip_prefix(HEADER_PREFIX) else { continue };
        let is_list = roles.contains(path) || scopes.contains(path);
        let is_separator =
            |letter| is_list && letter == ',' || scopes.contains(path) && letter == ' ';
        let mut values = Vec::new();
        for line in header_lines(headers, name)? {
            values.extend(line.split(is_separator).map(|value| Value::from(value.trim())));
            bytes += line.len() + values.len() * size_of::<Value>();
        }
        // A member of the body never stands in for a header.
        claims.remove(&**path);
        match values.len() {
            0 => None,
            1 if !is_list => claims.insert(path.to_string(), values.remove(0)),
            _ => claims.insert(path.to_string(), values.into()),
        };
    }
    Ok(bytes)
}

/// A 401, a 403 or a redirect, as the client gets it.
fn read_refusal(response: &Response<Bytes>) -> Result<CredentialError, CallError> {
    let status = response.status();
    // Another caller, or the same one after a login, must not get it from a cache.
    let mut headers = vec![("cache-control", Box::<str>::from("no-store"))];
    for name in RELAYED {
        headers
            .extend(header_lines(response.headers(), name)?.iter().map(|it| (name, (*it).into())));
    }
    if headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
        > RELAYED_BYTES_MAX
    {
        return Err(CallError::Response("the headers for the client exceed 8 KiB"));
    }
    let (kind, reason) = match status.as_u16() {
        403 => (DenialKind::Forbidden, reasons::SERVICE_FORBIDDEN),
        _ => (DenialKind::Unauthenticated, reasons::SERVICE_UNAUTHENTICATED),
    };
    let usual = CustomResponse::new(kind, kind.message());
    let mut relayed = CustomResponse { status: status.as_u16(), headers: headers.into(), ..usual };
    if status.is_redirection() && !relayed.has_header("location") {
        return Err(CallError::Response("the redirect has no `Location`"));
    }
    let body = std::str::from_utf8(response.body()).unwrap_or_default();
    let media_type = content_type(response.headers()).unwrap_or("text/plain");
    if !body.is_empty() && body.len() + media_type.len() <= RELAYED_BYTES_MAX {
        relayed.body = body.into();
        relayed.content_type = media_type.into();
    }
    Ok(CredentialError::Relayed(reason, Arc::new(relayed)))
}

fn header_lines<'a>(headers: &'a HeaderMap, name: &str) -> Result<Vec<&'a str>, CallError> {
    let lines = headers.get_all(name).iter().map(|line| std::str::from_utf8(line.as_bytes()));
    lines.collect::<Result<_, _>>().map_err(|_| CallError::Response("a header is not UTF-8"))
}

fn content_type(headers: &HeaderMap) -> Option<&str> {
    headers.get(CONTENT_TYPE)?.to_str().ok()
}
