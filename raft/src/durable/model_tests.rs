//! Model-based test of a group across restarts, kills and power losses at any moment.

use bytes::Bytes;
use futures_util::stream;
use openraft::EntryPayload;
use openraft::storage::{
    RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _, RaftStateMachine as _,
};
use proptest::prelude::*;

use super::fixture::FaultyDir;
use super::{Durability, GroupStorage};
use crate::machine::GroupState;
use crate::meta::MetaState;
use crate::snapshot::SnapshotData;
use crate::types::{Data, Entry, LogId, Membership, RaftVote, SnapshotMeta, log_id};

/// An operation of openraft on a group's storage.
#[derive(Clone, Debug)]
enum Step {
    /// Another term, in which this node votes.
    Vote,
    /// Appends this many entries of this many bytes.
    Append(u64, usize),
    /// Keeps only this many uncommitted entries.
    Truncate(u64),
    /// Commits and applies this many more entries.
    Commit(u64),
    /// Purges applied entries, keeping this many.
    Purge(u64),
    /// Writes a snapshot.
    Snapshot,
    /// A leader sends its state, which is so many entries ahead of what is committed here.
    Install(u64),
}

/// The lifetime of one process.
#[derive(Clone, Debug)]
struct Run {
    steps: Vec<Step>,
    end: Termination,
}

#[derive(Clone, Debug)]
enum Termination {
    Stop,
    /// Killed after this many file operations.
    Kill(u64),
    /// Like `Kill`, with a seed that decides which unsynced data survives.
    PowerLoss(u64, u64),
}

fn runs() -> impl Strategy<Value = Vec<Run>> {
    let step = prop_oneof![
        1 => Just(Step::Vote),
        6 => (1..5_u64, 0..700_usize).prop_map(|(entries, bytes)| Step::Append(entries, bytes)),
        1 => (0..4_u64).prop_map(Step::Truncate),
        4 => (1..8_u64).prop_map(Step::Commit),
        1 => (1..8_u64).prop_map(Step::Purge),
        1 => Just(Step::Snapshot),
        1 => (1..8_u64).prop_map(Step::Install),
    ];
    let end = prop_oneof![
        1 => Just(Termination::Stop),
        2 => (0..60_u64).prop_map(Termination::Kill),
        4 => (0..60_u64, any::<u64>()).prop_map(|(calls, seed)| Termination::PowerLoss(calls, seed)),
    ];
    let steps = proptest::collection::vec(step, 0..20);
    let run = (steps, end).prop_map(|(steps, end)| Run { steps, end });
    proptest::collection::vec(run, 1..8)
}

/// The expected state of a group.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    term: u64,
    vote: Option<RaftVote>,
    /// All entries ever appended; `None` where an installed snapshot replaced them.
    log: Vec<Option<Entry>>,
    last: Option<LogId>,
    /// The last entry covered by an installed snapshot.
    covered: Option<LogId>,
    /// The number of committed entries.
    committed: u64,
}

impl Model {
    fn len(&self) -> u64 {
        self.log.len() as u64
    }

    fn truncate(&mut self, len: u64) {
        self.log.truncate(usize::try_from(len).expect("few"));
        self.last = self.id(len);
    }

    /// The entry before the one at `index`.
    fn id(&self, index: u64) -> Option<LogId> {
        let position = usize::try_from(index.checked_sub(1)?).expect("few");
        match self.log.get(position)? {
            Some(entry) => Some(entry.log_id),
            None => self.covered.filter(|last| last.index + 1 == index),
        }
    }

    fn verify(&self, storage: &GroupStorage, vote: Option<RaftVote>) -> Result<(), String> {
        let applied = storage.machine.applied().map_or(0, |applied| applied.index + 1);
        let counted = storage.machine.read(|machine| machine.meta().map(MetaState::applied));
        let stats = storage.memory.stats();
        let entries = storage.memory.range(..);
        let first = stats.purged.map_or(0, |purged| purged.index + 1);
        if vote != self.vote || stats.last != self.last || counted != Some(applied) {
            return Err(format!("{vote:?}, {stats:?}, {counted:?} of {applied} applied"));
        }
        if applied > self.committed || first > applied || first + entries.len() as u64 != self.len()
        {
            return Err(format!("{applied} applied, {} from {first} on", entries.len()));
        }
        for (entry, index) in entries.iter().zip(first..) {
            if self.log[usize::try_from(index).expect("few")].as_ref() != Some(entry) {
                return Err(format!("another entry at {index}"));
            }
        }
        Ok(())
    }
}

struct Harness {
    storage: GroupStorage,
    /// The possible states; only the last, if no step is in progress.
    candidates: Vec<Model>,
}

impl Harness {
    fn push_candidate(&mut self, change: impl FnOnce(&mut Model)) -> &Model {
        let mut next = self.candidates.last().expect("never empty").clone();
        change(&mut next);
        self.candidates.push(next);
        self.candidates.last().expect("it was pushed")
    }

    async fn step(&mut self, step: &Step) -> Result<(), String> {
        let model = self.candidates.last().expect("never empty").clone();
        let done = self.execute(step, &model).await;
        if done.is_ok() {
            self.candidates.drain(..self.candidates.len() - 1);
        }
        done
    }

