//! Takes the steps that are due, while this node leads group 0.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tollgate_proto::records::AcmeState;

use crate::Context;
use crate::ca::Ca;
use crate::events::{self, log};
use crate::failure::{Failure, FailureKind, error_type};
use crate::order::Progress;
use crate::round::{after_failure, after_issue};
use crate::schedule::{Step, next_step};
use crate::sealing::Sealer;
use crate::transport::Transport;

/// The pause before each step. In that time, published challenges reach every edge.
const STEP_INTERVAL: Duration = Duration::from_millis(500);

/// The longest step, however slow the CA is.
const STEP_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The pause after a failed write. The step is repeated, which must not flood the CA.
const STORE_RETRY_DELAY: Duration = Duration::from_secs(30);

/// A leader with older records may have been deposed.
const STALENESS_MAX: Duration = Duration::from_secs(2);

/// Seconds between two discards of keys. Leaders with different sealing keys then stay within Let's
/// Encrypt's five certificates a week.
const DISCARD_INTERVAL: u64 = 2 * 86_400;

/// Never returns.
pub(crate) async fn run(context: &Context) {
    let Context { decider, registry, .. } = context;
    loop {
        sleep(STEP_INTERVAL).await;
        let is_current = registry.records_age().is_some_and(|age| age < STALENESS_MAX);
        if !is_current || !decider.ledger().is_coordinator() {
            continue;
        }
        let (state, revision) = registry.acme_state();
        let Some(next) = next_state(context, &state).await.filter(|next| *next != state) else {
            continue;
        };
        if let Err(error) = registry.write_acme(&next, revision).await {
            let (failures, retry_in_seconds) = (0, STORE_RETRY_DELAY.as_secs());
            log!(events::ACME_FAILED, %error, failures, retry_in_seconds, "cannot store the ACME state");
            sleep(STORE_RETRY_DELAY).await;
        }
    }
}

/// The state after the step that is due, if one is.
async fn next_state(context: &Context, state: &AcmeState) -> Option<AcmeState> {
    let ((acme, sealer), now) = (context.settings()?, context.now());
    match reseal(state, &sealer) {
        Ok(resealed) if resealed != *state => {
            log!(events::ACME_RESEALED, "encrypting the stored ACME keys with the first key");
            return Some(resealed);
        }
        Err(_) if now.abs_diff(state.discarded) > DISCARD_INTERVAL => {
            log!(events::ACME_DISCARDED, "cannot unseal the stored ACME keys; starting over");
            return Some(AcmeState { discarded: now, ..AcmeState::default() });
        }
        // A step that needs a key reports it.
        Ok(_) | Err(_) => {}
    }
    let step = next_step(state, &acme, now)?;
    let ca = Ca { acme: &acme, sealer: &sealer, transport: Transport::new(&acme, now), now };
    Some(attempt(&ca, &step, state, || context.now()).await)
}

/// The state after `step`, whether that succeeds or fails.
pub(crate) async fn attempt(
    ca: &Ca<'_>,
    step: &Step,
    state: &AcmeState,
    clock: impl Fn() -> u64,
) -> AcmeState {
    let mut failure = match timeout(STEP_TIMEOUT, take_step(ca, step.clone(), state.clone())).await
    {
        Ok(Ok(next)) => return next,
        Ok(Err(failure)) => failure,
        Err(_) => Failure::local("the CA did not respond in time"),
    };
    let retry_after = ca.transport.take_retry_after();
    // A CA that refuses all changes of the email address would seem to have lost the account.
    if let (Some(account), Some(problem)) = (&state.account, &failure.account_problem)
        && (*step != Step::Register || error_type(problem) != "malformed")
        && account.directory == ca.acme.directory
        && ca.is_account_gone(account, problem).await
    {
        failure.kind = FailureKind::AccountGone;
    }
    let now = clock();
    let next = after_failure(state.clone(), ca.acme, step, failure, retry_after, now);
    if let Some(failure) = &next.failure {
        let (failures, retry_in_seconds) = (failure.count, failure.retry_at.saturating_sub(now));
        log!(
            events::ACME_FAILED, error = %failure.error, failures, retry_in_seconds,
            "cannot obtain the TLS certificate"
        );
    }
    next
}

async fn take_step(ca: &Ca<'_>, step: Step, mut state: AcmeState) -> Result<AcmeState, Failure> {
    match step {
        Step::Register => state.account = Some(ca.register(state.account.as_ref()).await?),
        Step::Abandon => state.order = None,
        Step::ClearFailure => state.failure = None,
        Step::CheckRenewal => {
            if let Some(certificate) = &mut state.certificate {
                ca.check_renewal(state.account.as_ref(), certificate).await;
            }
        }
        Step::Order(hosts) => {
            let order = ca.order(&state, hosts).await?;
            let hosts = order.hosts.join(", ");
            log!(events::ACME_ORDERED, hosts, order = %order.url, "ordered a TLS certificate");
            state.order = Some(order);
        }
        Step::Advance => {
            let Some(mut open) = state.order.take() else { return Ok(state) };
            match ca.advance(&state, &open).await? {
                Progress::Challenges(challenges) => open.challenges = challenges,
                Progress::Validated => {}
                Progress::Issued(certificate) => {
                    return Ok(after_issue(state, ca.acme, *certificate));
                }
            }
            state.order = Some(open);
        }
    }
    Ok(state)
}

/// The state with every key sealed by the first sealing key.
fn reseal(state: &AcmeState, sealer: &Sealer) -> Result<AcmeState, Failure> {
    let mut state = state.clone();
    let keys = [
        state.account.as_mut().map(|it| &mut it.sealed_key),
        state.certificate.as_mut().map(|it| &mut it.sealed_key),
        state.order.as_mut().map(|it| &mut it.sealed_key),
    ];
    let previous = state.previous.iter_mut().map(|it| &mut it.sealed_key);
    for sealed in
        keys.into_iter().flatten().chain(previous).filter(|sealed| !sealer.is_current(sealed))
    {
        *sealed = sealer.seal(&sealer.unseal(sealed)?)?;
    }
    Ok(state)
}
