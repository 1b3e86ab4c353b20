//! HOT PATH: reports an authorization to the node's recent activity and to its trace.

use std::sync::Arc;

use tollgate_auth::{AuthRequest, DenialKind};
use tollgate_core::time::Wall;
use tollgate_telemetry::activity::{DecisionDetails, SampleVerdict, Subject, inline_text};
use tollgate_telemetry::trace::{ContextSource, ParentSpan};

use super::decision_log::PATH_DELIMITERS;
use super::{AuthzResult, AuthzService};
use crate::decide::{CallSource, Observation};
use crate::snapshot::ActiveConfig;

impl AuthzService {
    /// The span that the request itself names. A proxy that traces names its span in the call, so
    /// this one is the client's.
    pub(super) fn request_parent(&self, request: &AuthRequest<'_>) -> Option<ParentSpan> {
        self.tracer().parent_from(|name| request.headers.all(name), ContextSource::Client)
    }

    pub(super) fn begin(&self, parent: Option<ParentSpan>) -> Observation {
        self.decider.reporter.begin(&CallSource { api: self.api, parent })
    }

    pub(super) fn observe(
        &self,
        observation: Observation,
        active: &ActiveConfig,
        request: &AuthRequest<'_>,
        result: &AuthzResult<'_>,
        now: Wall,
    ) {
        let AuthzResult { verdict, tightest, .. } = result;
        let is_over = tightest.is_some_and(|tightest| tightest.outcome.retry_after.is_some());
        let (outcome, reason) = match &verdict.outcome {
            Ok(_) if is_over => (SampleVerdict::Shadow, "limit"),
            Ok(_) if verdict.shadow.is_some_and(|shadow| !shadow.is_allowed()) => {
                (SampleVerdict::Shadow, "policy")
            }
            Ok(_) => (SampleVerdict::Allow, ""),
            Err(denied) => match denied.kind {
                DenialKind::Unavailable | DenialKind::Internal => {
                    (SampleVerdict::Error, denied.reason)
                }
                _ => (SampleVerdict::Deny, denied.reason),
            },
        };
        self.decider.reporter.observe(observation, outcome, now, &|| {
            let path = request.target.split(PATH_DELIMITERS).next().unwrap_or_default();
            DecisionDetails {
                reason,
                limit: tightest.map(|tightest| tightest.outcome),
                limit_name: tightest.and_then(|tightest| tightest.limit_name(active)).cloned(),
                subject: Subject::Request {
                    route: verdict.route.map(Arc::clone),
                    line: inline_text(&[request.method, " ", request.host, path]),
                    identity: verdict.identity.clone(),
                    address: request.source,
                    limits: result.applied_limits(request).map(Into::into),
                },
            }
        });
    }
}
