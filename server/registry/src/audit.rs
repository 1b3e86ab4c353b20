//! Audit events: who changed what, and the previous value.
//!
//! Every administrative write goes through [`write()`], exactly once and after it has succeeded; a
//! dry run and a refused call write none. An asynchronous write goes through `track`, too: if its
//! outcome is unknown, [`write_unknown`] logs it instead. Events are never sampled, and no log
//! level leaves them out.

use std::fmt::Display;
use std::future::Future;

use tollgate_core::plan::is_unprintable;
use tollgate_listen::call_peer;
use tollgate_runtime::stream::Peer;
use tollgate_telemetry::metrics;

use crate::access::Actor;

/// The log directive that enables all audit events; their target is `audit`.
pub const DIRECTIVE: &str = "audit=info";

/// What was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A counter was reset. If unknown: Run `tollgate counters show RESOURCE`.
    CounterReset,
    /// Hits were refunded. If unknown: Run `tollgate counters show RESOURCE`. Repeat the refund
    /// only with the first call's idempotency key.
    Refund,
    /// A reservation was released. If unknown: Run `tollgate reservations list`. Repeating the
    /// command is safe.
    ReservationReleased,
    /// An admin token was created.
    TokenCreated,
    /// An admin token was revoked.
    TokenRevoked,
    /// Cluster membership or leadership changed, or a backup was written. If unknown: Run
    /// `tollgate cluster status`, and look for `members_changed` in the leader's log.
    ClusterChanged,
    /// A restarted node replaced its previous process, or an invited node joined. The leader logs
    /// it. If unknown: Run `tollgate cluster status`.
    MemberAdmitted,
    /// An API key was created. If unknown: Run `tollgate keys show RESOURCE`.
    ApiKeyCreated,
    /// An API key's attributes or status changed. If unknown: Run `tollgate keys show RESOURCE`.
    ApiKeyChanged,
    /// An API key got a new secret. If unknown: Run `tollgate keys show RESOURCE`.
    ApiKeyRotated,
    /// An API key was deleted. If unknown: Run `tollgate keys show RESOURCE`.
    ApiKeyForgotten,
    /// External API keys were imported. If unknown: Run `tollgate keys list --client CLIENT`.
    /// Repeating the import is safe.
    ApiKeysImported,
    /// JWTs were revoked. If unknown: Run `tollgate revocations list`. Repeating the command is
    /// safe.
    TokensRevoked,
    /// A revocation of JWTs was removed. If unknown: Run `tollgate revocations list`. Repeating the
    /// command is safe.
    TokensRestored,
    /// A rollout's weight changed, or it was paused or ended. If unknown: Run
    /// `tollgate canary status`.
    RolloutChanged,
    /// A dashboard link was created.
    DashboardLinkCreated,
}

impl Action {
    /// All actions.
    pub const ALL: [Self; 16] = [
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
        Self::DashboardLinkCreated,
    ];

    /// Its name in logs and metrics.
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
            Self::DashboardLinkCreated => "dashboard_link_created",
        }
    }
}

/// One administrative write.
///
/// # Event `audit`
///
/// The node that receives an administrative write logs one `audit` event, regardless of
/// `telemetry.log_level` and `RUST_LOG`. `tollgate_audit_events_total` counts them. Reads, dry runs
/// and rejected calls log none.
///
/// - `action`: the kind of write, from the table below.
/// - `outcome`: `done` or `unknown`.
/// - `who`: `socket:UID`, `token:ID:NAME` or `certificate:NAME`. It is `dashboard:UID` for a
///   session from that user's link, and `node:NAME` for a node's own action. It is `anybody` if the
///   listener grants the permission to all callers.
/// - `source`: the caller's address, or `unix` for a Unix socket.
/// - `resource` and `label`: a counter's key and description, a reservation's ID and first counter,
///   or the ID and name of an admin token or API key.
/// - `before` and `after`: the old and the new value, with `-` for none and `?` for unknown hits. A
///   counter has its hits, and an admin token its role, permissions and expiry. An API key has its
///   status, client, tier, limits and any changed name. A rollout has its weight, phase and reason.
///   An import has the number of keys per client, over several lines if needed.
///
/// The outcome is `unknown` if the cluster did not respond in time or the caller disconnected. The
/// write may have been applied, or may still be; `resource` and `after` describe it. A node that is
/// killed, or stopped by a second signal, logs nothing for its pending writes.
pub struct AuditEvent<'a> {
    /// Who wrote.
    pub who: &'a Actor,
    /// What was done.
    pub action: Action,
    /// To what: a counter's key, a token's ID, a member's name.
    pub target: &'a str,
    /// What the target is in words: a counter's label, a token's name.
    pub label: &'a str,
    /// The previous value; `-` for none, `?` if unknown.
    pub before: &'a dyn Display,
    /// The new value; `-` for none, `?` if unknown.
    pub after: &'a dyn Display,
}