    async fn execute(&mut self, step: &Step, model: &Model) -> Result<(), String> {
        let Model { term, committed, .. } = *model;
        match *step {
            Step::Vote => {
                let vote = RaftVote::new(term + 1, 5);
                self.push_candidate(|model| (model.term, model.vote) = (term + 1, Some(vote)));
                self.storage.log.save_vote(&vote).await.map_err(text)
            }
            Step::Append(count, bytes) => {
                let entries: Vec<_> = (model.len()..model.len() + count)
                    .map(|index| entry(term, index, bytes))
                    .collect();
                self.push_candidate(|model| {
                    model.log.extend(entries.iter().cloned().map(Some));
                    model.last = entries.last().map(|entry| entry.log_id);
                });
                self.storage.log.blocking_append(entries).await.map_err(text)
            }
            Step::Truncate(more) => {
                let len = model.len().min(committed + more);
                let last = self.push_candidate(|model| model.truncate(len)).last;
                self.storage.log.truncate_after(last).await.map_err(text)
            }
            Step::Commit(more) => self.commit(model, model.len().min(committed + more)).await,
            Step::Purge(back) => match model.id(committed.saturating_sub(back)) {
                Some(upto) => self.storage.log.purge(upto).await.map_err(text),
                None => Ok(()),
            },
            Step::Snapshot if committed == 0 => Ok(()),
            Step::Snapshot => self.storage.maintenance.write_snapshot().await.map_err(text),
            Step::Install(more) => self.install(model, committed + more).await,
        }
    }

    async fn commit(&mut self, model: &Model, upto: u64) -> Result<(), String> {
        let committed = usize::try_from(model.committed).expect("few");
        let entries = &model.log[committed..usize::try_from(upto).expect("few")];
        self.push_candidate(|model| model.committed = upto);
        self.storage.log.save_committed(model.id(upto)).await.map_err(text)?;
        let entries: Vec<_> =
            entries.iter().map(|entry| Ok((entry.clone().expect("not covered"), None))).collect();
        self.storage.store.apply(stream::iter(entries)).await.map_err(text)
    }

    /// In openraft's order: truncate conflicting entries first, purge covered ones last.
    async fn install(&mut self, model: &Model, len: u64) -> Result<(), String> {
        let committed = model.committed;
        if model.len() >= len {
            let last = self.push_candidate(|model| model.truncate(committed)).last;
            self.storage.log.truncate_after(last).await.map_err(text)?;
        }
        let last = log_id(model.term + 1, len - 1);
        self.push_candidate(|model| {
            model.log.clear();
            model.log.resize(usize::try_from(len).expect("few"), None);
            (model.term, model.committed) = (last.leader_id.term, len);
            (model.last, model.covered) = (Some(last), Some(last));
        });
        let mut state = MetaState::new();
        (0..len).for_each(|_| drop(state.apply(b"\xff")));
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership: Membership::default() };
        let data = SnapshotData::new(GroupState::Meta(state).view());
        self.storage.store.install_snapshot(&meta, data).await.map_err(text)?;
        self.storage.log.purge(last).await.map_err(text)
    }
}

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    let data = (0..bytes).map(|at| (at as u64 * (index + 1)) as u8).collect::<Vec<_>>();
    Entry { log_id: log_id(term, index), payload: EntryPayload::Normal(Data(Bytes::from(data))) }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Executes all runs and reports any mismatch after a restart.
async fn check_runs(durability: Durability, runs: &[Run]) -> Result<(), String> {
    let dir = FaultyDir::default();
    let mut candidates = vec![Model::default()];
    for (number, run) in runs.iter().enumerate() {
        if let Termination::Kill(calls) | Termination::PowerLoss(calls, _) = run.end {
            dir.fail_after(calls);
        }
        match dir.open(durability) {
            Ok(storage) => {
                let result = check_run(storage, &candidates, run).await;
                candidates = result.map_err(|error| format!("life {number}: {error}"))?;
            }
            Err(_) if dir.is_dead() => {}
            Err(error) => return Err(format!("life {number}: {error}")),
        }
        match run.end {
            Termination::PowerLoss(_, seed) if durability == Durability::Disk => {
                dir.lose_power(seed);
            }
            Termination::Stop | Termination::Kill(_) | Termination::PowerLoss(..) => dir.recover(),
        }
    }
    Ok(())
}

/// Returns the possible states after this run, given those before it.
async fn check_run(
    storage: GroupStorage,
    candidates: &[Model],
    run: &Run,
) -> Result<Vec<Model>, String> {
    let vote = storage.memory.clone().read_vote().await.map_err(text)?;
    let results: Vec<_> = candidates.iter().map(|model| model.verify(&storage, vote)).collect();
    let Some(position) = results.iter().position(Result::is_ok) else {
        return Err(format!("{results:?}, not {candidates:?}"));
    };
    let mut model = candidates[position].clone();
    // What was not known to be committed when the last change was written is not in the state yet.
    model.committed = storage.machine.applied().map_or(0, |applied| applied.index + 1);
    model.term = model.term.max(model.last.map_or(0, |last| last.leader_id.term));
    let mut harness = Harness { storage, candidates: vec![model] };
    for step in &run.steps {
        if let Err(error) = harness.step(step).await {
            match run.end {
                Termination::Stop => return Err(format!("{step:?}: {error}")),
                Termination::Kill(_) | Termination::PowerLoss(..) => break,
            }
        }
    }
    let Harness { storage, candidates } = harness;
    drop(storage.log);
    let closed = storage.maintenance.closed().await;
    match run.end {
        Termination::Stop => closed.map_err(text)?,
        // It may have been closed before the last call.
        Termination::Kill(_) | Termination::PowerLoss(..) => {}
    }
    Ok(candidates)
}

proptest! {
    #[test]
    fn acknowledged_data_survives_any_termination(runs in runs()) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        for durability in [Durability::Os, Durability::Disk] {
            let result = runtime.block_on(check_runs(durability, &runs));
            prop_assert_eq!(result, Ok(()), "{:?}", durability);
        }
    }
}
