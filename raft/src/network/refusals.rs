//! Refused peer calls and connections: counted on both sides, with throttled logging.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::events::{self, log};
use crate::types::NodeId;

/// Consecutive failed rounds before logging: a node is briefly unreachable while it starts or
/// stops.
const ROUNDS_LOGGED: u32 = 10;

/// Failed rounds before a warning about a peer that has never responded: a minute or more, since
/// the members of a new cluster start one after another.
const ROUNDS_TO_START: u32 = 300;

/// The refusal message for a sender that is not a member.
pub(crate) const NOT_A_MEMBER: &str =
    "this node was removed from the cluster, or replaced by another process";

/// A kind of refusal between this node and a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This node refused a caller that has another secret.
    WrongSecret,
    /// This node refused a call from a non-member incarnation.
    NotMember,
    /// This node closed a connection because the limit was reached.
    Connections,
    /// This node closed a connection that did not prove the secret in time.
    AuthTimeout,
    /// A peer refused the secret of this node.
    OwnSecretRejected,
    /// A peer did not answer this node, or nobody did at its address.
    NoResponse,
    /// This node refused a peer whose feature level is below the floor.
    TooOld,
}

impl Refusal {
    /// Every variant.
    pub const ALL: [Self; 7] = [
        Self::WrongSecret,
        Self::NotMember,
        Self::Connections,
        Self::AuthTimeout,
        Self::OwnSecretRejected,
        Self::NoResponse,
        Self::TooOld,
    ];

    /// Who refused (`node` or `peer`) and why, as labels of a metric.
    pub fn labels(self) -> (&'static str, &'static str) {
        match self {
            Self::WrongSecret => ("node", "secret"),
            Self::NotMember => ("node", "not_a_member"),
            Self::Connections => ("node", "connections"),
            Self::AuthTimeout => ("node", "silent"),
            Self::OwnSecretRejected => ("peer", "secret"),
            Self::NoResponse => ("peer", "no_answer"),
            Self::TooOld => ("node", "version"),
        }
    }
}

/// Counts each kind of refusal since this node started.
#[derive(Debug, Default)]
pub(crate) struct RefusalStats {
    counts: [AtomicU64; Refusal::ALL.len()],
    /// Listed nodes that did not answer in the last round, each with why and in how many rounds.
    unreachable: Mutex<BTreeMap<String, (Refusal, u32)>>,
    /// Listed nodes that have responded since this node started.
    seen: Mutex<BTreeSet<String>>,
}

impl RefusalStats {
    /// Counts a refusal and returns the total if it should be logged. Throttled, because anyone can
    /// cause refusals.
    pub(super) fn count(&self, refusal: Refusal) -> Option<u64> {
        let number = self.counts.get(refusal as usize)?.fetch_add(1, Ordering::Relaxed) + 1;
        number.is_power_of_two().then_some(number)
    }

    pub(crate) fn totals(&self) -> Vec<(Refusal, u64)> {
        let counts = self.counts.iter().map(|count| count.load(Ordering::Relaxed));
        Refusal::ALL.into_iter().zip(counts).collect()
    }

    /// Counts and logs a caller that has another secret.
    pub(super) fn count_wrong_secret(&self, source: Option<IpAddr>) {
        let Some(number) = self.count(Refusal::WrongSecret) else { return };
        let source = source.map_or_else(|| "(unknown)".to_owned(), |ip| ip.to_string());
        log!(
            events::PEER_SECRET_REFUSED,
            source,
            number,
            "rejected the node at {source} because it has not proven `cluster.secret`; if it \
             belongs to this cluster, give it the same secret and version as the other members"
        );
    }

    /// Counts and logs a connection that has not proven the secret in time.
    pub(super) fn count_silent_stranger(&self) {
        let Some(number) = self.count(Refusal::AuthTimeout) else { return };
        log!(
            events::PEER_STRANGER_CLOSED,
            number,
            "closed a connection to `cluster.listen` that did not prove `cluster.secret` in time"
        );
    }

    /// Counts and logs a members-only call from the non-member `id`.
    pub(crate) fn count_non_member(&self, id: NodeId) {
        if let Some(number) = self.count(Refusal::NotMember) {
            let id = format!("{id:016x}");
            log!(
                events::PEER_NOT_A_MEMBER,
                id,
                number,
                "rejected a request from a node that was removed from the cluster or replaced"
            );
        }
    }

    /// Records that the node `name` failed a hello round.
    pub(crate) fn note_unreachable(&self, name: &str, refusal: Refusal, reason: &str) {
        let _ = self.count(refusal);
        let rounds = {
            let mut unreachable = self.unreachable.lock();
            let streak = unreachable.entry(name.to_owned()).or_insert((refusal, 0));
            let rounds = if streak.0 == refusal { streak.1.saturating_add(1) } else { 1 };
            *streak = (refusal, rounds);
            rounds
        };
        let warn_at = if self.seen.lock().contains(name) { ROUNDS_LOGGED } else { ROUNDS_TO_START };
        match refusal {
            Refusal::OwnSecretRejected if rounds == 1 => {
                log!(
                    events::OWN_SECRET_REFUSED,
                    name,
                    "member `{name}` rejected this node: {reason}"
                );
            }
            Refusal::TooOld if rounds == 1 => {
                log!(events::PEER_TOO_OLD, name, "refused member `{name}`: {reason}");
            }
            Refusal::NoResponse if rounds == warn_at => {
                log!(events::PEER_UNANSWERED, name, "member `{name}` is unreachable: {reason}");
            }
            Refusal::NoResponse if rounds == ROUNDS_LOGGED => {
                log!(
                    events::PEER_UNANSWERED.minor(),
                    name,
                    "member `{name}` is not reachable yet: {reason}"
                );
            }
            _ => {}
        }
    }

    /// Notes that the peer answered.
    pub(crate) fn note_reachable(&self, name: &str) {
        self.seen.lock().insert(name.to_owned());
        let before = self.unreachable.lock().remove(name);
        let was_logged = |(refusal, rounds): (Refusal, u32)| {
            refusal != Refusal::NoResponse || rounds >= ROUNDS_LOGGED
        };
        if before.is_some_and(was_logged) {
            log!(events::PEER_ANSWERS, name, "member `{name}` is now reachable");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_has_its_own_labels() {
        let refusals = RefusalStats::default();
        for (times, refusal) in (1..).zip(Refusal::ALL) {
            for _ in 0..times {
                refusals.count(refusal);
            }
        }
        let totals = refusals.totals();
        assert_eq!(
            totals.iter().map(|(_, count)| *count).collect::<Vec<_>>(),
            [1, 2, 3, 4, 5, 6, 7]
        );
        let labels: BTreeSet<_> = totals.iter().map(|(refusal, _)| refusal.labels()).collect();
        assert_eq!(labels.len(), Refusal::ALL.len());
    }

    #[test]
    fn response_resets_the_failure_streak() {
        let refusals = RefusalStats::default();
        let rounds = || refusals.unreachable.lock().get("b").map(|(_, rounds)| *rounds);
        refusals.note_unreachable("b", Refusal::NoResponse, "away");
        refusals.note_unreachable("b", Refusal::NoResponse, "away");
        assert_eq!(rounds(), Some(2));
        refusals.note_unreachable("b", Refusal::OwnSecretRejected, "another secret");
        assert_eq!(rounds(), Some(1), "another reason is news");
        refusals.note_reachable("b");
        assert_eq!(rounds(), None);
    }
}
