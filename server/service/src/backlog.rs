//! Keeps the ends of requests that the ledger has not taken yet, until it does.
//!
//! The ledger takes an end once, so sending it again is safe. A process that stops during an outage
//! leaves its backlog in a file for the next one.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tollgate_core::command::{HoldUpdate, UpdateResult};
use tollgate_proto::edge::HoldUpdates;
use tollgate_proto::log::UPDATES_MAX;
use tollgate_raft::durable::write_atomic;
use tollgate_runtime::log_throttle::LogThrottle;

use crate::events::{self, log};

/// Ends that may wait. An outage admits no request, so this is more than can be running.
const WAITING_MAX: usize = 1 << 18;

/// More than the file of a full backlog.
const FILE_BYTES_MAX: u64 = 512 << 20;

/// Batches in flight.
const BATCHES_MAX: usize = 16;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// An edge that this one has replaced writes its file later.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// How long a stopping process keeps trying: longer than an election.
const FLUSH_MAX: Duration = Duration::from_secs(3);

/// The waiting ends of one process.
#[derive(Default)]
pub struct Backlog {
    waiting: Mutex<VecDeque<HoldUpdate>>,
    wake: Notify,
    losses: LogThrottle,
}

impl Backlog {
    /// Adds the end of a request.
    pub(crate) fn push(&self, end: HoldUpdate) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < WAITING_MAX {
            waiting.push_back(end);
            self.wake.notify_one();
        } else if let Some(number) = self.losses.count() {
            report_loss(number, &io::Error::other("too many are waiting"));
        }
    }

    /// Sends the ends, and those in `file`. Never returns. An end without a result has failed.
    pub async fn run(
        &self,
        mut file: Option<&Path>,
        send: &impl AsyncFn(Vec<HoldUpdate>) -> Vec<UpdateResult>,
    ) {
        loop {
            // The file stays until its ends are sent, so that a crash meanwhile loses none.
            let read = file.filter(|file| self.read_file(file));
            self.flush(send).await;
            if read.is_some_and(|file| fs::remove_file(file).is_err()) {
                file = None;
            }
            drop(timeout(FILE_CHECK_INTERVAL, self.wake.notified()).await);
        }
    }

    /// Makes the last attempts, and saves the rest. [`Self::run`] must have been dropped.
    pub async fn stop(
        &self,
        file: Option<&Path>,
        send: &impl AsyncFn(Vec<HoldUpdate>) -> Vec<UpdateResult>,
    ) {
        if timeout(FLUSH_MAX, self.flush(send)).await.is_ok() {
            return;
        }
        if let Some(file) = file {
            self.read_file(file);
        }
        let mut ends = Vec::from(std::mem::take(&mut *self.waiting.lock()));
        ends.sort_by_key(|end| end.id);
        ends.dedup();
        match save(file, &ends) {
            Ok(file) => log!(
                events::COSTS_SAVED,
                number = ends.len(),
                file = %file.display(),
                "cannot report the costs of ended requests now; the next start sends them"
            ),
            Err(error) => report_loss(ends.len() as u64, &error),
        }
    }

    /// Sends until nothing waits. Ends stay in the queue meanwhile, so dropping this loses none.
    async fn flush(&self, send: &impl AsyncFn(Vec<HoldUpdate>) -> Vec<UpdateResult>) {
        loop {
            let first: Vec<_> =
                self.waiting.lock().iter().take(BATCHES_MAX * UPDATES_MAX).cloned().collect();
            if first.is_empty() {
                return self.waiting.lock().shrink_to_fit();
            }
            let batches = first.chunks(UPDATES_MAX);
            let results = join_all(batches.clone().map(|batch| send(batch.to_vec()))).await;
            let mut failed = Vec::new();
            for (batch, results) in batches.zip(results) {
                let mut results = results.into_iter();
                let has_failed =
                    |_: &&HoldUpdate| results.next().is_none_or(|it| it == UpdateResult::Failed);
                failed.extend(batch.iter().filter(has_failed).cloned());
            }
            let is_stuck = failed.len() == first.len();
            self.waiting.lock().drain(..first.len());
            self.waiting.lock().extend(failed);
            if is_stuck {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Adds the ends of a file, and returns whether there is one.
    fn read_file(&self, path: &Path) -> bool {
        let read = || {
            let mut bytes = Vec::new();
            File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
            let (mut rest, sum) = bytes.split_last_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
            if crc32fast::hash(rest).to_le_bytes() != *sum {
                return Err(io::Error::other("the file is damaged"));
            }
            while !rest.is_empty() {
                let ends = Vec::try_from(HoldUpdates::decode_length_delimited(&mut rest)?);
                ends.map_err(io::Error::other)?.into_iter().for_each(|end| self.push(end));
            }
            Ok(())
        };
        let exists = path.exists();
        if exists && let Err(error) = read() {
            report_loss(1, &io::Error::other(format!("{}: {error}", path.display())));
        }
        exists
    }
}

/// Writes the batches, each with its length, and then their checksum.
fn save<'a>(file: Option<&'a Path>, ends: &[HoldUpdate]) -> io::Result<&'a Path> {
    let place = file.and_then(|file| Some((file, file.parent()?, file.file_name()?.to_str()?)));
    let (file, dir, name) = place.ok_or_else(|| {
        io::Error::other("this process has neither a data directory nor a socket file")
    })?;
    let batches = ends.chunks(UPDATES_MAX).map(HoldUpdates::from);
    let mut bytes: Vec<_> = batches.flat_map(|it| it.encode_length_delimited_to_vec()).collect();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    write_atomic(dir, name, &bytes)?;
    Ok(file)
}

fn report_loss(number: u64, error: &io::Error) {
    log!(
        events::COSTS_LOST,
        number,
        %error,
        "cannot keep the costs of ended requests, so they are charged their estimates"
    );
}

#[cfg(test)]
mod tests {
    use tollgate_core::command::{FinalCost, HoldAction};
    use tollgate_core::key::ReservationId;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ends_outlast_an_outage_and_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("costs");
        let end = |number| HoldUpdate {
            id: ReservationId::from_halves(number, 0),
            action: HoldAction::Settle(vec![FinalCost::measured("tokens", number)]),
        };
        let (first, outage) = (Backlog::default(), async |_| Vec::new());
        (0..2_000).for_each(|number| first.push(end(number)));
        timeout(Duration::from_secs(60), first.run(Some(&file), &outage)).await.unwrap_err();
        first.stop(Some(&file), &outage).await;

        let taken = Mutex::new(Vec::new());
        let ledger = async |ends: Vec<HoldUpdate>| {
            taken.lock().extend_from_slice(&ends);
            vec![UpdateResult::Applied(Vec::new()); ends.len()]
        };
        timeout(Duration::from_secs(60), Backlog::default().run(Some(&file), &ledger))
            .await
            .unwrap_err();
        taken.lock().sort_by_key(|end| end.id);
        assert_eq!(*taken.lock(), Vec::from_iter((0..2_000).map(end)));
        assert!(!file.exists());
    }
}
