//! Keeps the ends, late costs and refunds of requests that the ledger has not taken yet, until it does.
//!
//! The ledger takes each once, so sending it again is safe. A process that stops during an outage
//! leaves its backlog in a file for the next one.

mod late_costs;
mod open_bills;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tollgate_core::bill::{BillId, BillTag};
use tollgate_core::command::{HoldUpdate, UpdateResult};
use tollgate_proto::agent::DecideRequest;
use tollgate_proto::edge::{HoldUpdates, RedeemRequest, RedeemResponse};
use tollgate_proto::log::UPDATES_MAX;
use tollgate_raft::durable::write_atomic;
use tollgate_runtime::log_throttle::LogThrottle;

pub use self::open_bills::BillGuard;
use self::open_bills::OpenBills;
use crate::events::{self, log};
use crate::ledger::DecideError;

/// Ends that may wait. An outage admits no request, so this is more than can be running.
const ENDS_MAX: usize = 1 << 18;

/// Bytes of the receipts and late costs that may wait: about 50,000 receipts, or 150,000 costs.
const BYTES_MAX: usize = 16 << 20;

/// More than the file of a full backlog.
const FILE_BYTES_MAX: u64 = 512 << 20;

/// Batches in flight.
const BATCHES_MAX: usize = 4;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// An edge that this one has replaced writes its file later.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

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

/// The waiting ends and refunds of one process.
#[derive(Default)]
pub struct Backlog {
    ends: Mutex<VecDeque<HoldUpdate>>,
    refunds: Mutex<VecDeque<String>>,
    costs: Mutex<VecDeque<DecideRequest>>,
    /// Of `refunds` and `costs`.
    bytes: AtomicUsize,
    voids: Mutex<VecDeque<BillId>>,
    bills: OpenBills,
    wake: Notify,
    losses: LogThrottle,
    failed_refunds: LogThrottle,
}

/// The content of the file, before its checksum.
#[derive(prost::Message)]
struct Saved {
    #[prost(message, repeated, tag = "1")]
    ends: Vec<HoldUpdates>,
    #[prost(string, repeated, tag = "2")]
    receipts: Vec<String>,
    #[prost(message, required, tag = "3")]
    voids: RedeemRequest,
    #[prost(message, repeated, tag = "4")]
    costs: Vec<DecideRequest>,
}

impl Backlog {
    /// Adds the end of a request.
    pub(crate) fn push(&self, end: HoldUpdate) {
        let mut ends = self.ends.lock();
        if ends.len() < ENDS_MAX {
            ends.push_back(end);
            self.wake.notify_one();
        } else if let Some(number) = self.losses.count() {
            report_loss(number, &io::Error::other("too many are waiting"));
        }
    }

    /// Adds the receipt of a request that reached no upstream.
    pub(crate) fn push_refund(&self, receipt: String) {
        let mut refunds = self.refunds.lock();
        if refunds.len() >= ENDS_MAX || self.bytes.load(Relaxed) >= BYTES_MAX {
            return self.report_failed_refund();
        }
        self.bytes.fetch_add(receipt.len(), Relaxed);
        refunds.push_back(receipt);
        self.wake.notify_one();
    }

    /// Adds a late cost that got no decision.
    fn push_cost(&self, cost: DecideRequest) {
        if self.bytes.load(Relaxed) >= BYTES_MAX {
            self.close_bill(&cost);
            if let Some(number) = self.losses.count() {
                report_loss(number, &io::Error::other("too many are waiting"));
            }
            return;
        }
        self.bytes.fetch_add(cost.encoded_len(), Relaxed);
        self.costs.lock().push_back(cost);
        self.wake.notify_one();
    }

    fn close_bill(&self, cost: &DecideRequest) {
        if let Some(id) = bill_of(cost) {
            self.bills.close(id);
        }
    }

