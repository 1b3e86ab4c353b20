//! Serves the decision API below `/v1/`.

use futures_util::future::Either;
use http::Method;
use http::request::Parts;
use tollgate_registry::access::AccessControl;
use tollgate_runtime::boxed::out_of_line;
use tollgate_telemetry::statistics::Stopwatch;

use super::connection::{Body, BodyError};
use crate::authorize_api::{AuthorizeApi, json as authorize};
use crate::decision_api::json::{Json, PATHS, refuse};
use crate::decision_api::{DecisionApi, DecisionApiError};
use crate::respond::{self, FullResponse};

/// Answers the decision API over HTTP.
#[derive(Clone)]
pub struct DecisionApiHttp {
    api: DecisionApi,
    authorize: AuthorizeApi,
    stopwatch: Stopwatch,
}

impl DecisionApiHttp {
    /// An adapter whose calls `stopwatch` measures.
    pub fn new(api: DecisionApi, authorize: AuthorizeApi, stopwatch: Stopwatch) -> Self {
        Self { api, authorize, stopwatch }
    }

    /// Access control for privileged operations.
    pub(super) fn access(&self) -> &AccessControl {
        self.api.access()
    }

    /// Whether only the proxies of forward auth may call this path.
    pub(super) fn is_for_proxies(&self, path: &str) -> bool {
        self.authorize.is_agent()
            && find(&authorize::PATHS, path).is_some_and(|verb| verb != authorize::Verb::Abandon)
    }

    /// Answers a call of a path below `/v1/`.
    pub(super) async fn handle(&self, head: &Parts, body: Body) -> FullResponse {
        let path = head.uri.path();
        let verb = find(&PATHS, path).map(Either::Left);
        let Some(verb) = verb.or_else(|| find(&authorize::PATHS, path).map(Either::Right)) else {
            let paths = [&PATHS.map(|it| it.0)[..], &authorize::PATHS.map(|it| it.0)].concat();
            return respond::not_found(&paths.join(", "));
        };
        if head.method != Method::POST {
            return respond::method_not_allowed("POST");
        }
        // Of a batch's checks each may have a timeout; HTTP itself has none.
        let mut timer = self.stopwatch.start(None);
        let body = body.read().await;
        let reply = match body {
            Ok(body) => match verb {
                Either::Left(verb) => {
                    let origin = head.extensions.get().copied();
                    Json(&self.api).handle(verb, &head.headers, origin, &body).await
                }
                Either::Right(verb) => {
                    out_of_line(|| self.authorize.post(verb, &head.headers, &body)).await
                }
            },
            Err(BodyError::OverBudget(error)) => refuse(&error.into()),
            Err(error) => {
                refuse(&DecisionApiError::Unreadable { message: error.to_string(), field: None })
            }
        };
        timer.finish();
        reply
    }
}

fn find<V: Copy>(paths: &[(&str, V)], path: &str) -> Option<V> {
    paths.iter().find(|(own, _)| *own == path).map(|(_, verb)| *verb)
}
