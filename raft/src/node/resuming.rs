//! How a node goes on as the one that ran in its folder before.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, EntryPayload};
use tollgate_core::time::Now;

use super::Phase;
use super::copying::closed;
use super::files::{Files, Left};
use super::founding::{ASK_PERIOD, tell};
use super::resident::Resident;
use super::running::Running;
use super::settling::{begin_groups, is_gone};
use crate::birth::{self, Answer, Own, passed};
use crate::durable::{Durability, Identity, NotOpened, Opened, Why};
use crate::group::{Group, GroupId};
use crate::meta::{META_GROUP, Spec};
#[cfg(test)]
use crate::sim::planted::{self, Planted};

/// Between two looks at whether every group has a leader.
const LOOK_PERIOD: Duration = Duration::from_millis(20);

/// Looks after which the others are asked whether this node still belongs to them: 2 s.
const ASK_LOOKS: u32 = 100;

/// How often the others are asked again who did not answer, once a majority did: for 1 s.
const ASKED_AGAIN: u32 = 5;

/// A jump of time that is worth a word.
const JUMP_TOLD: Duration = Duration::from_secs(2);

/// A node of an earlier process, whole.
struct Whole {
    identity: Identity,
    spec: Spec,
    opened: Vec<Opened>,
}

impl Resident {
    /// Starts the groups that this node's folder has, under the id that they were written by; nothing if
    /// it has none, or not all that was acknowledged: then the node is a new one.
    ///
    /// # Errors
    ///
    /// If only people can say what is to become of the folder.
    pub(super) async fn resume(&self) -> Result<Option<Arc<Running>>, String> {
        let Some(files) = &self.files else { return Ok(None) };
        let whole = match files.left(&self.options.name)? {
            Left::Nothing(None) => return Ok(None),
            Left::Nothing(Some(why)) => Err(why),
            Left::Node(identity) => {
                let mut opened = Vec::new();
                let spec = self.open_all(files, &identity, &mut opened).await?;
                if spec.is_err() {
                    // What group 0 has is read again, for another founding.
                    for group in opened.drain(..) {
                        closed(group).await?;
                    }
                }
                spec.map(|spec| Whole { identity, spec, opened })
            }
        };
        let Whole { identity, spec, opened } = match whole {
            Ok(whole) => whole,
            Err(why) if files.durability_of(GroupId::MAX) == Durability::Memory => {
                tracing::info!(event = "data_not_resumed", why);
                return Ok(None);
            }
            Err(why) => {
                tracing::warn!(
                    event = "data_not_resumed",
                    why,
                    "this is a new node, which gets its counters from the others"
                );
                return Ok(None);
            }
        };
        let (id, cluster) = (identity.node, identity.cluster);
        let (noting, name) = (Arc::clone(files), identity.name);
        let noted = self.work.run(move || noting.note(cluster, &name, id, false)).await;
        noted.map_err(|error| format!("the data folder cannot be written: {error}"))?;
        // Who leads stamps entries, and what time it is must be found out first.
        let config = Config { enable_elect: false, ..Config::clone(&self.config) };
        let running = Running::start(self, id, spec, None, opened, &Arc::new(config)).await?;
        let mut state = self.state.lock();
        state.id = id;
        state.running = Some(Arc::clone(&running));
        Ok(Some(running))
    }

    /// Opens everything that the node of `identity` had, or says what is missing.
    async fn open_all(
        &self,
        files: &Files,
        identity: &Identity,
        opened: &mut Vec<Opened>,
    ) -> Result<Result<Spec, String>, String> {
        if !files.has_groups(META_GROUP) {
            return Ok(Err("its groups are gone".into()));
        }
        let mut spec: Option<Spec> = None;
        while spec.as_ref().is_none_or(|spec| opened.len() <= spec.groups() as usize) {
            let group = u32::try_from(opened.len()).unwrap_or(u32::MAX);
            let next = match self.open_group(identity.cluster, group).await {
                Ok(next) => next,
                Err(error @ NotOpened { why: Why::Io(_) | Why::InUse, .. }) => {
                    return Err(error.to_string());
                }
                Err(error) => return Ok(Err(error.to_string())),
            };
            if group == META_GROUP {
                let known = founded(&next);
                opened.push(next);
                let known = known.filter(|known| known.member(identity.node).is_some());
                let Some(known) = known else {
                    return Ok(Err("it was not yet a member when it stopped".into()));
                };
                if known.level() > self.options.level() {
                    return Err(format!(
                        "the cluster is at feature level {}, and this node agrees to {}: start a newer \
                         version, or raise cluster.feature_level_max",
                        known.level(),
                        self.options.level()
                    ));
                }
                if !files.has_groups(known.groups()) {
                    return Ok(Err("one of its groups is gone".into()));
                }
                spec = Some(Spec::clone(&known));
            } else {
                opened.push(next);
            }
        }
        Ok(Ok(spec.ok_or("no group 0")?))
    }
}

/// What the cluster is by a group 0 that was read. That its founding is committed may have come to
/// nobody's disk: but there is only one of a cluster, and this node has accepted it.
fn founded(opened: &Opened) -> Option<Arc<Spec>> {
    let mut meta = opened.machine.read(|machine| machine.meta().cloned())?;
    for entry in opened.memory.range(..) {
        if meta.spec().is_some() {
            break;
        }
        if let EntryPayload::Normal(data) = entry.payload {
            meta.apply(&data.0);
        }
    }
    meta.spec().cloned()
}

