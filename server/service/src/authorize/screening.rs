//! Judges a request as far as that needs no body, so that strangers' bodies are never read.
//!
//! Screening is an ordinary decision that stops early. It charges the limits before authentication,
//! and its denials are counted and logged like any other. A request that passes leaves no other trace,
//! and is decided again with its body, which may have taken a minute to arrive.

use tollgate_auth::{AuthRequest, AuthVerdict, Identity, SCREENING_KEY, SetCookies, reasons};
use tollgate_runtime::share::CallerId;

use super::{AuthzResult, AuthzService};
use crate::call_info::CallInfo;
use crate::snapshot::ActiveConfig;

/// What screening has found out about a request that passes.
#[derive(Default)]
pub(crate) struct Screened {
    pub(crate) caller: CallerId,
    /// The next decision finds its service's answer in the cache, which keeps no cookies.
    pub(crate) cookies: SetCookies,
}

impl AuthzService {
    /// Returns the caller of a request that passes, and shows any other result to `deny`. The next
    /// decision on a request that has passed needs [`tollgate_auth::SCREENED_KEY`].
    pub(crate) async fn screen(
        &self,
        active: &ActiveConfig,
        request: &AuthRequest<'_>,
        call: CallInfo,
        deny: &mut (dyn FnMut(AuthzResult<'_>) + Send),
    ) -> Option<Screened> {
        let mut request = request.clone();
        request.context.push((SCREENING_KEY, ""));
        let respond = |result: AuthzResult<'_>| {
            if has_passed(&result.verdict) {
                let caller = caller_id(result.verdict.identity.as_deref(), &request);
                return Some(Screened { caller, cookies: result.verdict.cookies });
            }
            deny(result);
            None
        };
        self.check_under(active, &request, call, None, respond).await
    }
}

/// Whether the verdict only says that screening has found nothing.
#[inline]
pub(super) fn has_passed(verdict: &AuthVerdict<'_>) -> bool {
    verdict.outcome.as_ref().is_err_and(|denial| denial.reason == reasons::SCREENED.name())
}

/// Whose shares a request uses: its client's, or else its address's.
pub(crate) fn caller_id(identity: Option<&Identity>, request: &AuthRequest<'_>) -> CallerId {
    let named = identity.and_then(Identity::caller_id);
    named.unwrap_or_else(|| CallerId::from_address(request.source))
}
