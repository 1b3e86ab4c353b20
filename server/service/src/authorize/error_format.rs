//! Gives a denial its route's `error_format`, for proxies that send Tollgate's response as it is.

use tollgate_auth::{AuthRequest, Denial, EDGE_KEY, ROUTE_KEY};
use tollgate_edge::{DeniedRequest, FormattedDenial};

use super::AuthzResult;
use super::envoy::is_grpc;
use super::limit_result::retry_after;
use super::other_proxies::describe;

impl AuthzResult<'_> {
    /// The denial in its route's format, if that applies.
    pub fn format(&self, request: &AuthRequest<'_>, denial: &Denial) -> Option<FormattedDenial> {
        let formats = &self.authorization.denial_formats;
        // Every edge that has formats names itself, and applies its own.
        if formats.is_empty() || request.context_value(EDGE_KEY).is_some() || is_grpc(request) {
            return None;
        }
        // A redirect is no error.
        if denial.status() < 400 {
            return None;
        }
        formats.render(&DeniedRequest {
            route: request.context_value(ROUTE_KEY),
            request: describe(request, &self.id.to_text()),
            status: denial.status(),
            body: &denial.body(),
            retry_after: retry_after(&self.headers),
        })
    }
}
