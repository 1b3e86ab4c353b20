//! The ledger calls of one authorization, each of which has a tag of its own.

use tollgate_auth::{Assumptions, AuthRequest, REPORTS_END_KEY};
use tollgate_core::bill::BillId;
use tollgate_core::command::DecisionTag;
use tollgate_core::key::ReservationId;
use tollgate_nodes::tag_codec;

use super::context_keys::DECISION_KEY;
use super::probe::Probe;
use crate::call_session::CallIds;

/// One set of limits. A retry may reach a node of another version, so the numbers stay.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    BeforeAuth = 0,
    /// Spends nothing, and denies if a limit on failed authentications is exhausted.
    FailedPeek = 1,
    FailedCharge = 2,
    Route = 3,
}

/// Who asks for the decision, with the IDs that it has chosen outside the request's context.
#[derive(Clone, Copy)]
pub(super) enum Asker<'a> {
    /// Envoy can name the request's bill.
    Proxy(Option<&'a BillId>),
    /// A caller of `Authorize`.
    Code(Option<&'a CallIds>),
    /// `tollgate test` or `tollgate replay`.
    Offline(&'a Probe<'a>),
}

impl<'a> Asker<'a> {
    #[inline]
    pub(super) const fn assumed(self) -> Option<&'a Assumptions> {
        if let Self::Offline(probe) = self { Some(probe.assumed()) } else { None }
    }

    /// The ID for the request's holds, if the asker has chosen one.
    pub(super) fn hold(self, request: &AuthRequest<'_>) -> Option<ReservationId> {
        match self {
            Self::Proxy(_) => request.context_value(REPORTS_END_KEY)?.parse().ok(),
            Self::Code(ids) => Some(ids?.hold),
            Self::Offline(_) => None,
        }
    }

    /// The tag of a step, if the asker has sent an ID. It is never read from the client's request.
    #[inline]
    pub(super) fn tag(self, step: Step, request: &AuthRequest<'_>) -> Option<DecisionTag> {
        match self {
            Self::Proxy(_) => tag_codec::parse(request.context_value(DECISION_KEY)?, step as u8),
            Self::Code(ids) => Some(DecisionTag { step: step as u8, ..ids?.decision }),
            Self::Offline(_) => None,
        }
    }
}
