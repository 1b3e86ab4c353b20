//! Defects planted on purpose, to prove that the simulation finds them. Only test builds have them.

use std::cell::Cell;

/// A wrong implementation of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// Hits go into the bucket at the grant, where they refill or age while the holder has them.
    ChargeAtGrant,
    /// Unreported hits are free again at the end of the term.
    CreditOnExpiry,
    /// A new leader's clock starts ahead of the log's.
    LeaderClockJumps,
    /// The holder's term starts when the grant arrives.
    DeadlineFromReceipt,
    /// The holder's term starts when the renewal was last resent.
    DeadlineFromLastRetry,
    /// The holder spends hits that it has returned.
    AdmitAfterReturn,
    /// A new leader knows no leases.
    ForgottenAtFailover,
    /// Each copy of a renewal is granted its hits again.
    NoDeduplication,
}

thread_local! {
    static PLANTED: Cell<Option<Defect>> = const { Cell::new(None) };
}

/// Plants a defect on this thread, or removes it.
pub(crate) fn plant(defect: Option<Defect>) {
    PLANTED.set(defect);
}

/// Whether this defect is planted.
pub(crate) fn is_planted(defect: Defect) -> bool {
    PLANTED.get() == Some(defect)
}

/// Whether there is a defect at all.
pub(crate) fn is_any_planted() -> bool {
    PLANTED.get().is_some()
}
