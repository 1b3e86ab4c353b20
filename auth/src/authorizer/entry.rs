//! The calls that authorize a request, at one time or at both ends of a time that is in doubt.

use std::sync::Arc;

use tollgate_core::time_range::TimeRange;
use tollgate_runtime::boxed::out_of_line;

use super::Authorizer;
use crate::{Assumptions, AuthRequest, AuthVerdict, Denial, Identity, reasons};

impl Authorizer {
    /// Authorizes a request that the proxy forwards unchanged. Waits only for a provider's keys,
    /// its issuer or its service.
    pub async fn authorize<'a>(
        &'a self,
        request: &AuthRequest<'a>,
        now: impl Into<TimeRange>,
    ) -> AuthVerdict<'a> {
        self.evaluate(self, request, None, now.into()).await
    }

    /// Authorizes with these routes and the same-named providers of a newer configuration. Keys and
    /// revocations are thus always current. A provider that the newer one lacks applies as it was,
    /// because it may have been renamed: see [`Self::lacks_provider_of`].
    pub fn authorize_with<'a>(
        &'a self,
        newer: &'a Self,
        request: &AuthRequest<'a>,
        now: TimeRange,
    ) -> impl Future<Output = AuthVerdict<'a>> {
        self.evaluate(newer, request, None, now)
    }

    /// Authorizes a request as if its credentials had proved `identity`. For diagnostics only: no
    /// credential is checked.
    pub async fn authorize_as<'a>(
        &'a self,
        identity: &Arc<Identity>,
        request: &AuthRequest<'a>,
        now: TimeRange,
    ) -> AuthVerdict<'a> {
        let assumed =
            Assumptions { identity: Some(Arc::clone(identity)), ..Assumptions::default() };
        self.evaluate(self, request, Some(&assumed), now).await
    }

    /// Like [`Self::authorize_with`]. Only the offline evaluator has assumptions.
    pub async fn evaluate<'a>(
        &'a self,
        newer: &'a Self,
        request: &AuthRequest<'a>,
        assumed: Option<&Assumptions>,
        now: TimeRange,
    ) -> AuthVerdict<'a> {
        let mut verdict = AuthVerdict::undecided();
        verdict.outcome = self.run_checks(newer, request, assumed, now.latest, &mut verdict).await;
        if let Some(all) = self.readings(request, &mut verdict) {
            out_of_line(|| {
                self.check_readings(newer, request, all, assumed, now.latest, &mut verdict)
            })
            .await;
        }
        if self.has_services
            && verdict.outcome.as_ref().is_err_and(|it| it.reason == reasons::NO_CREDENTIALS.name())
        {
            out_of_line(|| self.ask_for_login(newer, request, now.latest, &mut verdict)).await;
        }
        if now.earliest == now.latest {
            return verdict;
        }
        let reason = |it: &AuthVerdict<'_>| it.outcome.as_ref().err().map(|denial| denial.reason);
        let is_same_earlier = out_of_line(|| async {
            let mut early = AuthVerdict::undecided();
            early.outcome =
                self.run_checks(newer, request, assumed, now.earliest, &mut early).await;
            if let Some(all) = self.readings(request, &mut early) {
                self.check_readings(newer, request, all, assumed, now.earliest, &mut early).await;
            }
            let is_same_caller = match (&early.identity, &verdict.identity) {
                (Some(early), Some(late)) => early.is_same_caller(late),
                (early, late) => early == late,
            };
            reason(&early) == reason(&verdict) && is_same_caller
        });
        if is_same_earlier.await {
            return verdict;
        }
        let outcome = Err(Denial::new(reasons::CLOCKS_DISAGREE));
        AuthVerdict {
            route: verdict.route,
            outcome,
            cookies: verdict.cookies,
            ..AuthVerdict::undecided()
        }
    }
}
