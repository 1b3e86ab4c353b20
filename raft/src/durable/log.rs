//! A group's openraft log storage: read from memory, persisted to disk.

use std::io;

use openraft::storage::{IOFlushed, LogState, RaftLogStorage};

use super::record::LogRecord;
use super::write_queue::{Completion, WriteQueue};
use crate::log::MemoryLog;
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};
use crate::types::{Entry, LogId, RaftVote, TypeConfig};

/// A group's log. Its [`MemoryLog`] serves reads; if the log is durable, changes are queued for the
/// disk in order.
pub struct DurableLog {
    memory: MemoryLog,
    disk: Option<WriteQueue>,
}

impl DurableLog {
    pub(super) fn new(memory: MemoryLog, disk: WriteQueue) -> Self {
        Self { memory, disk: Some(disk) }
    }

    pub(crate) fn without_disk(memory: MemoryLog) -> Self {
        Self { memory, disk: None }
    }
}

impl RaftLogStorage<TypeConfig> for DurableLog {
    type LogReader = MemoryLog;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.memory.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> MemoryLog {
        self.memory.clone()
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        #[cfg(test)]
        if bugs::is_active(InjectedBug::ForgottenVotes) {
            return self.memory.save_vote(vote).await;
        }
        if let Some(disk) = &self.disk {
            disk.send_and_wait(LogRecord::Vote(*vote)).await?;
        }
        self.memory.save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let (Some(disk), Some(committed)) = (&self.disk, committed) {
            disk.commit(committed);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.disk.as_ref().and_then(|disk| disk.committed()))
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let Some(disk) = &self.disk else { return self.memory.append(entries, flushed).await };
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.memory.push(entries.iter().cloned()).map_err(io::Error::other)?;
        disk.send(LogRecord::Append(entries), Completion::openraft(flushed)).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.memory.truncate_after(last).await?;
        match &self.disk {
            // No need to wait: if the entries reappear after a crash, the leader truncates them
            // again.
            Some(disk) => {
                disk.send(LogRecord::Truncate(self.memory.stats().last), Completion::default())
                    .await
            }
            None => Ok(()),
        }
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let last = self.memory.stats().last;
        self.memory.purge(upto).await?;
        match &self.disk {
            // A leader's snapshot was installed and the log continues after it. Otherwise entries
            // stay on disk until a local snapshot covers them.
            Some(disk) if last.is_none_or(|last| last.index < upto.index) => {
                disk.send(LogRecord::Skip(upto), Completion::default()).await
            }
            _ => Ok(()),
        }
    }
}
