//! Validates an `AuthorizeRequest`, and converts it to the request that every proxy reports.

use tollgate_auth::{
    AuthRequest, FROM_CODE_KEY, Headers, OTHER_PATH_KEY, ParsedOnce, REPORTS_END_KEY, ROUTE_KEY,
    RequestPart,
};
use tollgate_core::address::parse_address;
use tollgate_core::request_body::{BODY_KEY, VALUE_BYTES_MAX};
use tollgate_edge::{BodyReading, RequestBody};
use tollgate_proto::v1::{AuthorizeView, FieldError, FieldErrorKind};

use crate::authorize::{MAY_WAIT_KEY, REFUNDS_KEY, counted};
use crate::snapshot::Authorization;

/// Ten times as many as the edge accepts.
const HEADERS_MAX: usize = 1_000;

/// Entries of a call's `values`.
pub(super) const VALUES_MAX: usize = 64;

/// The name in `values` of the whole body.
const BODY: &str = "body";

/// The caller's values as entries of the context, of which Tollgate's own stay out of reach.
pub(super) fn context_values(
    message: &AuthorizeView<'_>,
) -> Result<Vec<(String, String)>, FieldError> {
    FieldErrorKind::check_count(VALUES_MAX, message.values.len()).map_err(|it| it.at("values"))?;
    let entry = |(&name, &value): (&&str, &&str)| match name.split_once(':') {
        Some(("body", pointer)) if pointer.starts_with('/') => {
            let members = (value.len() <= VALUE_BYTES_MAX).then_some([value]);
            Ok((format!("{BODY_KEY}{pointer}"), serde_json::json!(members).to_string()))
        }
        Some(("context", key)) if key != ROUTE_KEY && !key.starts_with("tollgate.") => {
            Ok((key.to_owned(), value.to_owned()))
        }
        _ => Err(FieldErrorKind::unknown_name(
            name,
            "`body`, `body:/POINTER` or `context:NAME`, where NAME is neither `route` nor \
             `tollgate.*`",
        )
        .at("values")),
    };
    message.values.iter().filter(|(name, _)| **name != BODY).map(entry).collect()
}

/// Reads the body in `values` for the request's route, and for that of its other path.
pub(super) fn read_body(
    message: &AuthorizeView<'_>,
    request: &AuthRequest<'_>,
    authorization: &Authorization,
) -> BodyReading {
    let mut all = BodyReading::default();
    let Some(body) = message.values.get(BODY) else { return all };
    // The caller has decompressed the body, since it is text.
    let lines = request.headers.iter().filter(|(name, _)| *name == "content-type");
    let headers = Headers::merged(lines.collect());
    let other = AuthRequest { target: message.other_path, ..request.clone() };
    for reader in [request, &other].into_iter().filter_map(|it| authorization.body_reader(it)) {
        let body = RequestBody::Whole(body.as_bytes());
        all.context.extend(reader.read(request.method, &headers, body).context);
    }
    all
}

/// The request that a message describes.
pub(super) fn parse<'a>(
    message: &AuthorizeView<'a>,
    values: &'a [(String, String)],
    authorization: &Authorization,
) -> Result<AuthRequest<'a>, FieldError> {
    let AuthorizeView { route, method, scheme, host, path, ref headers, ip, other_path, .. } =
        *message;
    FieldErrorKind::check_count(HEADERS_MAX, headers.len()).map_err(|it| it.at("headers"))?;
    check_parts(message, authorization)?;
    let source = parse_address(ip);
    if source.is_none() && !ip.is_empty() {
        return Err(FieldErrorKind::Expected("one IP address").at("ip"));
    }
    if counted::decode(message.counted).is_none() {
        return Err(FieldErrorKind::Expected("the `counted` of earlier responses").at("counted"));
    }
    let mut context = Vec::with_capacity(7 + values.len());
    context.extend((!route.is_empty()).then_some((ROUTE_KEY, route)));
    context.push((FROM_CODE_KEY, "true"));
    context.extend(message.can_hold.then_some((REPORTS_END_KEY, "true")));
    context.extend(message.can_wait.then_some((MAY_WAIT_KEY, "true")));
    context.extend(message.can_hold.then_some((REFUNDS_KEY, "true")));
    context.extend((!message.counted.is_empty()).then_some((counted::KEY, message.counted)));
    context.extend((!other_path.is_empty()).then_some((OTHER_PATH_KEY, other_path)));
    context.extend(values.iter().map(|(key, value)| (&**key, &**value)));
    Ok(AuthRequest {
        method,
        scheme,
        host,
        target: if path.is_empty() { "/" } else { path },
        headers: Headers::merged(headers.clone()),
        source,
        trusted_peer: None,
        principal: None,
        certificate: Some(message.certificate).filter(|text| !text.is_empty()),
        context,
        normalized: None,
        parameters: ParsedOnce::default(),
    })
}

/// Refuses a call that leaves out a part that a rule reads: `request.method != 'DELETE'` would hold.
fn check_parts(
    message: &AuthorizeView<'_>,
    authorization: &Authorization,
) -> Result<(), FieldError> {
    let AuthorizeView { route, method, host, path, ip, .. } = message;
    let rule = authorization.authorizer.rule(route);
    if rule.is_none() && !route.is_empty() {
        return Err(FieldErrorKind::unknown_name(route, "the `id` of a route").at("route"));
    }
    let parts = [
        (RequestPart::Method, "method", method),
        (RequestPart::Host, "host", host),
        (RequestPart::Target, "path", path),
        (RequestPart::Address, "ip", ip),
    ];
    for (part, field, _) in parts.into_iter().filter(|(.., value)| value.is_empty()) {
        let is_read = match rule {
            Some(rule) => rule.reads(part),
            None if part == RequestPart::Address => authorization.authorizer.reads_address(),
            None => return Err(FieldErrorKind::NeededForRouting.at(field)),
        };
        let mut common = authorization.before.iter().chain(authorization.failed.iter());
        if is_read || common.any(|limit| limit.reads(part)) {
            return Err(FieldErrorKind::NeededByRule.at(field));
        }
    }
    Ok(())
}
