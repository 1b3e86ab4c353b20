//! Keeps a route's answer and protective edits in force where Tollgate's edge does not forward.
//!
//! Envoy's gRPC filters are told to edit headers. Whatever a way in cannot do denies the request,
//! before it spends the route's limits.

use std::sync::Arc;

use http::header::{CONTENT_TYPE, LOCATION};
use tollgate_auth::{
    AuthRequest, AuthVerdict, Authorized, CustomResponse, Denial, EDGE_KEY, reasons,
};
use tollgate_edge::{Answer, EdgeRules, ProxiedRequest};
use tollgate_telemetry::activity::Api;

use crate::snapshot::Authorization;

/// The methods whose requests usually have neither a body nor its length.
pub(super) const WITHOUT_BODY: [&str; 4] = ["GET", "HEAD", "DELETE", "OPTIONS"];

/// The rules of a verdict's route, unless a standalone edge asks, which applies them itself.
#[inline]
pub(super) fn rules_for<'a>(
    authorization: &'a Authorization,
    request: &AuthRequest<'_>,
    verdict: &AuthVerdict<'_>,
) -> Option<&'a EdgeRules> {
    if authorization.edge_rules.is_empty() || request.context_value(EDGE_KEY).is_some() {
        return None;
    }
    authorization.edge_rules.get(verdict.route?)
}

/// Denies an allowed request that would reach an upstream otherwise than through the edge.
#[inline(never)]
pub(super) fn enforce(
    api: Api,
    authorization: &Authorization,
    request: &AuthRequest<'_>,
    verdict: &mut AuthVerdict<'_>,
) {
    let Some(rules) = rules_for(authorization, request, verdict) else { return };
    let Ok(allowed) = &verdict.outcome else { return };
    let checked = match rules.answer {
        // The decision has the quotas, which only forward auth cannot pass on.
        Some(Answer::Quotas) if api != Api::ForwardAuth => Ok(()),
        Some(_) => Err(answer(rules, request)),
        None => {
            let is_read =
                verdict.route.is_some_and(|id| authorization.body_readers.contains_key(id));
            check_edits(api, rules, request, allowed)
                .and_then(|()| check_size(api, rules, request, is_read))
        }
    };
    if let Err(denial) = checked {
        verdict.deny(denial);
    }
}

/// The request for the edge's templates.
pub(super) fn describe<'a>(
    request: &'a AuthRequest<'_>,
    decision_id: &'a str,
) -> ProxiedRequest<'a> {
    ProxiedRequest {
        method: request.method,
        scheme: request.scheme,
        host: request.host,
        target: request.target,
        headers: &request.headers,
        client: request.source,
        decision_id,
    }
}

/// The route's redirect or error as a denial. A success cannot be one: forward auth allows with it.
fn answer(rules: &EdgeRules, request: &AuthRequest<'_>) -> Denial {
    let denial = Denial::new(reasons::EDGE_ROUTE);
    let Some(response) = rules.response(&describe(request, "")) else { return denial };
    let header = |name| response.headers().get(name)?.to_str().ok();
    let location = header(LOCATION);
    let status = response.status().as_u16();
    if status < 400 && location.is_none() {
        return denial;
    }
    let response = CustomResponse {
        status,
        body: String::from_utf8_lossy(response.body()).into(),
        content_type: header(CONTENT_TYPE).unwrap_or("text/plain; charset=utf-8").into(),
        headers: location.into_iter().map(|url| ("location", url.into())).collect(),
        ..CustomResponse::new(denial.kind, denial.kind.message())
    };
    Denial { response: Some(Arc::new(response)), ..denial }
}

fn check_edits(
    api: Api,
    rules: &EdgeRules,
    request: &AuthRequest<'_>,
    allowed: &Authorized<'_>,
) -> Result<(), Denial> {
    if let Some(key) = rules.edge_only_key {
        return Err(unsupported(key));
    }
    if let Some(name) = rules.removed_parameter(request.query()) {
        return Err(not_removed("query parameter", name));
    }
    if matches!(api, Api::ExtAuthz | Api::ExtProc) {
        return Ok(());
    }
    if rules.sets_headers() {
        return Err(unsupported("request_headers.set"));
    }
    // The proxy removes or overwrites credentials and identity headers anyway.
    let mutations = allowed.mutations(request);
    let is_replaced = |sent: &str| {
        mutations.removed().any(|name| name == sent)
            || mutations.set.iter().any(|(name, _)| *name == sent)
    };
    let mut names = request.headers.iter().map(|(name, _)| name);
    match names.find(|sent| rules.removes_header(sent) && !is_replaced(sent)) {
        Some(name) => Err(not_removed("header", name)),
        None => Ok(()),
    }
}

/// Checks the length that a request states. `is_read` says that the route's rules read the body,
/// which they do within the same bound.
fn check_size(
    api: Api,
    rules: &EdgeRules,
    request: &AuthRequest<'_>,
    is_read: bool,
) -> Result<(), Denial> {
    let Some(bytes_max) = rules.body_bytes_max else { return Ok(()) };
    let mut is_bounded = WITHOUT_BODY.contains(&request.method);
    // With forward auth, the length is that of the proxy's own call.
    if api != Api::ForwardAuth {
        is_bounded |= is_read;
        for line in request.headers.all("content-length") {
            let length = str::from_utf8(line).ok().and_then(|text| text.parse::<u64>().ok());
            if length.is_none_or(|length| length > bytes_max) {
                let message = format!("the request body exceeds {bytes_max} bytes");
                return Err(Denial::with_message(reasons::BODY_TOO_LARGE, &message));
            }
            is_bounded = true;
        }
    }
    if is_bounded {
        return Ok(());
    }
    let message = "this route has `upstream.max_body_size`, but the proxy does not report the \
                   length of this request; bound the body in the proxy, and remove that key";
    Err(Denial::with_message(reasons::EDGE_EDIT, message))
}

fn unsupported(key: &str) -> Denial {
    let message = format!(
        "this route has `{key}`, which cannot be applied here; send the request through \
         Tollgate's edge, or move that edit from the route to the proxy or service"
    );
    Denial::with_message(reasons::EDGE_EDIT, &message)
}

fn not_removed(what: &str, name: &str) -> Denial {
    let message = format!(
        "this route removes the {what} `{name}`, which cannot be done here; send the request \
         without it"
    );
    Denial::with_message(reasons::EDGE_EDIT, &message)
}
