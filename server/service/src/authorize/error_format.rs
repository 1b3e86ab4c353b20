//! Gives a denial its route's `error_format`, or the form that its client's SDK reads, for proxies
//! that send Tollgate's response as it is.

use tollgate_auth::{AuthRequest, Denial, EDGE_KEY, ROUTE_KEY};
use tollgate_core::limit::headers::SHOULD_RETRY;
use tollgate_edge::{DeniedRequest, FormattedDenial, RetryAdvice};

use super::envoy::is_grpc;
use super::limit_result::retry_after;
use super::other_proxies::describe;
use super::{Authorization, AuthzResult};

impl AuthzResult<'_> {
    /// The denial in its route's format, if that applies.
    pub fn format(&self, request: &AuthRequest<'_>, denial: &Denial) -> Option<FormattedDenial> {
        if !self.authorization.may_format(request) {
            return None;
        }
        let is_lasting = self.headers.iter().any(|(name, _)| *name == SHOULD_RETRY);
        self.authorization.denial_formats.render(&DeniedRequest {
            route: request.context_value(ROUTE_KEY),
            request: describe(request, &self.id.to_text()),
            status: denial.status(),
            body: denial.body().as_bytes(),
            retry: RetryAdvice { after: retry_after(&self.headers), is_lasting },
        })
    }
}

impl Authorization {
    /// Like [`AuthzResult::format`], for a request that is refused without a verdict.
    pub(crate) fn format_refusal(
        &self,
        request: &AuthRequest<'_>,
        status: u16,
        body: &[u8],
        retry: RetryAdvice<'_>,
    ) -> Option<FormattedDenial> {
        if !self.may_format(request) {
            return None;
        }
        let route = request.context_value(ROUTE_KEY);
        let request = describe(request, "");
        self.denial_formats.render(&DeniedRequest { route, request, status, body, retry })
    }

    fn may_format(&self, request: &AuthRequest<'_>) -> bool {
        // Every edge that has formats names itself, and applies its own.
        self.denial_formats.may_apply(request.method, &request.headers)
            && request.context_value(EDGE_KEY).is_none()
            && !is_grpc(request)
    }
}
