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
use crate::events::{self, log};

/// The log directive that enables all audit events; their target is `audit`.
pub const DIRECTIVE: &str = "audit=info";

macro_rules! declare_actions {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal $message:literal,)+) => {
        /// A kind of administrative write.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Action {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Action {
            /// All actions.
            pub const ALL: [Self; [$($name),+].len()] = [$(Self::$variant),+];

            /// The action's name in logs and metrics.
            pub const fn name(self) -> &'static str {
                [$($name),+][self as usize]
            }

            /// The log message of a completed write.
            const fn message(self) -> &'static str {
                [$($message),+][self as usize]
            }

            /// The action's doc comment, for the reference.
            pub const fn description(self) -> &'static str {
                [$(concat!($($doc),+)),+][self as usize]
            }
        }
    };
}

declare_actions! {
    /// A counter was reset. If unknown: Run `tollgate counters show RESOURCE`.
    CounterReset = "counter_reset" "counter reset",
    /// Hits were refunded. If unknown: Run `tollgate counters show RESOURCE`. Repeat the refund
    /// only with the first call's idempotency key.
    Refund = "refund" "hits refunded",
    /// A reservation was released. If unknown: Run `tollgate reservations list`. Repeating the
    /// command is safe.
    ReservationReleased = "reservation_released" "reservation released",
    /// An admin token was created.
    TokenCreated = "token_created" "admin token created",
    /// An admin token was revoked.
    TokenRevoked = "token_revoked" "admin token revoked",
    /// A caller began to download a backup. `backup_sent` or `backup_failed` follows.
    BackupStarted = "backup_started" "backup started",
    /// Cluster membership or leadership changed, or a snapshot was written. If unknown: Run
    /// `tollgate cluster status`, and look for `members_changed` in the leader's log.
    ClusterChanged = "cluster_changed" "cluster operation completed",
    /// A restarted node replaced its previous process, or an invited node joined. The leader logs
    /// it. If unknown: Run `tollgate cluster status`.
    MemberAdmitted = "member_admitted" "member admitted to the cluster",
    /// An API key was created. If unknown: Run `tollgate keys show RESOURCE`.
    ApiKeyCreated = "api_key_created" "API key created",
    /// An API key's attributes or status changed. If unknown: Run `tollgate keys show RESOURCE`.
    ApiKeyChanged = "api_key_changed" "API key updated",
    /// An API key got a new secret. If unknown: Run `tollgate keys show RESOURCE`.
    ApiKeyRotated = "api_key_rotated" "API key rotated",
    /// An API key was deleted. If unknown: Run `tollgate keys show RESOURCE`.
    ApiKeyForgotten = "api_key_forgotten" "API key deleted",
    /// External API keys were imported. If unknown: Run `tollgate keys list --client CLIENT`.
    /// Repeating the import is safe.
    ApiKeysImported = "api_keys_imported" "API keys imported",
    /// A client's record was created. If unknown: Run `tollgate clients show RESOURCE`.
    ClientCreated = "client_created" "client created",
    /// A client was changed, suspended or resumed. If unknown: Run `tollgate clients show RESOURCE`.
    ClientChanged = "client_changed" "client updated",
    /// A client's record was deleted. If unknown: Run `tollgate clients show RESOURCE`.
    ClientDeleted = "client_deleted" "client deleted",
    /// Credits were added or removed. If unknown: Repeat the command with the same `--id`.
    CreditsChanged = "credits_changed" "credits updated",
    /// Durable counters were deleted, with their balances and history. If unknown: Repeating the
    /// command is safe.
    CountersPurged = "counters_purged" "counters purged",
    /// The counters' clock was set, and hits with future dates were moved to the present. If
    /// unknown: Repeat the command.
    ClockSet = "clock_set" "clock set",
    /// JWTs were revoked. If unknown: Run `tollgate revocations list`. Repeating the command is
    /// safe.
    TokensRevoked = "tokens_revoked" "JWTs revoked",
    /// A revocation of JWTs was removed. If unknown: Run `tollgate revocations list`. Repeating the
    /// command is safe.
    TokensRestored = "tokens_restored" "JWT revocation deleted",
    /// A network, user or client was blocked. If unknown: Run `tollgate blocks list`. Repeating the
    /// command is safe.
    BlockCreated = "block_created" "block created",
    /// Blocks were imported. If unknown: Repeating the command is safe.
    BlocksImported = "blocks_imported" "blocks imported",
    /// Blocks were deleted. If unknown: Run `tollgate blocks list`. Repeating the command is safe.
    BlocksDeleted = "blocks_deleted" "blocks deleted",
    /// A rollout's weight changed, or it was paused or ended. If unknown: Run
    /// `tollgate canary status`.
    RolloutChanged = "rollout_changed" "rollout updated",
    /// A failed ACME order was made due. If unknown: Run `tollgate status`.
    AcmeRetried = "acme_retried" "ACME order retried",
    /// A dashboard link was created.
    DashboardLinkCreated = "dashboard_link_created" "dashboard link created",
}

/// One administrative write.
pub struct AuditEvent<'a> {
    /// The caller.
    pub who: &'a Actor,
    /// The kind of write.
    pub action: Action,
    /// The changed resource: a counter's key, a token's ID, a member's name.
    pub target: &'a str,
    /// The target in readable form: a counter's label, a token's name.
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
    log(audit, "done", audit.action.message());
}

/// Logs and counts a write whose outcome is unknown. `after` holds the intended value, so that an
/// operator can check.
pub fn write_unknown(audit: &AuditEvent<'_>) {
    log(audit, "unknown", "an admin change was not confirmed; check whether it was applied");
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

fn log(audit: &AuditEvent<'_>, outcome: &'static str, message: &str) {
    let AuditEvent { who, action, target, label, before, after } = audit;
    metrics::count_audit_event(action.name());
    log!(
        target: "audit",
        events::AUDIT,
        action = action.name(),
        outcome,
        who = sanitize(who),
        source = call_peer::current().map(tracing::field::display),
        // The subscriber reserves `target` in JSON lines.
        resource = sanitize(target),
        label = sanitize(label),
        before = sanitize(before),
        after = sanitize(after),
        "{message}"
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
