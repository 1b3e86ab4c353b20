//! What operators do to a rollout.

use std::sync::Arc;

use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_core::traffic::{Change, NotNow, Phase, Rollout};
use tollgate_raft::node::NotWritten;
use tollgate_registry::{Recorded, Registry};

/// How often a change is tried again that somebody else came before.
const TRIES: usize = 5;

/// Rollouts that are kept: twice as many as a configuration may have.
const KEPT_MAX: usize = 200;

/// Those that are over and in no configuration are forgotten beyond this number, the oldest first. Another node's file
/// may still have one, and its edges go by the record.
const REMEMBERED: usize = 100;

/// What is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// That it begins.
    Start,
    /// Something of one that has begun.
    Change(Change),
}

/// Why it is not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// No configuration has it.
    #[error("there is no rollout `{0}` in the configuration")]
    Unknown(String),
    /// None has any more what was started.
    #[error(
        "the configuration has no rollout `{name}` from `{from}` to `{to}` any more: all that can be done with it is \
         `tollgate canary abort {name}`"
    )]
    Gone {
        /// The rollout.
        name: String,
        /// The stable service.
        from: String,
        /// The canary service.
        to: String,
    },
    /// There is one, and nobody has started it.
    #[error("the rollout `{0}` has not begun: `tollgate canary start {0}`")]
    NotStarted(String),
    /// The same to whoever wants its end.
    #[error("the rollout `{0}` has not begun: the old version has all requests")]
    NothingToAbort(String),
    /// Edges would have to take in more of them than a message may have.
    #[error("there are {KEPT_MAX} rollouts, and all are under way or configured")]
    TooMany,
    /// It has begun, and goes on.
    #[error("the rollout `{0}` is under way: abort it first to begin anew")]
    UnderWay(String),
    /// It has ended well.
    #[error(
        "`{to}` has all requests already: make it the `service` of the routes, and take the rollout `{name}` out \
         of the configuration"
    )]
    Promoted {
        /// The rollout.
        name: String,
        /// The canary service.
        to: String,
    },
    /// Not as it stands.
    #[error(transparent)]
    NotNow(#[from] NotNow),
    /// Others change it at the same time, again and again.
    #[error("it was changed concurrently")]
    Busy,
    /// It could not be written.
    #[error(transparent)]
    NotWritten(#[from] NotWritten),
}

impl ChangeError {
    /// Whether what was to be written may be written all the same.
    pub const fn is_open(&self) -> bool {
        matches!(self, Self::NotWritten(NotWritten::Unheard))
    }
}

/// A rollout before a change, if it was there, and after it.
pub(crate) type Changed = (Option<Recorded>, Recorded);

impl Wanted {
    /// What would come of it now.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn preview(
        self,
        registry: &Registry,
        configured: &[tollgate_config::Rollout],
        name: &str,
        reason: &str,
        now: Wall,
    ) -> Result<Changed, ChangeError> {
        let of_file = configured.iter().find(|rollout| *rollout.name == *name);
        let known = registry.rollout(name);
        let Self::Change(change) = self else {
            let of_file = of_file.ok_or_else(|| ChangeError::Unknown(name.to_owned()))?;
            return start(known, registry.rollouts_count(), of_file, reason, now);
        };
        let known = known.ok_or_else(|| match of_file {
            Some(_) if change == Change::Abort => ChangeError::NothingToAbort(name.to_owned()),
            Some(_) => ChangeError::NotStarted(name.to_owned()),
            None => ChangeError::Unknown(name.to_owned()),
        })?;
        if !known.is_in(configured) && change != Change::Abort {
            let (from, to) = (known.from.to_string(), known.to.to_string());
            return Err(ChangeError::Gone { name: name.to_owned(), from, to });
        }
        if (known.state.phase, change) == (Phase::RolledBack, Change::Abort) {
            // Nodes may have been faster.
            return Ok((Some(known.clone()), known));
        }
        let next = known.with(known.state.change(&known.plan, change)?, reason.to_owned(), now);
        Ok((Some(known), next))
    }

    /// Does it.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn make(
        self,
        registry: &Registry,
        configured: &[tollgate_config::Rollout],
        name: &str,
        reason: &str,
        now: Wall,
    ) -> Result<Changed, ChangeError> {
        for _ in 0..TRIES {
            let changed = self.preview(registry, configured, name, reason, now)?;
            let is_done = changed.0.as_ref() == Some(&changed.1);
            if is_done || registry.write_rollout(&changed.1).await? {
                if self == Self::Start {
                    forget(registry, configured).await;
                }
                return Ok(changed);
            }
        }
        Err(ChangeError::Busy)
    }
}

/// Forgets rollouts of earlier configurations, or edges would have to take in more of them each year.
async fn forget(registry: &Registry, configured: &[tollgate_config::Rollout]) {
    let is_gone = |one: &Recorded| {
        one.is_over() && !configured.iter().any(|rollout| rollout.name == one.name)
    };
    let all = registry.rollouts();
    let beyond = all.len().saturating_sub(REMEMBERED);
    let mut gone: Vec<_> = all.into_iter().filter(is_gone).collect();
    gone.sort_by_key(|rollout| rollout.changed);
    let gone: Vec<_> = gone.into_iter().take(beyond).map(|rollout| rollout.name).collect();
    if !gone.is_empty()
        && let Err(error) = registry.forget_rollouts(&gone).await
    {
        tracing::debug!(event = "rollouts_not_forgotten", %error);
    }
}

fn start(
    known: Option<Recorded>,
    count: usize,
    of_file: &tollgate_config::Rollout,
    reason: &str,
    now: Wall,
) -> Result<Changed, ChangeError> {
    if known.is_none() && count >= KEPT_MAX {
        return Err(ChangeError::TooMany);
    }
    let tollgate_config::Rollout { name, plan, from, to } = of_file;
    let is_same = |known: &&Recorded| known.is_in(std::slice::from_ref(of_file));
    if let Some(known) = known.as_ref().filter(is_same) {
        let (name, to) = (name.to_string(), to.to_string());
        match known.state.phase {
            Phase::Progressing | Phase::Paused => return Err(ChangeError::UnderWay(name)),
            Phase::Promoted => return Err(ChangeError::Promoted { name, to }),
            Phase::RolledBack => {}
        }
    }
    // Edges that were away take only newer epochs, also from a cluster that has lost its records: so the clock says
    // where they begin.
    let clock = now.as_nanos() / (NANOS_PER_SECOND / 1_000);
    let epoch = known.as_ref().map_or(0, |known| known.state.epoch.saturating_add(1)).max(clock);
    let state = Rollout::started(plan, epoch);
    let next = match &known {
        // In the place of the record that is there.
        Some(known) => Recorded {
            plan: plan.clone(),
            from: Arc::clone(from),
            to: Arc::clone(to),
            started: now,
            ..known.with(state, reason.to_owned(), now)
        },
        None => Recorded {
            reason: reason.to_owned(),
            ..Recorded::new(
                Arc::clone(name),
                state,
                plan.clone(),
                Arc::clone(from),
                Arc::clone(to),
                now,
            )
        },
    };
    Ok((known, next))
}

/// Where it stands: `25%, progressing`.
pub(crate) fn in_words(state: &Rollout) -> String {
    format!("{}, {}", state.weight, phase(state.phase))
}

/// The word of a phase, in the API and the log.
pub const fn phase(phase: Phase) -> &'static str {
    match phase {
        Phase::Progressing => "progressing",
        Phase::Paused => "paused",
        Phase::Promoted => "promoted",
        Phase::RolledBack => "rolled_back",
    }
}
