//! Sends the heartbeats of all groups: one message to each member, whatever their number.
//!
//! The message also acknowledges the recipient's last one, names the sender's groups to members
//! without a replica, and proves that a follower's records are fresh. A group falls back on
//! openraft's heartbeats while any follower does not acknowledge the shared ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft_rt::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tollgate_core::time::{Clock, Monotonic, saturating_nanos};
use tollgate_proto::peer::{self as message, Follows, Heartbeat, HeartbeatId};

use crate::codec;
use crate::group::{Group, GroupId, GroupSlot, Lead, REFRESH_INTERVAL};
use crate::machine::ClusterMembership;
use crate::meta::{Incarnation, META_GROUP};
use crate::network::NetworkFactory;
use crate::progress::{Freshness, LeaderCommit};
use crate::task::spawn_until;
use crate::timing::HEARTBEATS_MIN;
use crate::types::{NodeId, is_quorum};

/// How long a node's groups must stay as they are until it is idle.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// A member's heartbeats.
pub(crate) struct Heartbeats {
    pub(crate) factory: NetworkFactory,
    pub(crate) membership: ClusterMembership,
    pub(crate) slots: Arc<[Arc<GroupSlot>]>,
    pub(crate) session: u64,
    pub(crate) clock: Arc<dyn Clock>,
    /// When this node last had all of group 0, as far as it knows.
    pub(crate) fresh: Mutex<Option<Freshness>>,
    pub(crate) links: Mutex<BTreeMap<NodeId, Link>>,
}

/// The heartbeats between this node and another.
#[derive(Default)]
pub(crate) struct Link {
    stream: Option<mpsc::Sender<Heartbeat>>,
    /// The groups and terms that the last heartbeat named.
    announced: Vec<(GroupId, u64)>,
    /// The member's last heartbeat, and when it arrived.
    received: Option<(HeartbeatId, Monotonic)>,
    /// The acknowledgements of that heartbeat, which are repeated until the next is overdue.
    follows: Vec<Follows>,
}

impl Heartbeats {
    /// Sends heartbeats until it is dropped. Its streams run in `tasks` until `shutdown`.
    pub(crate) async fn run(self: Arc<Self>, tasks: TaskTracker, shutdown: CancellationToken) {
        let (timing, mut refreshed_at) = (self.factory.peers.timing(), self.clock.monotonic());
        let (mut progress, mut changed_at) = (None, refreshed_at);
        loop {
            timing.next_heartbeat().await;
            let (spec, now) = (self.membership.spec(), self.clock.monotonic());
            let must_refresh = now.since(refreshed_at) >= REFRESH_INTERVAL;
            if must_refresh {
                refreshed_at = now;
            }
            let leads = self.leads(must_refresh);
            let are_acked = leads.iter().all(|(group, lead)| group.is_acked(lead));
            let latest = if are_acked { self.progress() } else { None };
            if std::mem::replace(&mut progress, latest) != latest || latest.is_none() {
                changed_at = now;
            }
            timing.set_idle(now.since(changed_at) >= IDLE_AFTER);
            let mut links = self.links.lock();
            links.retain(|id, _| spec.member(*id).is_some());
            for to in spec.members().iter().filter(|other| other.id != self.factory.from) {
                let link = links.entry(to.id).or_default();
                if link.stream.as_ref().is_none_or(mpsc::Sender::is_closed) {
                    link.announced.clear();
                    link.stream = self.factory.open_heartbeats(to).map(|(stream, call)| {
                        spawn_until(&tasks, shutdown.clone(), call);
                        stream
                    });
                }
                self.send(to, link, &leads, now);
            }
        }
    }

    /// A number that changes with every entry and every election; `None` while a group has no leader.
    fn progress(&self) -> Option<u64> {
        let of = |slot: &Arc<GroupSlot>| {
            let last = slot.replica().and_then(|replica| replica.log().stats().last);
            let (_, term) = slot.leader().filter(|_| slot.has_leader())?;
            Some(term.wrapping_add(last.map_or(0, |last| last.index)))
        };
        self.slots.iter().try_fold(0, |sum, slot| Some(of(slot)?.wrapping_add(sum)))
    }

    /// The groups that this node leads. Triggers openraft's heartbeats where they are needed.
    fn leads(&self, must_refresh: bool) -> Vec<(Arc<Group>, Lead)> {
        let replicas = self.slots.iter().filter_map(|slot| slot.replica());
        let lead = |group: Arc<Group>| {
            let lead = group.lead().inspect(|lead| group.log().set_replicated(lead.replicated));
            let is_needed = match &lead {
                Some(lead) => must_refresh || !group.is_acked(lead),
                // Heartbeats to a minority would keep it from electing a leader that has a majority
                // (Ongaro's dissertation, §6.2).
                None => self.reaches_quorum(&group),
            };
            if is_needed {
                group.trigger_heartbeat();
            }
            Some((group, lead?))
        };
        replicas.filter(|group| group.is_elected()).filter_map(lead).collect()
    }

