//! Serves the decision API below `/v1/`.

use http::Method;
use http::request::Parts;
use tollgate_registry::access::AccessControl;
use tollgate_telemetry::statistics::Stopwatch;

use super::connection::{Body, BodyError};
use crate::decision_api::json::{Json, PATHS, refuse};
use crate::decision_api::{DecisionApi, DecisionApiError};
use crate::respond::{self, FullResponse};

/// Answers the decision API over HTTP.
#[derive(Clone)]
pub struct DecisionApiHttp {
    api: DecisionApi,
    stopwatch: Stopwatch,
}

impl DecisionApiHttp {
    /// An adapter whose calls `stopwatch` measures.
    pub fn new(api: DecisionApi, stopwatch: Stopwatch) -> Self {
        Self { api, stopwatch }
    }

    /// Access control for privileged operations.
    pub(super) fn access(&self) -> &AccessControl {
        self.api.access()
    }

    /// Answers a call of a path below `/v1/`.
    pub(super) async fn handle(&self, head: &Parts, body: Body) -> FullResponse {
        let path = head.uri.path();
        let Some((_, verb)) = PATHS.iter().find(|(route, _)| *route == path) else {
            let paths: Vec<_> = PATHS.iter().map(|(path, _)| *path).collect();
            return respond::not_found(&paths.join(", "));
        };
        if head.method != Method::POST {
            return respond::method_not_allowed("POST");
        }
        // Of a batch's checks each may have a timeout; HTTP itself has none.
        let mut timer = self.stopwatch.start(None);
        let body = body.read().await;
        let reply = match body {
            Ok(body) => {
                let origin = head.extensions.get().copied();
                Json(&self.api).handle(*verb, &head.headers, origin, &body).await
            }
            Err(BodyError::OverBudget(error)) => refuse(&error.into()),
            Err(error) => {
                refuse(&DecisionApiError::Unreadable { message: error.to_string(), field: None })
            }
        };
        timer.finish();
        reply
    }
}
