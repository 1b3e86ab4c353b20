//! The ledger calls of one authorization, each of which has a tag of its own.

use tollgate_auth::AuthRequest;
use tollgate_core::command::DecisionTag;
use tollgate_nodes::tag_codec;

use super::context_keys::DECISION_KEY;

/// One set of limits. A retry may reach a node of another version, so the numbers stay.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    BeforeAuth = 0,
    /// Spends nothing, and denies if a limit on failed authentications is exhausted.
    FailedPeek = 1,
    FailedCharge = 2,
    Route = 3,
}

impl Step {
    /// The tag, if an edge has sent an ID. It is never read from the client's request.
    #[inline]
    pub(super) fn tag(self, request: &AuthRequest<'_>) -> Option<DecisionTag> {
        tag_codec::parse(request.context_value(DECISION_KEY)?, self as u8)
    }
}