    /// Adds the bill of a request that got no decision.
    pub(crate) fn push_void(&self, id: BillId) {
        let mut voids = self.voids.lock();
        // The first requests of an outage are those that may have been charged.
        if voids.len() >= ENDS_MAX {
            self.bills.close(id);
            return self.report_failed_refund();
        }
        voids.push_back(id);
        self.wake.notify_one();
    }

    /// Sends all that waits, also in `file`. Never returns.
    pub async fn run(&self, mut file: Option<&Path>, sender: &impl Sender) {
        loop {
            // The file stays until its content is sent, so that a crash meanwhile loses nothing.
            let read = file.filter(|file| self.read_file(file));
            self.flush(sender).await;
            if read.is_some_and(|file| fs::remove_file(file).is_err()) {
                file = None;
            }
            drop(timeout(FILE_CHECK_INTERVAL, self.wake.notified()).await);
        }
    }

    /// Makes the last attempts, and saves the rest. [`Self::run`] must have been dropped.
    pub async fn stop(&self, file: Option<&Path>, sender: &impl Sender) {
        if timeout(FLUSH_MAX, self.flush(sender)).await.is_ok() {
            return;
        }
        if let Some(file) = file {
            self.read_file(file);
        }
        let ends: BTreeMap<_, _> = self.ends.lock().drain(..).map(|end| (end.id, end)).collect();
        let receipts: BTreeSet<_> = self.refunds.lock().drain(..).collect();
        let voids = void_request(&self.voids.lock().drain(..).collect::<BTreeSet<_>>());
        let costs: BTreeMap<_, _> =
            self.costs.lock().drain(..).map(|it| (bill_of(&it), it)).collect();
        let costs = Vec::from_iter(costs.into_values());
        let number = ends.len() + receipts.len() + voids.bills.len() + costs.len();
        let ends = Vec::from_iter(ends.into_values()).chunks(UPDATES_MAX).map(Into::into).collect();
        match save(file, &Saved { ends, receipts: Vec::from_iter(receipts), voids, costs }) {
            Ok(file) => log!(
                events::COSTS_SAVED,
                number,
                file = %file.display(),
                "cannot report the costs of ended requests now; the next start sends them"
            ),
            Err(error) => report_loss(number as u64, &error),
        }
    }

