//! Keeps the ends, late costs and refunds of requests that the ledger has not taken yet, until it does.
//!
//! The ledger takes each once, so sending it again is safe. What waits for longer than a moment is
//! also on the disk, where the next process finds it if this one stops or is killed.

mod files;
mod late_costs;
mod open_bills;
mod queue;
mod report;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tollgate_core::bill::BillId;
use tollgate_core::command::{HoldUpdate, UpdateResult};
use tollgate_proto::agent::DecideRequest;
use tollgate_proto::edge::{RedeemRequest, RedeemResponse};
use tollgate_proto::log::UPDATES_MAX;
use tollgate_runtime::log_throttle::LogThrottle;

use self::files::Files;
pub use self::open_bills::BillGuard;
use self::open_bills::OpenBills;
use self::queue::Queue;
use self::report::{LateCost, Report, report_loss};
use crate::events::{self, log};
use crate::ledger::DecideError;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A healthy ledger takes a report sooner, which spares the disk.
const SAVE_DELAY: Duration = Duration::from_millis(50);

/// An edge that this one has replaced leaves its backlog later.
const TAKE_OVER_INTERVAL: Duration = Duration::from_secs(10);

/// How long a stopping process keeps trying: longer than an election.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// The way to the ledger.
pub trait Sender {
    /// Sends the ends of requests. One without a result has failed.
    fn update_holds(&self, ends: Vec<HoldUpdate>) -> impl Future<Output = Vec<UpdateResult>>;

    /// Sends a receipt, or bills to void.
    fn redeem(&self, request: &RedeemRequest) -> impl Future<Output = RedeemResponse>;

    /// Repeats a late cost.
    fn charge(&self, cost: &DecideRequest) -> impl Future<Output = Result<(), DecideError>>;
}

/// The waiting ends, late costs and refunds of one process.
#[derive(Default)]
pub struct Backlog {
    queue: Mutex<Queue>,
    files: OnceLock<Mutex<Files>>,
    bills: OpenBills,
    wake_sender: Notify,
    wake_saver: Notify,
    losses: LogThrottle,
    failed_refunds: LogThrottle,
    failed_saves: LogThrottle,
}

impl Backlog {
    /// Keeps the backlog under a path that starts with the first of `places`, and takes over those
    /// in all of them. Call it once.
    pub fn save_at(&self, places: Vec<PathBuf>) {
        if let Some(files) = Files::new(places, self.bills.sender) {
            self.files.get_or_init(|| Mutex::new(files));
        }
    }

    /// Adds the end of a request.
    pub(crate) fn push(&self, end: HoldUpdate) {
        self.add(Report::End(end));
    }

    /// Adds the receipt of a request that reached no upstream.
    pub(crate) fn push_refund(&self, receipt: String) {
        self.add(Report::Refund(receipt));
    }

    /// Adds the bill of a request that got no decision.
    pub(crate) fn push_void(&self, id: BillId) {
        self.add(Report::Void(id));
    }

    fn add(&self, report: Report) {
        let mut queue = self.queue.lock();
        if queue.has_room_for(&report) {
            queue.push(report);
            self.wake_sender.notify_one();
            self.wake_saver.notify_one();
            return;
        }
        drop(queue);
        self.close_bill(&report);
        if matches!(report, Report::Refund(_) | Report::Void(_)) {
            self.report_failed_refund();
        } else if let Some(number) = self.losses.count() {
            report_loss(number, &"too many are waiting");
        }
    }

    fn close_bill(&self, report: &Report) {
        if let Some(id) = report.bill() {
            self.bills.close(id);
        }
    }

    /// Sends and saves all that waits, also from earlier processes. Never returns.
    pub async fn run(self: &Arc<Self>, sender: &impl Sender) {
        let send = async {
            loop {
                self.flush(sender).await;
                self.wake_sender.notified().await;
            }
        };
        tokio::join!(send, self.keep_saved(), self.keep_taking_over());
    }

    /// Makes the last attempts, and saves the rest. [`Self::run`] must have been dropped.
    pub async fn stop(self: &Arc<Self>, sender: &impl Sender) {
        self.wake_saver.notify_one();
        tokio::select! {
            _ = timeout(FLUSH_MAX, self.flush(sender)) => {}
            () = self.keep_saved() => {}
        }
        let saved = self.with_files(|backlog, files| {
            files.save(&backlog.queue, u64::MAX)?;
            files.delete_taken_over();
            Ok(files.dir().to_owned())
        });
        let saved = saved.await;
        let queue = self.queue.lock();
        match saved {
            Ok(dir) if queue.len() > 0 => log!(
                events::COSTS_SAVED,
                number = queue.len(),
                file = %dir.display(),
                "cannot report the costs of ended requests now; the next start sends them"
            ),
            Err(error) if queue.unsaved() > 0 => report_loss(queue.unsaved() as u64, &error),
            _ => {}
        }
    }

    /// Saves each change. Never returns.
    async fn keep_saved(self: &Arc<Self>) {
        loop {
            self.wake_saver.notified().await;
            let number = self.queue.lock().next_number();
            sleep(SAVE_DELAY).await;
            let saved = self.with_files(move |backlog, files| files.save(&backlog.queue, number));
            let Err(error) = saved.await else { continue };
            let unsaved = self.queue.lock().unsaved();
            if unsaved > 0 {
                if let Some(number) = self.failed_saves.count() {
                    log!(
                        events::COSTS_NOT_SAVED,
                        number,
                        %error,
                        "cannot save the costs and refunds that wait for the counter store, so a kill would lose them"
                    );
                }
                sleep(RETRY_INTERVAL).await;
                self.wake_saver.notify_one();
            }
        }
    }