/// Marks an absent value.
pub const NOTHING: &str = "-";

/// Marks an unknown value.
pub const UNKNOWN: &str = "?";

/// Logs and counts a write that was made.
pub fn write(audit: &AuditEvent<'_>) {
    log(audit, "done");
}

/// Logs and counts a write whose outcome is unknown. `after` holds the intended value, so that an
/// operator can check.
pub fn write_unknown(audit: &AuditEvent<'_>) {
    log(audit, "unknown");
}

/// Awaits a write and calls `on_unknown` once if its outcome is unknown: `is_in_doubt` says so of
/// its error, or the future is dropped by a disconnect, a timeout or shutdown.
pub async fn track<T, E>(
    write: impl Future<Output = Result<T, E>>,
    is_in_doubt: impl FnOnce(&E) -> bool,
    on_unknown: impl FnOnce(),
) -> Result<T, E> {
    let mut guard = InDoubtGuard { on_unknown: Some(on_unknown), source: call_peer::current() };
    let result = write.await;
    if !result.as_ref().err().is_some_and(is_in_doubt) {
        guard.on_unknown = None;
    }
    result
}

/// Logs an unknown outcome on drop unless disarmed.
struct InDoubtGuard<F: FnOnce()> {
    on_unknown: Option<F>,
    /// Saved because a cancelled call's task-local is gone when this is dropped.
    source: Option<Peer>,
}

impl<F: FnOnce()> Drop for InDoubtGuard<F> {
    fn drop(&mut self) {
        if let Some(on_unknown) = self.on_unknown.take() {
            call_peer::sync_scope(self.source, on_unknown);
        }
    }
}

fn log(audit: &AuditEvent<'_>, outcome: &'static str) {
    let AuditEvent { who, action, target, label, before, after } = audit;
    metrics::count_audit_event(action.name());
    // Event: An administrative write was made or may have been made. See its section below.
    tracing::info!(
        target: "audit",
        event = "audit",
        action = action.name(),
        outcome,
        who = sanitize(who),
        source = call_peer::current().map(tracing::field::display),
        // The subscriber reserves `target` in JSON lines.
        resource = sanitize(target),
        label = sanitize(label),
        before = sanitize(before),
        after = sanitize(after),
    );
}

/// Values come from clients and certificates, so keep them to one line.
fn sanitize(value: &dyn Display) -> String {
    value.to_string().replace(is_unprintable, "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use serde_json::Value;

    use tollgate_testing::logs::capture_logs;

    use super::*;

    #[test]
    fn event_stays_on_one_line() {
        let who = Actor::Certificate { san: "a\nb".into() };
        let ((), lines) = capture_logs(|| {
            write(&AuditEvent {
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
    fn outcomes(write: impl Future<Output = Result<(), bool>>, is_cancelled: bool) -> Vec<Value> {
        let event = |log: fn(&AuditEvent<'_>)| {
            let (who, action) = (&Actor::Anonymous, Action::Refund);
            log(&AuditEvent { who, action, target: "t", label: "l", before: &1, after: &2 });
        };
        let peer = Peer::Address(([192, 0, 2, 1], 9).into());
        let ((), lines) = capture_logs(|| {
            let waited = async {
                if track(write, |is_in_doubt| *is_in_doubt, || event(write_unknown)).await.is_ok() {
                    event(super::write);
                }
            };
            let mut waited = Box::pin(call_peer::scope(peer, waited));
            let polled = waited.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert_eq!(polled.is_pending(), is_cancelled);
        });
        assert!(lines.iter().all(|line| line["source"] == "192.0.2.1:9"), "{lines:?}");
        lines.into_iter().map(|line| line["outcome"].clone()).collect()
    }

    #[test]
    fn write_outcome_determines_its_event() {
        assert_eq!(outcomes(async { Ok(()) }, false), ["done"]);
        // Surely not made, and maybe made.
        assert_eq!(outcomes(async { Err(false) }, false), [""; 0]);
        assert_eq!(outcomes(async { Err(true) }, false), ["unknown"]);
        // Its caller has left.
        assert_eq!(outcomes(std::future::pending(), true), ["unknown"]);
    }

    #[test]
    fn action_names_are_unique() {
        let names: std::collections::BTreeSet<_> =
            Action::ALL.iter().map(|one| one.name()).collect();
        assert_eq!(names.len(), Action::ALL.len());
    }
}
