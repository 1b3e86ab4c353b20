//! Starts the bans of limits on failed authentications.
//!
//! A peek denies the requests beyond such a limit before they can fail, so no charge would exceed it.

use super::limit_result::{LimitDenial, LimitResult};
use super::limits::RequestLimits;
use super::step::Step;

impl<'a> RequestLimits<'a> {
    /// Whether a denial by the peek must be followed by [`Self::ban_failures`].
    pub(super) fn bans_failures(&self) -> bool {
        let mut limits = self.active.authorization.failed.iter();
        self.preview.is_none() && limits.any(|limit| limit.quota.is_some_and(|quota| quota.bans()))
    }

    /// Charges a request that the peek has denied. The charge is refused too, so it spends nothing.
    pub(super) async fn ban_failures(&self, peeked: &mut LimitResult<'a>) {
        if !matches!(peeked.denied, Some(LimitDenial::FailedBefore(..))) {
            return;
        }
        let mut charged = LimitResult { wait: peeked.wait, ..LimitResult::default() };
        let limits = &self.active.authorization.failed;
        self.charge_anonymous(limits, Step::FailedCharge, &mut charged).await;
        if let Some(LimitDenial::Over(retry, response)) = charged.denied.take() {
            let denied = Some(LimitDenial::FailedBefore(retry, response));
            *peeked = LimitResult { denied, ..charged };
        }
    }
}