/// Waits for a majority of the cluster, finds out what time it is, and waits for leaders. False if this
/// node belongs to the cluster no more: another start has its place.
///
/// # Errors
///
/// If only people can say which of two clusters is to live.
pub(super) async fn gone_on(resident: &Arc<Resident>, running: &Running) -> Result<bool, String> {
    let own = resident.own();
    let others = own.peers.keys().filter(|name| **name != own.name).cloned();
    tell(resident, Phase::Resuming { missing: others.collect() });
    let mut asked_again = 0;
    loop {
        let own = resident.own();
        let heard = birth::hello(&resident.peers, &own).await;
        let is_of_it = |answer: &&Answer| answer.cluster == Some(running.cluster);
        let members: Vec<_> = heard.values().filter(is_of_it).collect();
        if is_replaced(running, members.iter().copied())
            || is_old_copy(running, &members)
            || is_stillborn(running, &own, &heard).await
        {
            return Ok(false);
        }
        let other = |answer: &&Answer| answer.cluster.is_some_and(|of| of != running.cluster);
        if let Some(Answer { name, cluster: Some(other), .. }) = heard.values().find(other) {
            return Err(format!(
                "{name} is a member of another cluster, {other}, than this node, {}: remove the data \
                 folder of the one that is to end",
                running.cluster
            ));
        }
        // Whoever is heard a moment later may know that this folder is an old copy.
        let are_all = heard.len() == own.peers.len();
        let is_majority = members.len() > running.roster.spec().members().len() / 2;
        asked_again += u32::from(is_majority);
        if (are_all || asked_again > ASKED_AGAIN) && know_time(running, &members) {
            break;
        }
        let missing = own.peers.into_keys();
        let missing = missing.filter(|name| !members.iter().any(|member| member.name == *name));
        tell(resident, Phase::Resuming { missing: missing.collect() });
        tokio::time::sleep(ASK_PERIOD).await;
    }
    running.open();
    for group in &running.groups {
        group.raft().runtime_config().elect(true);
    }
    let (is_member, ()) = tokio::join!(has_leaders(resident, running), begin_groups(running));
    if is_member {
        if resident.options.peers.len() > 1 {
            tracing::info!(event = "cluster_resumed", cluster = %running.cluster);
        }
        resident.phase.send_replace(Phase::Member);
    }
    Ok(is_member)
}

async fn has_leaders(resident: &Resident, running: &Running) -> bool {
    let mut looks = 0;
    let is_led = |group: &Arc<Group>| group.leader().is_some() && group.is_voter();
    while !running.groups.iter().all(is_led) {
        tokio::time::sleep(LOOK_PERIOD).await;
        looks += 1;
        if looks % ASK_LOOKS == 0 {
            let heard = birth::hello(&resident.peers, &resident.own()).await;
            if is_replaced(running, heard.values()) {
                return false;
            }
        }
    }
    true
}

/// Whether a member that knows more than this node knows it no more.
pub(super) fn is_replaced<'a>(
    running: &Running,
    answers: impl IntoIterator<Item = &'a Answer>,
) -> bool {
    let revision = running.roster.spec().revision();
    answers.into_iter().any(|answer| {
        answer.cluster == Some(running.cluster)
            && answer.revision > revision
            && !answer.members.contains(&running.id)
    })
}

/// Whether a member saw this node have an entry that its log lacks: the folder is an old copy, and a
/// vote by it could elect a leader without what was acknowledged since. Nothing changes the log before
/// peers reach the groups.
fn is_old_copy(running: &Running, members: &[&Answer]) -> bool {
    #[cfg(test)]
    if planted::is(Planted::IgnoredIdentity) {
        return false;
    }
    running.groups.iter().any(|group| {
        let last = group.log().figures().last;
        let seen = members.iter().filter_map(|member| Some((member, *member.seen.get(&group.id())?)));
        let Some((member, seen)) = seen.max_by_key(|(_, seen)| *seen) else { return false };
        let is_old = Some(seen) > last;
        if is_old {
            tracing::error!(
                event = "data_is_an_old_copy",
                group = group.id(),
                last = last.map_or(0, |last| last.index),
                had = seen.index,
                term = last.map_or(0, |last| last.leader_id.term),
                had_term = seen.leader_id.term,
                told_by = member.name,
                "the data folder lacks what this node had: it is a new node, which gets its counters from \
                 the others. Never start a node from a copy of its folder"
            );
        }
        is_old
    })
}

/// Whether the founding of this node's cluster came to nothing: it has no counters yet, everybody
/// answers, and nobody else belongs to it. What group 0 has is another founding's to go on with.
async fn is_stillborn(running: &Running, own: &Own, heard: &BTreeMap<String, Answer>) -> bool {
    for group in running.groups.iter().filter(|group| group.id() != META_GROUP) {
        if !matches!(group.is_initialized().await, Ok(false)) {
            return false;
        }
    }
    is_gone(running, own, heard)
}

/// Tells every group what time it is, by what members told. False if they are no majority.
fn know_time(running: &Running, members: &[&Answer]) -> bool {
    let count = running.roster.spec().members().len();
    let mut jumped = Duration::ZERO;
    for group in running.groups.iter().filter(|group| group.id() != META_GROUP) {
        let told: Vec<_> = members
            .iter()
            .map(|member| (member.wall, member.times.get(&group.id()).copied()))
            .collect();
        let last = group.log().last_stamp().at;
        let Some(passed) = passed(last, &told, count) else { return false };
        // A log without a stamp begins at its first leader's clock.
        if last != Now::default() {
            group.log().find_out(passed.now());
            jumped = jumped.max(passed.jump());
        }
    }
    if jumped >= JUMP_TOLD {
        tracing::warn!(
            event = "time_jumped",
            seconds = jumped.as_secs(),
            "all nodes were down: the wall clocks of a majority tell for how long"
        );
    }
    true
}
