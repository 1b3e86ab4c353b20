//! Sets the counters' clock to the machines', and brings durable counters back from the future.
//!
//! Each step can be repeated, so an interrupted repair is finished by the next one.

use std::time::Duration;

use tollgate_core::command::{AccountAction, AccountUpdate};
use tollgate_core::time::{MajorityTime, Wall};
use tollgate_telemetry::time_format::rfc3339;

use super::{DecideError, Decider};
use crate::events::{self, log};
use crate::ledger::{AccountCursor, ClockError, Groups};

/// How often a member looks whether a majority can confirm the time that it has guessed.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);

/// The result of a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockRepair {
    /// The counters' time before it.
    pub from: Wall,
    /// The machines' time.
    pub to: Wall,
    /// The durable counters that had wrong dates.
    pub redated: usize,
}

impl Decider {
    /// Repairs the counters' clock, or with `dry_run` only reports what that would do.
    ///
    /// # Errors
    /// [`ClockError`]. Repeating the call is safe.
    pub async fn repair_clock(&self, dry_run: bool) -> Result<ClockRepair, ClockError> {
        // A group that is missing would keep the old time.
        self.ledger.catch_up(Groups::ALL).await.map_err(DecideError::from)?;
        let to = self.ledger.agreed_time()?;
        let from = self.ledger.farthest_time(to);
        let stale = self.now().epoch;
        let needs_step = from.abs_diff(to) > MajorityTime::TOLERANCE;
        if needs_step && !dry_run {
            self.ledger.set_clock().await?;
            self.ledger.catch_up(Groups::ALL).await.map_err(DecideError::from)?;
        }
        let redated = self.redate_accounts(stale, dry_run.then_some(to)).await?;
        Ok(ClockRepair { from, to: if needs_step { to } else { from }, redated })
    }

    /// Corrects a time that this member guessed at its start, once a majority of clocks agrees.
    /// Never returns.
    pub async fn confirm_clock(&self) {
        let Some(clock) = self.ledger.cluster_clock() else { return std::future::pending().await };
        loop {
            tokio::time::sleep(CONFIRM_INTERVAL).await;
            if !clock.can_confirm() {
                continue;
            }
            // Even with a right clock: an interrupted repair leaves wrong dates.
            let Ok(repair) = self.repair_clock(false).await else {
                // A step forward needs no redating, so healthy groups need not wait for a lost one.
                let is_behind = |wall: Wall| wall.since(self.now().epoch) > MajorityTime::TOLERANCE;
                if self.ledger.agreed_time().is_ok_and(is_behind) {
                    let _ = clock.set().await;
                }
                continue;
            };
            if repair.from != repair.to || repair.redated > 0 {
                log!(
                    events::CLOCK_CORRECTED,
                    from = rfc3339(repair.from),
                    to = rfc3339(repair.to),
                    count = repair.redated,
                    "set the cluster's clock to the time on which a majority of members now agrees"
                );
            }
            clock.confirm();
        }
    }

    /// Redates the counters that need it, and returns their number. With `preview_at`, it only counts
    /// those that would at that time. Requests carried the calendar of `stale` during the step.
    async fn redate_accounts(
        &self,
        stale: Wall,
        preview_at: Option<Wall>,
    ) -> Result<usize, DecideError> {
        let active = self.snapshot();
        let mut accounts = self.ledger.accounts(Groups::ALL);
        let mut cursor = Some(AccountCursor::default());
        let mut count = 0;
        while let Some(from) = cursor {
            let mut page = Vec::new();
            cursor = accounts.read(from, |_| true, &mut page).await?;
            let now = preview_at.unwrap_or(accounts.time());
            let mut updates = Vec::new();
            for (key, counter) in page {
                let Some(account) = counter.account() else { continue };
                let quota = |at| active.with_operation_at(key, &counter.text, at, |it| it.quota);
                let redating = account.redating(quota(now).as_ref(), quota(stale).as_ref(), now);
                if let Some(redating) = redating {
                    updates.push(AccountUpdate { key, action: AccountAction::Redate(redating) });
                }
            }
            count += updates.len();
            if preview_at.is_none() {
                self.update_accounts(updates).await?;
            }
            tokio::task::yield_now().await;
        }
        Ok(count)
    }
}
