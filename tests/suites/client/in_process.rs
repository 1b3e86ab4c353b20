//! The in-process decider, and the sequence of ordinary calls that `transcript.rs` compares by.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tollgate_admin_api::role::{ListenerPermissions, Permission, PermissionSet};
use tollgate_client::testing::Fake;
use tollgate_client::{Algorithm, Check, Decide, Decision, Error, Inline, Settled, Status};
use tollgate_config::{Config, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::store;
use tollgate_core::time::{Clock, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_registry::access::AccessControl;
use tollgate_service::decide::Decider;
use tollgate_service::decision_api::{DecisionApi, Shared};
use tollgate_service::in_process::InProcess;
use tollgate_service::snapshot::ActiveConfig;

/// Long enough that no hits are replenished during a test.
pub(super) const YEAR: Duration = Duration::from_secs(365 * 86_400);
pub(crate) const LIMITS: &str = "limits:\n  login: { by: [user], limit: 5, window: 365d }\n  \
                      tokens: { by: [user], limit: 100, window: 365d }\n  \
                      money: { limit: 50000000000, window: 365d }\n  \
                      jobs: { concurrent: 2 }";

/// Where the fake's clock stands at first.
const START: Wall = Wall::from_nanos(19_675 * 86_400 * NANOS_PER_SECOND);

/// One line per response. Times are included only for deciders that share a clock.
struct Transcript {
    lines: Vec<String>,
    with_times: bool,
}

impl Transcript {
    fn decision(&mut self, response: Result<&Decision, &Error>) {
        let text = match response {
            Err(error) => format!("{} {:?}", error.word(), error.executed()),
            Ok(decision) => {
                let statuses: Vec<_> =
                    decision.statuses().iter().map(|status| self.status(status)).collect();
                let wait = decision.retry_after();
                let wait = if self.with_times { wait } else { wait.map(|_| Duration::ZERO) };
                let (allowed, shadowed) = (decision.allowed(), decision.is_shadowed());
                let is_local = decision.is_local();
                format!("{allowed} {shadowed} {is_local} {wait:?} {statuses:?}")
            }
        };
        self.lines.push(text);
    }

    fn settled(&mut self, response: Result<&Settled, &Error>) {
        let text = match response {
            Err(error) => format!("{} {:?}", error.word(), error.executed()),
            Ok(settled) => {
                let statuses: Vec<_> =
                    settled.statuses.iter().map(|status| self.status(status)).collect();
                format!("{} {} {statuses:?}", settled.charged, settled.uncharged)
            }
        };
        self.lines.push(text);
    }

    fn status(&self, status: &Status) -> String {
        let Status { allowed, limit, remaining, reset_after, quota_mode, .. } = status;
        let reset_after = self.with_times.then_some(reset_after);
        format!("{allowed} {limit:?} {remaining} {reset_after:?} {quota_mode}")
    }
}

/// Calls every operation of `decider`.
pub(super) async fn run_script(decider: &impl Decide, with_times: bool) -> Vec<String> {
    let mut transcript = Transcript { lines: Vec::new(), with_times };
    checks(decider, &mut transcript).await;
    reservations(decider, &mut transcript).await;
    refusals(decider, &mut transcript).await;
    transcript.lines
}

fn login(user: &str) -> Check {
    Check::limit("login").value("user", user)
}

fn tokens(hits: u64) -> Check {
    Check::limit("tokens").value("user", "ann").hits(hits)
}

async fn checks(decider: &impl Decide, transcript: &mut Transcript) {
    for hits in [2, 0, 2, 2, 1, 1] {
        transcript.decision(decider.peek(&login("ann").hits(hits)).await.as_ref());
        transcript.decision(decider.check(&login("ann").hits(hits)).await.as_ref());
    }
    let keyed = login("bob").idempotency_key("one");
    for check in [&keyed, &keyed, &keyed.clone().hits(2), &login("bob").hits(0)] {
        transcript.decision(decider.check(check).await.as_ref());
    }
    let batch = [login("eve"), Check::limit("nobody"), login("eve").hits(5), login("eve")];
    match decider.check_batch(&batch).await {
        Ok(responses) => {
            responses.iter().for_each(|response| transcript.decision(response.as_ref()));
        }
        Err(error) => transcript.decision(Err(&error)),
    }
    let none = decider.check_batch(&[]).await;
    transcript.lines.push(format!("{none:?}"));
    transcript.decision(decider.refund(&login("ann").hits(3)).await.as_ref());
    transcript.decision(decider.refund(&login("ann").hits(9)).await.as_ref());
    transcript.decision(decider.peek(&login("ann")).await.as_ref());
    let bucket = Inline::new("burst", 2, YEAR).algorithm(Algorithm::TokenBucket).burst(3);
    for inline in [Inline::new("mine", 1, YEAR).value("a", "b"), bucket] {
        for _ in 0..2 {
            transcript.decision(decider.check(&Check::inline(inline.clone())).await.as_ref());
        }
    }
}

async fn reservations(decider: &impl Decide, transcript: &mut Transcript) {
    let Ok(all) = decider.reserve(&tokens(100)).await else { return };
    transcript.decision(Ok(all.decision()));
    transcript.decision(decider.check(&tokens(1)).await.as_ref());
    let Ok(denied) = decider.reserve(&tokens(1)).await else { return };
    transcript.decision(Ok(denied.decision()));
    transcript.settled(denied.commit(1).await.as_ref());
    let ticket = all.ticket().cloned();
    transcript.settled(all.commit(37).await.as_ref());
    transcript.decision(decider.check(&tokens(0)).await.as_ref());
    if let Some(ticket) = ticket {
        // Another operation on what was settled.
        transcript.settled(decider.cancel(&ticket).await.as_ref());
    }
    let Ok(more) = decider.reserve(&tokens(10)).await else { return };
    transcript.settled(more.commit(80).await.as_ref());
    transcript.decision(decider.check(&tokens(1)).await.as_ref());
    transcript.decision(decider.refund(&tokens(50)).await.as_ref());
    let Ok(given_up) = decider.reserve(&tokens(50)).await else { return };
    transcript.settled(given_up.cancel().await.as_ref());
    transcript.decision(decider.check(&tokens(50)).await.as_ref());
}

async fn refusals(decider: &impl Decide, transcript: &mut Transcript) {
    for check in [
        Check::limit("nobody"),
        login("ann").hits((1_u64 << 53) + 1),
        login("ann").idempotency_key("ä"),
        Check::inline(Inline::new("i", 1, Duration::ZERO)),
    ] {
        transcript.decision(decider.check(&check).await.as_ref());
    }
    let endless = tokens(1).hold_for(Duration::from_secs(3_601));
    match decider.reserve(&endless).await {
        Ok(reservation) => transcript.decision(Ok(reservation.decision())),
        Err(error) => transcript.decision(Err(&error)),
    }
}

pub(super) fn in_process(permissions: PermissionSet) -> anyhow::Result<InProcess> {
    let config = Config::parse("tested", LIMITS, Path::new(""));
    let config = config.map_err(|issues| anyhow::anyhow!("{issues:?}"))?;
    let domains = config.domains().map_err(|issues| anyhow::anyhow!("{issues:?}"))?;
    let secret = KeySecret::new([5; 16]);
    let active = ActiveConfig::new(domains, ResponseOptions::default(), &secret);
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::starting_at(START));
    let capacity = store::ShardBounds { keys_max: 1 << 16, bytes_max: 1 << 26 };
    let decider = Arc::new(Decider::new(active, secret, capacity, Arc::clone(&clock)));
    let access = Arc::new(AccessControl::empty(clock));
    let bounds = config.bounds.request_bounds();
    let listener = ListenerPermissions { listener: "none", public: PermissionSet::NONE };
    let native = DecisionApi::new(Shared { decider, access, bounds }, listener);
    Ok(InProcess::new(&native, permissions))
}

fn fake() -> Fake {
    Fake::new().limit("login", 5, YEAR).limit("tokens", 100, YEAR)
}

#[tokio::test]
async fn fake_reports_the_same_times() -> anyhow::Result<()> {
    let own = run_script(&in_process(PermissionSet::ALL)?, true).await;
    ensure_same(&own, &run_script(&fake(), true).await)
}

pub(super) fn ensure_same(expected: &[String], actual: &[String]) -> anyhow::Result<()> {
    let differing: Vec<_> = expected.iter().zip(actual).filter(|(a, b)| a != b).collect();
    ensure!(differing.is_empty(), "(in process, tested): {differing:#?}");
    ensure!(expected.len() == actual.len());
    Ok(())
}

#[tokio::test]
async fn permissions_apply_in_process() -> anyhow::Result<()> {
    let own = in_process(PermissionSet::NONE)?;
    let refused = own.refund(&login("ann")).await.unwrap_err();
    ensure!(refused.word() == "unauthenticated", "{refused:?}");
    let own = in_process([Permission::Refund].into_iter().collect())?;
    ensure!(own.check(&login("ann").hits(5)).await?.allowed());
    let refunded = own.refund(&login("ann").hits(5)).await?;
    ensure!(refunded.remaining() == Some(5), "{refunded:?}");
    let inline = Check::inline(Inline::new("mine", 1, YEAR));
    ensure!(own.check(&inline).await.unwrap_err().word() == "unauthenticated");
    Ok(())
}
