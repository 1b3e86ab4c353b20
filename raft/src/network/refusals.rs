//! Calls and connections between nodes that one side refused: counted on both, and logged seldom.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::types::NodeId;

/// Rounds in a row without an answer of a peer until the log says so: a node that starts or ends is
/// away for a moment.
const ROUNDS_LOGGED: u32 = 10;

/// Why a call is refused whose sender the cluster does not have.
pub(crate) const NOT_A_MEMBER: &str = "the calling node's incarnation is not in the cluster: it was \
    removed or replaced";

/// What was refused, by whom and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This node refused a call that showed another secret.
    OtherSecret,
    /// This node refused a call of a start that is no member.
    NotMember,
    /// This node closed a connection, because there were as many as may be.
    Connections,
    /// This node closed a connection that did not show the secret in time.
    Silent,
    /// A peer refused the secret of this node.
    OwnSecret,
    /// A peer did not answer this node, or nobody did at its address.
    NoAnswer,
}

impl Refusal {
    /// All there are.
    pub const ALL: [Self; 6] = [
        Self::OtherSecret,
        Self::NotMember,
        Self::Connections,
        Self::Silent,
        Self::OwnSecret,
        Self::NoAnswer,
    ];

    /// Who refused (`node` or `peer`) and why, as labels of a metric.
    pub fn labels(self) -> (&'static str, &'static str) {
        match self {
            Self::OtherSecret => ("node", "secret"),
            Self::NotMember => ("node", "not_a_member"),
            Self::Connections => ("node", "connections"),
            Self::Silent => ("node", "silent"),
            Self::OwnSecret => ("peer", "secret"),
            Self::NoAnswer => ("peer", "no_answer"),
        }
    }
}

/// How often each happened since the start of this node.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    counts: [AtomicU64; Refusal::ALL.len()],
    /// Listed nodes that did not answer in the last round, each with why and in how many rounds.
    unanswered: Mutex<BTreeMap<String, (Refusal, u32)>>,
}

impl Refusals {
    /// Counts one; its number, if that is worth a line: a stranger can cause as many as it likes.
    pub(super) fn count(&self, refusal: Refusal) -> Option<u64> {
        let number = self.counts.get(refusal as usize)?.fetch_add(1, Ordering::Relaxed) + 1;
        number.is_power_of_two().then_some(number)
    }

    /// How often each happened.
    pub(crate) fn counted(&self) -> Vec<(Refusal, u64)> {
        let counts = self.counts.iter().map(|count| count.load(Ordering::Relaxed));
        Refusal::ALL.into_iter().zip(counts).collect()
    }

    /// Counts and logs a call of the start `id`, which is no member, for what only members may.
    pub(crate) fn count_non_member(&self, id: NodeId) {
        if let Some(number) = self.count(Refusal::NotMember) {
            let id = format!("{id:016x}");
            tracing::warn!(event = "peer_not_a_member", id, number, "refused: {NOT_A_MEMBER}");
        }
    }

    /// Notes that the node `name` did not answer a round of asking.
    pub(crate) fn note_unanswered(&self, name: &str, refusal: Refusal, why: &str) {
        let _ = self.count(refusal);
        let rounds = {
            let mut unanswered = self.unanswered.lock();
            let seen = unanswered.entry(name.to_owned()).or_insert((refusal, 0));
            let rounds = if seen.0 == refusal { seen.1.saturating_add(1) } else { 1 };
            *seen = (refusal, rounds);
            rounds
        };
        match refusal {
            Refusal::OwnSecret if rounds == 1 => {
                tracing::warn!(
                    event = "own_secret_refused",
                    name,
                    "{name} refuses this node: {why}"
                );
            }
            Refusal::NoAnswer if rounds == ROUNDS_LOGGED => {
                tracing::warn!(event = "peer_unanswered", name, "{name} does not answer: {why}");
            }
            _ => {}
        }
    }

    /// Notes that it answered.
    pub(crate) fn note_answered(&self, name: &str) {
        let before = self.unanswered.lock().remove(name);
        let was_logged = |(refusal, rounds): (Refusal, u32)| {
            refusal == Refusal::OwnSecret || rounds >= ROUNDS_LOGGED
        };
        if before.is_some_and(was_logged) {
            tracing::info!(event = "peer_answers", name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_has_its_own_labels() {
        let refusals = Refusals::default();
        for (times, refusal) in (1..).zip(Refusal::ALL) {
            for _ in 0..times {
                refusals.count(refusal);
            }
        }
        let counted = refusals.counted();
        assert_eq!(counted.iter().map(|(_, count)| *count).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6]);
        let labels: std::collections::BTreeSet<_> =
            counted.iter().map(|(refusal, _)| refusal.labels()).collect();
        assert_eq!(labels.len(), Refusal::ALL.len());
    }

    #[test]
    fn an_answer_resets_the_unanswered_rounds() {
        let refusals = Refusals::default();
        let rounds = || refusals.unanswered.lock().get("b").map(|(_, rounds)| *rounds);
        refusals.note_unanswered("b", Refusal::NoAnswer, "away");
        refusals.note_unanswered("b", Refusal::NoAnswer, "away");
        assert_eq!(rounds(), Some(2));
        refusals.note_unanswered("b", Refusal::OwnSecret, "another secret");
        assert_eq!(rounds(), Some(1), "another reason is news");
        refusals.note_answered("b");
        assert_eq!(rounds(), None);
    }
}