    /// Sends until nothing waits.
    async fn flush(&self, sender: &impl Sender) {
        let end = async |batch: &[HoldUpdate]| {
            sender
                .update_holds(batch.to_vec())
                .await
                .iter()
                .map(|it| *it != UpdateResult::Failed)
                .collect()
        };
        let redeem = async |batch: &[String]| {
            join_all(batch.iter().map(|receipt| self.redeem(sender, receipt))).await
        };
        let void = async |batch: &[BillId]| {
            vec![!sender.redeem(&void_request(batch)).await.is_pending; batch.len()]
        };
        let charge = async |batch: &[DecideRequest]| {
            join_all(batch.iter().map(|cost| self.charge(sender, cost))).await
        };
        while !self.is_empty() {
            let (ends, refunds, voids, costs) = tokio::join!(
                send_first(&self.ends, &end),
                send_first(&self.refunds, &redeem),
                send_first(&self.voids, &void),
                send_first(&self.costs, &charge)
            );
            self.bytes.fetch_sub(refunds.iter().map(String::len).sum(), Relaxed);
            voids.iter().for_each(|id| self.bills.close(*id));
            for cost in &costs {
                self.bytes.fetch_sub(cost.encoded_len(), Relaxed);
                self.close_bill(cost);
            }
            if ends.is_empty() && refunds.is_empty() && voids.is_empty() && costs.is_empty() {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    fn is_empty(&self) -> bool {
        // Each lock is released before the next is taken.
        let mut waiting = self.ends.lock().len();
        waiting += self.refunds.lock().len();
        waiting += self.voids.lock().len();
        waiting += self.costs.lock().len();
        waiting == 0
    }

    /// Returns whether the cost needs no further attempt.
    async fn charge(&self, sender: &impl Sender, cost: &DecideRequest) -> bool {
        let Err(error) = sender.charge(cost).await else { return true };
        if error.may_pass() {
            return false;
        }
        if let Some(number) = self.losses.count() {
            report_loss(number, &io::Error::other(error));
        }
        true
    }

    /// Returns whether the receipt needs no further attempt.
    async fn redeem(&self, sender: &impl Sender, receipt: &str) -> bool {
        let request = RedeemRequest { receipt: receipt.to_owned(), ..RedeemRequest::default() };
        let RedeemResponse { refunded, is_pending } = sender.redeem(&request).await;
        if refunded || is_pending {
            return refunded;
        }
        self.report_failed_refund();
        true
    }

    /// Adds the content of a file, and returns whether there is one.
    fn read_file(&self, path: &Path) -> bool {
        let read = || {
            let mut bytes = Vec::new();
            File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
            let (content, sum) = bytes.split_last_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
            if crc32fast::hash(content).to_le_bytes() != *sum {
                return Err(io::Error::other("the file is damaged"));
            }
            let Saved { ends, receipts, voids, costs } = Saved::decode(content)?;
            for batch in ends {
                Vec::try_from(batch)
                    .map_err(io::Error::other)?
                    .into_iter()
                    .for_each(|it| self.push(it));
            }
            receipts.into_iter().for_each(|receipt| self.push_refund(receipt));
            voids.bills.into_iter().for_each(|id| self.push_void(id.into()));
            costs.into_iter().for_each(|cost| self.push_cost(cost));
            Ok(())
        };
        let exists = path.exists();
        if exists && let Err(error) = read() {
            report_loss(1, &io::Error::other(format!("{}: {error}", path.display())));
        }
        exists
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

/// Sends the first items, moves the failed ones to the back, and returns the others. All stay in the
/// queue meanwhile, so dropping this future loses none.
async fn send_first<T: Clone>(
    queue: &Mutex<VecDeque<T>>,
    send: &impl AsyncFn(&[T]) -> Vec<bool>,
) -> Vec<T> {
    let first: Vec<_> = queue.lock().iter().take(BATCHES_MAX * UPDATES_MAX).cloned().collect();
    let results = join_all(first.chunks(UPDATES_MAX).map(|batch| send(batch))).await;
    let (mut queue, mut done) = (queue.lock(), Vec::new());
    queue.drain(..first.len());
    for (at, item) in first.into_iter().enumerate() {
        match results[at / UPDATES_MAX].get(at % UPDATES_MAX) {
            Some(true) => done.push(item),
            _ => queue.push_back(item),
        }
    }
    done
}

fn bill_of(cost: &DecideRequest) -> Option<BillId> {
    let tag = BillTag::try_from(cost.bill?).ok()?;
    Some(tag.id)
}

fn void_request<'a>(ids: impl IntoIterator<Item = &'a BillId>) -> RedeemRequest {
    let bills = ids.into_iter().map(|id| (*id).into()).collect();
    RedeemRequest { bills, ..RedeemRequest::default() }
}

fn save<'a>(file: Option<&'a Path>, saved: &Saved) -> io::Result<&'a Path> {
    let place = file.and_then(|file| Some((file, file.parent()?, file.file_name()?.to_str()?)));
    let (file, dir, name) = place.ok_or_else(|| {
        io::Error::other("this process has neither a data directory nor a socket file")
    })?;
    let mut bytes = saved.encode_to_vec();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    write_atomic(dir, name, &bytes)?;
    Ok(file)
}

fn report_loss(number: u64, error: &io::Error) {
    log!(
        events::COSTS_LOST,
        number,
        %error,
        "cannot keep the costs of ended requests, so they are charged only their estimates, if they have any"
    );
}

#[cfg(test)]
mod tests;
