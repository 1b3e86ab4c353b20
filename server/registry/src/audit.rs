//! Audit events: who changed what, and how it was before.
//!
//! Every administrative write goes through [`write()`], exactly once and after it has succeeded; a dry
//! run and a refused call write none. One that has to wait for others goes through `awaited`, too: if
//! it ends without anybody knowing what became of it, [`write_unknown`] logs it instead. Events are never
//! sampled, and no log level leaves them out.

use std::fmt::Display;
use std::future::Future;

use tollgate_core::plan::is_unprintable;
use tollgate_listen::source;
use tollgate_runtime::stream::Peer;
use tollgate_telemetry::metrics;

use crate::access::Who;

/// The filter of the log that lets every event through; `audit` is the target of their lines.
pub const DIRECTIVE: &str = "audit=info";

/// What was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A counter was forgotten.
    CounterReset,
    /// Hits were given back.
    Refund,
    /// What a reservation held was given up.
    ReservationReleased,
    /// A token was made.
    TokenCreated,
    /// A token was revoked.
    TokenRevoked,
    /// Members or a leader of the cluster were changed, or a copy of its counters was written.
    ClusterChanged,
    /// A new start of a node took the place of the one before, or one that was invited came.
    MemberAdmitted,
    /// An API key was made.
    ApiKeyCreated,
    /// What is known of an API key was changed, or whether it counts.
    ApiKeyChanged,
    /// An API key got a new secret.
    ApiKeyRotated,
    /// An API key was forgotten.
    ApiKeyForgotten,
    /// API keys that were made elsewhere were taken over.
    ApiKeysImported,
    /// Tokens of an issuer were taken back.
    TokensRevoked,
    /// Tokens of an issuer count again.
    TokensRestored,
    /// A new version of a service gets another part of the requests, or its rollout was paused or ended.
    RolloutChanged,
}

impl Action {
    /// All there are.
    pub const ALL: [Self; 15] = [
        Self::CounterReset,
        Self::Refund,
        Self::ReservationReleased,
        Self::TokenCreated,
        Self::TokenRevoked,
        Self::ClusterChanged,
        Self::MemberAdmitted,
        Self::ApiKeyCreated,
        Self::ApiKeyChanged,
        Self::ApiKeyRotated,
        Self::ApiKeyForgotten,
        Self::ApiKeysImported,
        Self::TokensRevoked,
        Self::TokensRestored,
        Self::RolloutChanged,
    ];

    /// Its word in the log and the metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::CounterReset => "counter_reset",
            Self::Refund => "refund",
            Self::ReservationReleased => "reservation_released",
            Self::TokenCreated => "token_created",
            Self::TokenRevoked => "token_revoked",
            Self::ClusterChanged => "cluster_changed",
            Self::MemberAdmitted => "member_admitted",
            Self::ApiKeyCreated => "api_key_created",
            Self::ApiKeyChanged => "api_key_changed",
            Self::ApiKeyRotated => "api_key_rotated",
            Self::ApiKeyForgotten => "api_key_forgotten",
            Self::ApiKeysImported => "api_keys_imported",
            Self::TokensRevoked => "tokens_revoked",
            Self::TokensRestored => "tokens_restored",
            Self::RolloutChanged => "rollout_changed",
        }
    }
}

/// One administrative write.
pub struct Audit<'a> {
    /// Who wrote.
    pub who: &'a Who,
    /// What was done.
    pub action: Action,
    /// To what: a counter's key, a token's ID, a member's name.
    pub target: &'a str,
    /// What the target is in words: a counter's label, a token's name.
    pub label: &'a str,
    /// What it was; `-` for nothing, `?` if nobody knows.
    pub before: &'a dyn Display,
    /// What it is now; `-` for nothing, `?` if nobody knows.
    pub after: &'a dyn Display,
}

/// Nothing was there, or is there now.
pub const NOTHING: &str = "-";

/// Nobody knows what was there, or is there now.
pub const UNKNOWN: &str = "?";

/// Logs and counts a write that was made.
pub fn write(audit: &Audit<'_>) {
    log(audit, "done");
}

/// Logs and counts a write of which nobody knows whether it was made, or will be. What it was to
/// make stands in `after`, so that somebody can look.
pub fn write_unknown(audit: &Audit<'_>) {
    log(audit, "unknown");
}

