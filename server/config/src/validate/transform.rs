//! Validates a route's query, body and status transforms, and its error format.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderValue, Method};
use serde_json::Value;
use tollgate_auth::HeaderSource;
use tollgate_core::route::{Match, PathPattern};
use tollgate_edge::{
    BodyEdits, ErrorFormat, Forward, JsonTemplate, QueryEdits, Scope, StatusMap, StatusMatch,
    TextTemplate, Transform,
};
use tollgate_json::{Edits, Pointer};

use super::Field;
use super::actions::status;
use super::authorization::check_claim_path;
use crate::raw::{RawBodyEdits, RawErrorFormat, RawNonJson, RawQueryEdits, RawRoute, Status};
use crate::report::excerpt;

/// Adds the route's query, body and status transforms to `forward`.
pub(super) fn with_transforms(
    field: &Field<'_>,
    raw: &RawRoute,
    matches: Option<&Match>,
    forward: Forward,
) -> Forward {
    let Some(Match { path, .. }) = matches else { return forward };
    let (request, response) = (raw.request_body.as_ref(), raw.response_body.as_ref());
    let transform = Transform {
        request: request
            .map(|raw| request_edits(&field.key("request_body"), raw, path, Scope::Body)),
        response: response
            .map(|raw| body_edits(&field.key("response_body"), raw, path, Scope::Body)),
        statuses: status_map(&field.key("response_status"), &raw.response_status),
    };
    let query = raw.request_query.as_ref();
    let query = query.map(|edits| query_edits(&field.key("request_query"), edits, path));
    let is_changed = transform != Transform::default();
    Forward {
        query: query.map(Box::new),
        transform: is_changed.then(|| Box::new(transform)),
        ..forward
    }
}

/// Rejects transforms on a route that has no upstream.
pub(super) fn check_transform_upstream(field: &Field<'_>, raw: &RawRoute) {
    if raw.upstream.is_some() {
        return;
    }
    let help = match &raw.compose {
        Some(_) => {
            "with `compose`, set `request_body`, `response_body` or `response_status` on each \
             entry of `compose.requests`"
        }
        None => "add `upstream` to the route, or remove this key",
    };
    for (key, is_set) in [
        ("request_query", raw.request_query.is_some()),
        ("request_body", raw.request_body.is_some()),
        ("response_body", raw.response_body.is_some()),
        ("response_status", !raw.response_status.is_empty()),
    ] {
        if is_set && !field.key("upstream").is_reported() {
            field.key(key).reject(format!("`{key}` requires `upstream`"), help);
        }
    }
}

/// Edits that a client cannot evade by spelling or structure.
pub(super) fn request_edits(
    field: &Field<'_>,
    raw: &RawBodyEdits,
    path: &PathPattern,
    scope: Scope<'_>,
) -> BodyEdits {
    let mut body = body_edits(field, raw, path, scope);
    if !raw.exact_names {
        Arc::make_mut(&mut body.edits).ignore_case();
    }
    BodyEdits { checks_shape: !body.passes_non_json, ..body }
}

pub(super) fn body_edits(
    field: &Field<'_>,
    raw: &RawBodyEdits,
    path: &PathPattern,
    scope: Scope<'_>,
) -> BodyEdits {
    let pointers = |key, all: &[String]| -> Vec<Pointer> {
        field.key(key).items(all).filter_map(|(at, text)| pointer(&at, text)).collect()
    };
    let (keep, remove) = (pointers("keep", &raw.keep), pointers("remove", &raw.remove));
    let mut rename = Vec::new();
    for (from, to) in &raw.rename {
        let section = field.key("rename");
        let at = section.key(from);
        if to.is_empty() || to.starts_with('/') {
            at.reject(
                format!("invalid new field name `{}` in `rename`", excerpt(to)),
                "write only the name, such as `{/user/id: user_id}`; moving a field to another \
                 object is not supported",
            );
        }
        rename.extend(pointer(&at, from).map(|from| (from, to.as_str().into())));
    }
    let mut set = Vec::new();
    for (target, value) in &raw.set {
        let section = field.key("set");
        let at = section.key(target);
        let value = json_template(&at, value, path, scope);
        set.extend(pointer(&at, target).zip(value));
    }
    let edits = Edits {
        unwrap: single_pointer(&field.key("unwrap"), &raw.unwrap),
        keep,
        remove,
        rename,
        set,
        wrap: single_pointer(&field.key("wrap"), &raw.wrap),
    };
    let bytes_max = field.key("max_body_size").buffer_size(raw.max_body_size.into()) as u64;
    let passes_non_json = raw.on_non_json == RawNonJson::Pass;
    BodyEdits { edits: Arc::new(edits), bytes_max, passes_non_json, checks_shape: false }
}