    /// Adds the backlogs of the processes that have ended. Never returns.
    async fn keep_taking_over(self: &Arc<Self>) {
        loop {
            let taken = self.with_files(|backlog, files| {
                // No bound applies again, because the files are deleted next.
                for report in files.take_over() {
                    backlog.queue.lock().push(report);
                    backlog.wake_sender.notify_one();
                }
                files.save(&backlog.queue, u64::MAX)?;
                files.delete_taken_over();
                Ok(())
            });
            // After a failure, the other backlogs stay on the disk until the next turn.
            drop(taken.await);
            sleep(TAKE_OVER_INTERVAL).await;
        }
    }

    /// Runs `work` on a thread that may wait for the disk.
    async fn with_files<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &mut Files) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let backlog = Arc::clone(self);
        let run = move || match backlog.files.get() {
            Some(files) => work(&backlog, &mut files.lock()),
            None => Err(io::Error::other(
                "this process has neither a state directory nor a socket file",
            )),
        };
        spawn_blocking(run).await?
    }

    /// Sends until nothing waits. A report stays in the queue until it is taken, so dropping this
    /// future loses none.
    async fn flush(&self, sender: &impl Sender) {
        loop {
            let round = self.queue.lock().next_round();
            if round.is_empty() {
                return;
            }
            let taken = self.send(sender, round).await;
            if taken.is_empty() {
                sleep(RETRY_INTERVAL).await;
                continue;
            }
            for number in taken {
                let report = self.queue.lock().remove(number);
                if let Some(report) = report {
                    self.close_bill(&report);
                }
            }
            self.wake_saver.notify_one();
            // A local ledger answers at once, and other tasks share this thread.
            tokio::task::yield_now().await;
        }
    }

    /// Returns the numbers of the reports that need no further attempt.
    async fn send(&self, sender: &impl Sender, round: Vec<(u64, Report)>) -> Vec<u64> {
        let mut ends = Vec::new();
        let mut voids = Vec::new();
        let mut refunds = Vec::new();
        let mut costs = Vec::new();
        for (number, report) in round {
            match report {
                Report::End(end) => ends.push((number, end)),
                Report::Void(bill) => voids.push((number, bill)),
                Report::Refund(receipt) => refunds.push(self.redeem(sender, number, receipt)),
                Report::Cost(cost) => costs.push(self.charge(sender, number, cost)),
            }
        }
        let (ends, voids, refunds, costs) = tokio::join!(
            join_all(ends.chunks(UPDATES_MAX).map(|batch| send_ends(sender, batch))),
            join_all(voids.chunks(UPDATES_MAX).map(|batch| send_voids(sender, batch))),
            join_all(refunds),
            join_all(costs)
        );
        let mut taken = Vec::new();
        taken.extend(ends.into_iter().chain(voids).flatten());
        taken.extend(refunds.into_iter().chain(costs).flatten());
        taken
    }

    /// Returns `number` if the cost needs no further attempt.
    async fn charge(&self, sender: &impl Sender, number: u64, cost: LateCost) -> Option<u64> {
        let charged = match DecideRequest::decode(cost.message) {
            Ok(call) => sender.charge(&call).await,
            Err(_) => Err(DecideError::Internal),
        };
        let Err(error) = charged else { return Some(number) };
        if error.is_retryable() {
            return None;
        }
        if let Some(losses) = self.losses.count() {
            let reason = error.reason();
            let advice = "repeating it needs feature level 24, so finish the upgrade";
            report_loss(losses, &format_args!("a late cost was refused ({reason}); {advice}"));
        }
        Some(number)
    }

    /// Returns `number` if the receipt needs no further attempt.
    async fn redeem(&self, sender: &impl Sender, number: u64, receipt: String) -> Option<u64> {
        let request = RedeemRequest { receipt, ..RedeemRequest::default() };
        let RedeemResponse { refunded, is_pending } = sender.redeem(&request).await;
        if !refunded {
            if is_pending {
                return None;
            }
            self.report_failed_refund();
        }
        Some(number)
    }

    fn report_failed_refund(&self) {
        if let Some(number) = self.failed_refunds.count() {
            log!(
                events::REFUND_FAILED,
                number,
                "cannot refund a request that reached no upstream; it may stay billed"
            );
        }
    }
}

/// Returns the numbers of the ends that the ledger has taken.
async fn send_ends(sender: &impl Sender, batch: &[(u64, HoldUpdate)]) -> Vec<u64> {
    let results = sender.update_holds(batch.iter().map(|(_, end)| end.clone()).collect()).await;
    let mut taken = Vec::new();
    for ((number, _), result) in batch.iter().zip(results) {
        if result != UpdateResult::Failed {
            taken.push(*number);
        }
    }
    taken
}

/// Returns the numbers of the voids that the ledger has taken.
async fn send_voids(sender: &impl Sender, batch: &[(u64, BillId)]) -> Vec<u64> {
    let bills = batch.iter().map(|(_, bill)| (*bill).into()).collect();
    if sender.redeem(&RedeemRequest { bills, ..RedeemRequest::default() }).await.is_pending {
        return Vec::new();
    }
    batch.iter().map(|(number, _)| *number).collect()
}

#[cfg(test)]
mod tests;
