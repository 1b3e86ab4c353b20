//! The result of an authorization, from which each protocol builds its response.

use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::{AuthRequest, AuthVerdict};
use tollgate_core::time::Wall;
use tollgate_proto::v1::LimitStatus;

use super::limit_result::Headers;
use super::{Authorization, DecisionId, LimitReport};
use crate::decide::{Receipt, Tightest};
use crate::holds::Ticket;

/// A verdict, with its response headers and decision id.
pub struct AuthzResult<'a> {
    /// Whether the request is allowed or denied.
    pub verdict: AuthVerdict<'a>,
    /// Rate limit headers.
    pub headers: Headers,
    /// The counter that denied the request, or that has the least left.
    pub tightest: Option<Tightest>,
    /// How long an allowed request must wait, if its edge can queue it.
    pub delay: Duration,
    /// Refunds the billed hits of such a request, if its edge does not forward it.
    pub receipt: Option<Receipt>,
    /// The holds of an allowed request, which its proxy must end.
    pub ticket: Option<Box<Ticket>>,
    /// The caller's quotas as JSON, if the route shows them.
    pub quotas: Option<Box<str>>,
    /// The state of each limit, only for `Authorize`.
    pub(crate) statuses: Vec<LimitStatus>,
    /// The [marks](counted) of the limits that counted the request.
    pub(crate) counted: String,
    pub(crate) id: DecisionId,
    /// The limit that is exceeded, even if only in shadow mode, by its name in statistics.
    pub(super) over: Option<&'a Arc<str>>,
    pub(super) authorization: &'a Authorization,
    pub(super) now: Wall,
}

#[cfg(test)]
impl<'a> AuthzResult<'a> {
    /// The result of a request without limits.
    pub(super) fn of(verdict: AuthVerdict<'a>, authorization: &'a Authorization) -> Self {
        let (headers, delay, now) = Default::default();
        Self {
            verdict,
            headers,
            tightest: None,
            over: None,
            ticket: None,
            receipt: None,
            quotas: None,
            statuses: Vec::new(),
            counted: String::new(),
            delay,
            id: DecisionId(1),
            authorization,
            now,
        }
    }
}

impl AuthzResult<'_> {
    /// The values, conditions and costs of the request's limits, unless all are plain.
    pub fn applied_limits(&self, request: &AuthRequest<'_>) -> Option<String> {
        let summary = LimitReport::summary(self.authorization, request, &self.verdict, self.now)?;
        // That name is `tollgate.limit_NAME.KEYS`.
        let over = self.over.and_then(|name| name.split_once('_')?.1.split('.').next());
        Some(over.into_iter().fold(summary, |text, name| format!("{text}; over={name}")))
    }
}