/// A JSON pointer without wildcards; `None` if the text is empty.
pub(super) fn single_pointer(field: &Field<'_>, text: &str) -> Option<Pointer> {
    let parsed = if text.is_empty() { None } else { pointer(field, text) }?;
    if !parsed.is_single() {
        field.error(format!(
            "`{}` must be a JSON pointer without `*`, found `{}`",
            field.name(),
            excerpt(text)
        ));
    }
    Some(parsed)
}

pub(super) fn pointer(field: &Field<'_>, text: &str) -> Option<Pointer> {
    let error = |error| format!("{error}, found `{}`", excerpt(text));
    field.check(Pointer::parse(text).map_err(error))
}

fn json_template(
    field: &Field<'_>,
    value: &Value,
    path: &PathPattern,
    scope: Scope<'_>,
) -> Option<JsonTemplate> {
    let parsed = field.check(JsonTemplate::parse(value, path, scope))?;
    check_identity_vars(field, parsed.identity().iter());
    Some(parsed)
}

/// Rejects unknown identity variables.
pub(super) fn check_identity_vars<'a>(
    field: &Field<'_>,
    names: impl Iterator<Item = &'a Arc<str>>,
) {
    for name in names {
        check_claim_path(field, name);
        field.check(HeaderSource::parse(name));
    }
}

fn query_edits(field: &Field<'_>, raw: &RawQueryEdits, path: &PathPattern) -> QueryEdits {
    let values = |key, all: &BTreeMap<String, String>| {
        let mut parsed = Vec::new();
        for (name, text) in all {
            let section = field.key(key);
            let at = section.key(name);
            match TextTemplate::parse(text, path, Scope::Body) {
                Ok(value) => {
                    check_identity_vars(&at, value.identity());
                    parsed.push((name.as_str().into(), value));
                }
                Err(error) => at.error(error),
            }
        }
        parsed
    };
    let (set, add) = (values("set", &raw.set), values("add", &raw.add));
    let renamed = raw.rename.iter().map(|(from, to)| (from.as_str().into(), to.as_str().into()));
    let remove = raw.remove.iter().map(|name| name.as_str().into()).collect();
    QueryEdits { remove, rename: renamed.collect(), set, add, exact_names: raw.exact_names }
}

pub(super) fn status_map(field: &Field<'_>, raw: &BTreeMap<String, u64>) -> StatusMap {
    let mut all = Vec::new();
    for (from, to) in raw {
        let at = field.key(from);
        let Some(from) = StatusMatch::parse(from) else {
            at.expected("a status code or class, such as `404` or `5xx`", from);
            continue;
        };
        at.integer(Status { unchecked: *to });
        all.push((from, status(*to)));
    }
    all.into_iter().collect()
}

pub(super) fn error_format(
    field: &Field<'_>,
    raw: &RawErrorFormat,
    path: &PathPattern,
) -> Option<ErrorFormat> {
    let body = json_template(&field.key("body"), &raw.body, path, Scope::Error);
    let kind = match &*raw.content_type {
        "" if raw.body == RawErrorFormat::default().body => "application/problem+json",
        "" => "application/json",
        kind => kind,
    };
    let content_type = HeaderValue::from_bytes(kind.as_bytes()).ok();
    if content_type.is_none() {
        field
            .key("content_type")
            .expected("a media type, such as `application/json`", &raw.content_type);
    }
    Some(ErrorFormat::new(body?, content_type?))
}

/// A method; nothing, if the text is empty.
pub(super) fn upstream_method(field: &Field<'_>, text: &str) -> Option<Method> {
    if text.is_empty() {
        return None;
    }
    let is_upper = text.bytes().all(|byte| byte.is_ascii_uppercase());
    let parsed = Method::try_from(text).ok().filter(|_| is_upper);
    let parsed = parsed.filter(|method| ![Method::CONNECT, Method::TRACE].contains(method));
    if parsed.is_none() {
        field.expected(
            "an upper-case HTTP method other than `CONNECT` and `TRACE`, such as `POST`",
            text,
        );
    }
    parsed
}