    fn reaches_quorum(&self, group: &Group) -> bool {
        let members = Arc::clone(&group.raft().metrics().borrow_watched().membership_config);
        is_quorum(&members, |id| {
            let peer = members.membership().get_node(&id).map(|it| self.factory.peers.member(it));
            id == self.factory.from || peer.is_some_and(|peer| peer.is_responsive_as(id))
        })
    }

    /// Sends a member its heartbeat, if that would tell it anything.
    fn send(&self, to: &Incarnation, link: &mut Link, led: &[(Arc<Group>, Lead)], now: Monotonic) {
        let to_message = |(group, lead): &(Arc<Group>, Lead)| message::Lead {
            group: group.id(),
            term: lead.term,
            replicated: lead.replicated,
            committed: lead.committed.filter(|_| lead.followers.contains(&to.id)),
        };
        let leads: Vec<_> = led.iter().map(to_message).collect();
        let held = link.received.map_or(Duration::ZERO, |(_, arrived)| now.since(arrived));
        let is_recent = held < self.factory.peers.timing().heartbeat() * (HEARTBEATS_MIN + 1);
        link.follows.retain(|&Follows { group, term }| {
            let replica = self.slots.get(group as usize).and_then(|slot| slot.replica());
            is_recent && replica.is_some_and(|replica| replica.follows(to.id, term))
        });
        let names = || leads.iter().map(|lead| (lead.group, lead.term));
        let is_news = !names().eq(link.announced.iter().copied());
        if !is_news && link.follows.is_empty() && leads.iter().all(|it| it.committed.is_none()) {
            return;
        }
        let announced = is_news.then(|| names().collect());
        let meta = led.first().filter(|(group, _)| group.id() == META_GROUP);
        let heartbeat = Heartbeat {
            route: None,
            id: Some(HeartbeatId { session: self.session, sent_at: now.as_nanos() }),
            leads,
            received: link.received.map(|(id, _)| id),
            follows: link.follows.clone(),
            held: saturating_nanos(held),
            leader_commit: meta.and_then(|(meta, _)| meta.leader_state()).map(commit_message),
        };
        if link.stream.as_ref().is_some_and(|stream| stream.try_send(heartbeat).is_ok()) {
            announced.into_iter().for_each(|announced| link.announced = announced);
        }
    }

    /// Takes a member's heartbeat.
    pub(crate) fn receive(&self, from: NodeId, heartbeat: Heartbeat) {
        let Heartbeat { id, leads, received, follows, leader_commit, held, .. } = heartbeat;
        let slot = |group: GroupId| self.slots.get(group as usize);
        let is_member = self.membership.spec().member(from).is_some();
        let accept = |&message::Lead { group, term, committed, replicated }: &message::Lead| {
            let slot = slot(group).filter(|_| is_member)?;
            slot.announce_leader(from, term);
            let replica = slot.replica()?;
            replica.accept_heartbeat(from, term, committed?).then(|| {
                replica.log().set_replicated(replicated);
                Follows { group, term }
            })
        };
        let accepted = leads.iter().take(self.slots.len()).filter_map(accept).collect();
        if let Some(link) = self.links.lock().get_mut(&from) {
            (link.received, link.follows) = (id.map(|id| (id, self.clock.monotonic())), accepted);
        }

        // A process that had this node's id before had another clock.
        let Some(own) = received.filter(|own| own.session == self.session) else { return };
        let sent_at = Monotonic::from_nanos(own.sent_at);
        let age = self.clock.monotonic().since(sent_at).saturating_sub(Duration::from_nanos(held));
        for Follows { group, term } in follows.into_iter().take(self.slots.len()) {
            slot(group)
                .and_then(|slot| slot.replica())
                .inspect(|it| it.record_ack(from, term, age));
        }
        if let Some(message::LeaderCommit { committed: Some(committed), elapsed }) = leader_commit
            && let Some(meta) = slot(META_GROUP).and_then(|slot| slot.replica())
            && meta.leader().is_some_and(|(leader, _)| leader == from)
            && meta.machine().applied() >= Some(codec::read_log_id(committed))
        {
            let quorum_age = Duration::from_nanos(elapsed);
            self.set_fresh(Freshness { requested_at: sent_at, quorum_age });
        }
    }

    /// Keeps a proof of freshness, unless there is a later one.
    pub(crate) fn set_fresh(&self, proof: Freshness) {
        let (mut fresh, now) = (self.fresh.lock(), self.clock.monotonic());
        *fresh = fresh.filter(|known| known.age(now) < proof.age(now)).or(Some(proof));
    }

    /// Whether this node has every entry of group 0 that was committed before `time`.
    pub(crate) fn is_fresh_since(&self, time: Monotonic) -> bool {
        self.fresh.lock().is_some_and(|fresh| fresh.covers(time))
    }
}

pub(crate) fn commit_message(commit: LeaderCommit) -> message::LeaderCommit {
    let committed = Some(codec::log_id(&commit.committed));
    message::LeaderCommit { committed, elapsed: saturating_nanos(commit.elapsed) }
}