/// Waits for a write. `unknown` is called once if it is not known what became of it: `is_open` says so of
/// its error, or whoever waits is gone before there is an answer, because the caller has left, the call
/// has taken too long, or the node ends.
pub async fn awaited<T, E>(
    write: impl Future<Output = Result<T, E>>,
    is_open: impl FnOnce(&E) -> bool,
    unknown: impl FnOnce(),
) -> Result<T, E> {
    let mut open = Open { unknown: Some(unknown), source: source::current() };
    let answered = write.await;
    if !answered.as_ref().err().is_some_and(is_open) {
        open.unknown = None;
    }
    answered
}

/// A write that may or may not be made, as long as it has something to log.
struct Open<F: FnOnce()> {
    unknown: Option<F>,
    /// A call that is given up is no longer answered when this is dropped.
    source: Option<Peer>,
}

impl<F: FnOnce()> Drop for Open<F> {
    fn drop(&mut self) {
        if let Some(unknown) = self.unknown.take() {
            source::within(self.source, unknown);
        }
    }
}

fn log(audit: &Audit<'_>, outcome: &'static str) {
    let Audit { who, action, target, label, before, after } = audit;
    metrics::count_audit_event(action.name());
    tracing::info!(
        target: "audit",
        event = "audit",
        action = action.name(),
        outcome,
        who = line(who),
        source = source::current().map(tracing::field::display),
        // `target` is the subscriber's own word in a JSON line.
        resource = line(target),
        label = line(label),
        before = line(before),
        after = line(after),
    );
}

/// Values come from clients and certificates: a line of them stays one line.
fn line(value: &dyn Display) -> String {
    value.to_string().replace(is_unprintable, "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use serde_json::Value;

    use tollgate_testing::logs::logged;

    use super::*;

    #[test]
    fn an_event_is_one_line_whatever_stands_in_it() {
        let who = Who::Certificate { san: "a\nb".into() };
        let ((), lines) = logged(|| {
            write(&Audit {
                who: &who,
                action: Action::CounterReset,
                target: "k\u{1b}[31m",
                label: "l",
                before: &7,
                after: &NOTHING,
            });
        });
        let [line] = &lines[..] else { panic!("{lines:?}") };
        assert_eq!((&line["event"], &line["action"]), (&"audit".into(), &"counter_reset".into()));
        assert_eq!((&line["resource"], &line["label"]), (&"k\u{fffd}[31m".into(), &"l".into()));
        assert_eq!(line["who"], "certificate:a\u{fffd}b");
        assert_eq!((&line["before"], &line["after"]), (&"7".into(), &"-".into()));
        assert_eq!((&line["outcome"], line.get("source")), (&"done".into(), None));
        assert_eq!(line["level"], "INFO");
    }

    /// The outcomes of the events that are logged for `write`.
    fn outcomes(write: impl Future<Output = Result<(), bool>>, is_given_up: bool) -> Vec<Value> {
        let event = |log: fn(&Audit<'_>)| {
            let (who, action) = (&Who::Anybody, Action::Refund);
            log(&Audit { who, action, target: "t", label: "l", before: &1, after: &2 });
        };
        let peer = Peer::Address(([192, 0, 2, 1], 9).into());
        let ((), lines) = logged(|| {
            let waited = async {
                if awaited(write, |is_open| *is_open, || event(write_unknown)).await.is_ok() {
                    event(super::write);
                }
            };
            let mut waited = Box::pin(source::answering(peer, waited));
            let polled = waited.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert_eq!(polled.is_pending(), is_given_up);
        });
        assert!(lines.iter().all(|line| line["source"] == "192.0.2.1:9"), "{lines:?}");
        lines.into_iter().map(|line| line["outcome"].clone()).collect()
    }

    #[test]
    fn a_write_has_one_event_whatever_becomes_of_it() {
        assert_eq!(outcomes(async { Ok(()) }, false), ["done"]);
        // Surely not made, and maybe made.
        assert_eq!(outcomes(async { Err(false) }, false), [""; 0]);
        assert_eq!(outcomes(async { Err(true) }, false), ["unknown"]);
        // Its caller has left.
        assert_eq!(outcomes(std::future::pending(), true), ["unknown"]);
    }

    #[test]
    fn actions_have_words_of_their_own() {
        let words: std::collections::BTreeSet<_> =
            Action::ALL.iter().map(|one| one.name()).collect();
        assert_eq!(words.len(), Action::ALL.len());
    }
}
