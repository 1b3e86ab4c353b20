//! The ordered queue of log writes, with completion notifications.
//!
//! A dedicated thread writes, because a disk may block for longer than a leader may be silent.
//! Records that queue up meanwhile are written and synced together (group commit).

use std::io;
use std::sync::Arc;
use std::thread;

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use super::record::LogRecord;
use super::writer::SegmentWriter;
use crate::disk_health::RETRY_INTERVAL;
use crate::snapshot::BlockingExecutor;
use crate::types::{LogId, TypeConfig};

/// Maximum queued records; beyond it openraft blocks.
const QUEUE_MAX: usize = 256;

/// Maximum records per write: a few milliseconds of disk time.
const BATCH_MAX: usize = 64;

/// The result of closing the log; `None` while it is open.
pub(super) type CloseReceiver = watch::Receiver<Option<Result<(), String>>>;

/// A queued record.
pub(super) struct WriteJob {
    pub(super) record: LogRecord,
    /// The commit position when the record was queued.
    pub(super) committed: Option<LogId>,
    pub(super) completion: Completion,
}

/// Notifies the waiter that a record is durable or has failed. Reports an error if dropped.
#[derive(Default)]
pub(super) struct Completion(Option<Recipient>);

enum Recipient {
    Openraft(IOFlushed<TypeConfig>),
    Channel(oneshot::Sender<io::Result<()>>),
}

impl Completion {
    pub(super) fn openraft(flushed: IOFlushed<TypeConfig>) -> Self {
        Self(Some(Recipient::Openraft(flushed)))
    }

    pub(super) fn channel() -> (Self, oneshot::Receiver<io::Result<()>>) {
        let (sender, receiver) = oneshot::channel();
        (Self(Some(Recipient::Channel(sender))), receiver)
    }

    fn complete(&mut self, result: io::Result<()>) {
        match self.0.take() {
            None => {}
            Some(Recipient::Openraft(flushed)) => flushed.io_completed(result),
            Some(Recipient::Channel(sender)) => {
                let _ = sender.send(result);
            }
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        self.complete(Err(closed_error()));
    }
}

/// The queue in front of the writer.
pub(super) struct WriteQueue {
    mode: WriteMode,
    /// The last entry that is known to be committed; written with whatever is written next.
    committed: Arc<Mutex<Option<LogId>>>,
}

enum WriteMode {
    Thread(mpsc::Sender<WriteJob>),
    /// The writer is `None` once the queue is closed.
    Inline(Box<Mutex<Option<SegmentWriter>>>, watch::Sender<Option<Result<(), String>>>),
}

impl WriteQueue {
    /// Begins to write.
    pub(super) fn start(
        writer: SegmentWriter,
        committed: Option<LogId>,
        executor: BlockingExecutor,
    ) -> io::Result<(Self, CloseReceiver)> {
        let committed = Arc::new(Mutex::new(committed));
        let (close_tx, close_rx) = watch::channel(None);
        let mode = match executor {
            BlockingExecutor::Inline => {
                WriteMode::Inline(Box::new(Mutex::new(Some(writer))), close_tx)
            }
            BlockingExecutor::ThreadPool => {
                let (jobs, queue) = mpsc::channel(QUEUE_MAX);
                let committed = Arc::clone(&committed);
                let write = move || {
                    let closed = write_all(writer, queue, &committed);
                    close_tx.send_replace(Some(closed.map_err(|error| error.to_string())));
                };
                thread::Builder::new().name("tollgate-log".into()).spawn(write)?;
                WriteMode::Thread(jobs)
            }
        };
        Ok((Self { mode, committed }, close_rx))
    }

    /// Returns a function that makes an idle writer leave a failed segment. It does not keep the
    /// log open.
    pub(super) fn waker(&self) -> impl Fn() + Send + Sync + use<> {
        let jobs = match &self.mode {
            WriteMode::Thread(jobs) => Some(jobs.downgrade()),
            WriteMode::Inline(..) => None,
        };
        move || {
            let Some(jobs) = jobs.as_ref().and_then(mpsc::WeakSender::upgrade) else { return };
            let completion = Completion::default();
            // A full queue has the same effect.
            drop(jobs.try_send(WriteJob {
                record: LogRecord::Commit,
                committed: None,
                completion,
            }));
        }
    }

    pub(super) fn commit(&self, committed: LogId) {
        *self.committed.lock() = Some(committed);
    }

    pub(super) fn committed(&self) -> Option<LogId> {
        *self.committed.lock()
    }

    /// Queues a change behind all others; waits only while the disk is far behind.
    pub(super) async fn send(&self, record: LogRecord, completion: Completion) -> io::Result<()> {
        let job = WriteJob { record, committed: self.committed(), completion };
        match &self.mode {
            WriteMode::Thread(jobs) => jobs.send(job).await.map_err(|_| closed_error()),
            WriteMode::Inline(writer, _) => {
                let mut batch = [job];
                loop {
                    let result =
                        write(writer.lock().as_mut().ok_or_else(closed_error)?, &mut batch);
                    match result {
                        Some(result) => return result,
                        None => tokio::time::sleep(RETRY_INTERVAL).await,
                    }
                }
            }
        }
    }

    /// Queues a record and waits until it is durable.
    pub(super) async fn send_and_wait(&self, record: LogRecord) -> io::Result<()> {
        let (completion, receiver) = Completion::channel();
        self.send(record, completion).await?;
        receiver.await.map_err(|_| closed_error())?
    }
}

impl Drop for WriteQueue {
    fn drop(&mut self) {
        #[cfg(test)]
        if super::kill::is_killed() {
            return;
        }
        if let WriteMode::Inline(writer, close_tx) = &self.mode
            && let Some(writer) = writer.lock().take()
        {
            let closed = writer.close(self.committed()).map_err(|error| error.to_string());
            close_tx.send_replace(Some(closed));
        }
    }
}

fn write_all(
    mut writer: SegmentWriter,
    mut jobs: mpsc::Receiver<WriteJob>,
    committed: &Mutex<Option<LogId>>,
) -> io::Result<()> {
    while let Some(first) = jobs.blocking_recv() {
        let mut batch = vec![first];
        while batch.len() < BATCH_MAX
            && let Ok(next) = jobs.try_recv()
        {
            batch.push(next);
        }
        while write(&mut writer, &mut batch).is_none() {
            thread::sleep(RETRY_INTERVAL);
        }
    }
    writer.close(*committed.lock())
}

/// Writes a batch and notifies its waiters; `None` if the write is to be repeated.
fn write(writer: &mut SegmentWriter, batch: &mut [WriteJob]) -> Option<io::Result<()>> {
    let records = batch.iter().map(|job| (&job.record, job.committed));
    let result = writer.write(records);
    if result.is_err() && writer.is_retrying() {
        return None;
    }
    for job in batch {
        job.completion.complete(result.as_ref().copied().map_err(clone_error));
    }
    Some(result)
}

fn clone_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

fn closed_error() -> io::Error {
    io::Error::other("the Raft log is closed")
}
