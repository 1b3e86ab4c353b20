//! Decisions for the edge, in this process: the same that a proxy gets that asks over gRPC.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, COOKIE, HeaderName, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};
use tollgate_auth::{Allowed, Asked, Denied, Headers, Kind, ROUTE_KEY};
use tollgate_edge::{Decide, Leave, Question, Table, Verdict};
use tollgate_service::authorize::{Answered, Authorize, identity_of};
use tollgate_service::decide::Active;
use tollgate_telemetry::guard::guarded_future;

const GRPC: &str = "application/grpc";
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// Headers that a denial mostly has: what is left of a limit in several forms, and its own.
const HEADERS: usize = 12;

/// One configuration, by whose routes a request is forwarded and judged.
pub(crate) struct Snapshot(pub(super) Arc<Active>);

impl Deref for Snapshot {
    type Target = Table;

    fn deref(&self) -> &Table {
        &self.0.authorization.table
    }
}

/// Asks what decides at the moment.
#[derive(Clone)]
pub(crate) struct Deciding(pub(crate) Authorize);

impl Decide for Deciding {
    type Snapshot = Snapshot;

    fn snapshot(&self) -> Snapshot {
        Snapshot(self.0.snapshot())
    }

    async fn decide(&self, snapshot: &Snapshot, question: &Question<'_>) -> Verdict {
        let asked = asked(question);
        let answer = |answered: Answered<'_>| verdict(question, &asked, &answered);
        let judged = self.0.judge_by(&snapshot.0, &asked, answer);
        let panicked = || {
            let response = refuse(question, &Denied::new(Kind::Internal, "panic"));
            Verdict::Denied { response, reason: "panic" }
        };
        guarded_future(judged, panicked).await
    }
}

/// The same question for whoever authorizes.
pub(super) fn asked<'a>(question: &Question<'a>) -> Asked<'a> {
    let lines = question.headers.iter();
    let lines = lines.map(|(name, value)| (name.as_str(), value.as_bytes()));
    Asked {
        method: question.method,
        scheme: question.scheme,
        host: question.host,
        target: question.target,
        headers: Headers::by_line(lines.collect()),
        source: question.client,
        principal: question.principal,
        context: vec![(ROUTE_KEY, question.route)],
    }
}

fn verdict(question: &Question<'_>, asked: &Asked<'_>, answered: &Answered<'_>) -> Verdict {
    let told = answered.headers.iter();
    let told = told.filter_map(|(name, value)| header(name, value));
    match &answered.verdict.outcome {
        Ok(allowed) => {
            Verdict::Leave(Leave { told: told.collect(), ..leave(question, asked, allowed) })
        }
        Err(denied) => {
            let mut response = refuse(question, denied);
            response.headers_mut().extend(told);
            Verdict::Denied { response, reason: denied.reason }
        }
    }
}

/// What goes on with a request that may.
pub(super) fn leave(question: &Question<'_>, asked: &Asked<'_>, allowed: &Allowed<'_>) -> Leave {
    let (told, reserved) = (allowed.told(asked), allowed.reserved());
    let remove = told.remove.iter().filter(|name| !reserved.has(name));
    let cookies = told.cookies.as_deref().and_then(|left| HeaderValue::from_bytes(left).ok());
    let set = told.set.iter().filter_map(|(name, value)| header(name, value));
    Leave {
        reserved: Arc::clone(reserved),
        remove: remove.filter_map(|name| HeaderName::try_from(*name).ok()).collect(),
        set: set.chain(cookies.map(|left| (COOKIE, left))).collect(),
        hidden_parameters: allowed.hidden_parameters().map(str::to_owned).collect(),
        told: Vec::new(),
        is_personal: !allowed.identity().is_anonymous,
        user: allowed.identity().user.as_deref().map(Arc::from),
        client: allowed.identity().client.as_deref().map(Arc::from),
        first: allowed.first().cloned(),
        identity: identity_of(question.identity.iter().cloned(), allowed.identity())
            .map(|(name, value)| (name, value.into()))
            .collect(),
    }
}

fn header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    Some((HeaderName::try_from(name).ok()?, HeaderValue::from_str(value).ok()?))
}

/// Writes a denial down; whoever speaks gRPC reads its status in headers, behind a 200.
pub(super) fn refuse(question: &Question<'_>, denied: &Denied) -> Response<Bytes> {
    let mut kinds = question.headers.get_all(CONTENT_TYPE).iter();
    if kinds.any(|kind| kind.as_bytes().starts_with(GRPC.as_bytes())) {
        let mut response = Response::new(Bytes::new());
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
        headers.insert(GRPC_STATUS, u16::from(denied.kind.grpc()).into());
        headers.insert(GRPC_MESSAGE, HeaderValue::from_static(denied.kind.word()));
        return response;
    }
    let mut response = Response::new(Bytes::from(denied.body()));
    let status = StatusCode::from_u16(denied.kind.status());
    *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.reserve(HEADERS);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    for challenge in &denied.challenges {
        headers
            .extend(HeaderValue::from_str(challenge).ok().map(|value| (WWW_AUTHENTICATE, value)));
    }
    response
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use http::HeaderMap;
    use tollgate_core::time::{ManualClock, Wall};
    use tollgate_service::authorize::{Sources, testing};

    use super::*;

    /// Else it would go to the one's upstream by the other's rule.
    #[test]
    fn a_reload_changes_neither_route_nor_rule_of_a_request() {
        let decider = testing::decider(Arc::new(ManualClock::starting_at(Wall::default())));
        let (sources, headers) = (Sources::none(), HeaderMap::new());
        let edge = Deciding(Authorize::new(Arc::clone(&decider), "edge"));
        let actions = |snapshot: &Snapshot| {
            let routes = snapshot.routes.iter().map(|(_, route)| route.action.in_words());
            routes.collect::<Vec<_>>()
        };
        let file = |rule, status| {
            format!(
                "routes: [{{id: r, require: none, allow: '{rule}', answer: {{status: {status}}}}}]"
            )
        };
        testing::load(&decider, &sources, &file("false", 201));
        let before = edge.snapshot();
        testing::load(&decider, &sources, &file("true", 202));
        for (snapshot, action, is_allowed) in [
            (before, "answers itself (201)", false),
            (edge.snapshot(), "answers itself (202)", true),
        ] {
            assert_eq!(actions(&snapshot), [Some(action.to_owned())]);
            let question = Question {
                route: "r",
                route_hash: "",
                passes_undecided: false,
                method: "GET",
                scheme: "http",
                host: "a",
                target: "/",
                headers: &headers,
                client: None,
                principal: None,
                identity: &[],
            };
            let verdict = edge.decide(&snapshot, &question).now_or_never().unwrap();
            assert_eq!(matches!(verdict, Verdict::Leave(_)), is_allowed, "{verdict:?}");
        }
    }
}
