//! This node as its peers meet it: a nobody at first, then a member with its groups.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::Config;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tollgate_proto::peer as message;
use tonic::Status;

use super::admitting::{OnAdmitted, admit};
use super::changing;
use super::complaints::Complaints;
use super::files::Files;
use super::legacy::Left;
use super::options::{NotStarted, Options, Random};
use super::running::Running;
use super::{Forwarded, Phase, writing};
use crate::birth::{Own, Position, rank};
use crate::codec;
use crate::group::{Committed, Group, GroupId, NotProposed};
use crate::machine::Watcher;
use crate::meta::{ClusterId, META_GROUP, Spec};
use crate::network::{Host, Peers, not_for_us};
use crate::progress::Led;
#[cfg(test)]
use crate::sim::planted::{self, Planted};
use crate::snapshot::Work;
use crate::types::{LogId, NodeId};
use tollgate_core::time::{Clock, saturating_nanos};

/// This node.
pub(super) struct Resident {
    pub(super) options: Options,
    pub(super) config: Arc<Config>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) random: Random,
    pub(super) seed: Option<u64>,
    pub(super) work: Work,
    pub(super) watcher: Arc<dyn Fn(GroupId) -> Arc<dyn Watcher> + Send + Sync>,
    /// Nothing, if everything is in memory.
    pub(super) files: Option<Arc<Files>>,
    /// Names this process to the groups' memories of answers.
    pub(super) session: u64,
    pub(super) peers: Arc<Peers>,
    pub(super) tasks: TaskTracker,
    pub(super) ended: CancellationToken,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) complaints: Complaints,
    /// It was a member, and is none any more.
    pub(super) removed: AtomicBool,
    pub(super) forwarded: OnceLock<Arc<dyn Forwarded>>,
    pub(super) on_admitted: OnceLock<OnAdmitted>,
    pub(super) state: Mutex<State>,
    /// Held while a member is made.
    pub(super) becoming: tokio::sync::Mutex<()>,
    /// Where everything of it runs.
    pub(super) runtime: tokio::runtime::Handle,
}

pub(super) struct State {
    pub(super) id: NodeId,
    pub(super) running: Option<Arc<Running>>,
    /// What an earlier cluster left here.
    pub(super) left: Left,
}

/// What group 0 of a member begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Beginning {
    /// With what this node has of an earlier cluster: it founds.
    Own,
    /// With nothing. The leader brings what there is, beyond this entry.
    After(Option<LogId>),
}

/// An id that no other start has, but for one chance in 2⁶⁴.
pub(super) fn new_id(random: &Random) -> Result<NodeId, NotStarted> {
    loop {
        let mut bytes = [0; 8];
        random(&mut bytes)?;
        match u64::from_le_bytes(bytes) {
            0 => {}
            id => return Ok(id),
        }
    }
}

impl Resident {
    pub(super) fn own(&self) -> Own {
        let Options { name, peers, .. } = &self.options;
        Own { name: name.clone(), id: self.state.lock().id, peers: peers.clone() }
    }

    pub(super) fn running(&self) -> Option<Arc<Running>> {
        self.state.lock().running.clone()
    }

    /// Starts the groups of `spec`, once.
    pub(super) async fn become_member(
        &self,
        spec: Spec,
        beginning: Beginning,
    ) -> Result<Arc<Running>, String> {
        let _becoming = self.becoming.lock().await;
        let (id, running) = {
            let state = self.state.lock();
            (state.id, state.running.clone())
        };
        match running {
            Some(running) if running.cluster == spec.cluster() => return Ok(running),
            Some(running) => return Err(format!("a member of {}", running.cluster)),
            None if self.ended.is_cancelled() => return Err("ending".into()),
            None => {}
        }
        let cluster = spec.cluster();
        let legacy = self.state.lock().left.legacy.clone().filter(|_| beginning == Beginning::Own);
        let begins_after = match beginning {
            Beginning::Own => legacy.as_ref().map(|legacy| legacy.position.last),
            Beginning::After(last) => last,
        };
        self.begin_files(cluster, id).await?;
        let mut opened = Vec::new();
        for group in META_GROUP..=spec.groups() {
            let next = self.open_group(cluster, group).await;
            let mut next = next.map_err(|not_opened| not_opened.to_string())?;
            if let Some(legacy) = legacy.as_ref().filter(|_| group == META_GROUP) {
                let begun = legacy.begin(&spec, &mut next, id).await;
                begun.map_err(|error| format!("group 0 was not started: {error}"))?;
            }
            opened.push(next);
        }
        let running = Running::start(self, id, spec, begins_after, opened, &self.config).await?;
        running.open();
        self.state.lock().running = Some(Arc::clone(&running));
        self.phase.send_replace(Phase::Founded);
        Ok(running)
    }

    /// Makes room for the groups of another member, and notes who it is.
    pub(super) async fn begin_files(&self, cluster: ClusterId, id: NodeId) -> Result<(), String> {
        let Some(files) = self.files.clone() else { return Ok(()) };
        let name = self.options.name.clone();
        let is_aside = self.state.lock().left.is_aside;
        let begun = self.work.run(move || {
            files.set_aside(is_aside)?;
            files.note(cluster, &name, id, false)
        });
        begun.await.map_err(|error| format!("the data folder cannot be written: {error}"))?;
        let left = &mut self.state.lock().left;
        left.is_aside = left.legacy.is_some();
        Ok(())
    }

    /// Ends the groups, and notes that they ended well.
    pub(super) async fn end(&self) {
        let Some(running) = self.running() else { return };
        let is_whole = running.stop().await;
        let Some(files) = self.files.clone() else { return };
        if !is_whole {
            tracing::warn!(event = "data_not_closed");
            return;
        }
        let (cluster, id, name) = (running.cluster, running.id, self.options.name.clone());
        if let Err(error) = self.work.run(move || files.note(cluster, &name, id, true)).await {
            tracing::warn!(event = "data_not_closed", %error);
        }
        // Nothing is lost if the process is ended meanwhile.
        running.compact().await;
    }

    /// Forgets a membership that never came to anything. That is as safe as the end of the process:
    /// the id is never used again. What its group 0 has is this node's legacy from then on.
    pub(super) async fn give_up(&self, running: &Running) -> Result<(), NotStarted> {
        let _becoming = self.becoming.lock().await;
        let id = new_id(&self.random)?;
        // Its files are put aside when the node is a member again, or read in vain at the next start.
        running.stop().await;
        if let Some(meta) = running.groups.first() {
            self.keep_legacy(meta);
        }
        let mut state = self.state.lock();
        state.running = None;
        state.id = id;
        Ok(())
    }

    /// The sender need not be a member that this node knows: one that came lately may lead before
    /// the entry that names it has come here, and only it can bring that entry.
    fn running_for(&self, route: &message::Route) -> Result<Arc<Running>, Status> {
        let running = self.running().ok_or_else(|| not_for_us("a member of no cluster"))?;
        if ClusterId::from_bytes(&route.cluster) != Some(running.cluster) {
            return Err(not_for_us("another cluster"));
        }
        if route.to != running.id {
            return Err(not_for_us("another incarnation of this node"));
        }
        if !running.is_open() {
            return Err(not_for_us("it does not know yet whether it is still this incarnation"));
        }
        Ok(running)
    }

    /// Judges a founding that somebody else proposes.
    fn accept(&self, request: message::FoundRequest) -> Result<(Spec, Option<LogId>), String> {
        let own = self.own();
        let spec = request.spec.ok_or("no spec")?;
        let spec = Spec::from_message(spec).map_err(|bad| bad.to_string())?;
        if spec.level() > self.options.level() {
            return Err(format!("this node does not know feature level {}", spec.level()));
        }
        if spec.member(request.from).is_none() {
            return Err("the bootstrapper is not among the members".into());
        }
        if spec.member(own.id).is_none_or(|member| member.name != own.name) {
            return Err("this incarnation is not among the members".into());
        }
        let names = spec.members().iter().map(|founder| &founder.member.name);
        let are_all = names.eq(own.peers.keys());
        #[cfg(test)]
        let are_all = are_all || planted::is(Planted::TwoFoundings);
        if !are_all {
            return Err("the members differ from those configured on this node".into());
        }
        Ok((spec, request.after.and_then(Position::from_message).map(|after| after.last)))
    }

    /// Whether this node has more than a founder, or as much and a smaller name.
    fn is_before(&self, request: &message::FoundRequest) -> bool {
        let members = request.spec.iter().flat_map(|spec| &spec.members);
        let founder = members.clone().find(|member| member.id == request.from);
        let Some(founder) = founder else { return false };
        let legacy = self.state.lock().left.legacy.clone();
        let (own, theirs) = (
            legacy.map(|legacy| legacy.position),
            request.after.clone().and_then(Position::from_message),
        );
        let is_other =
            matches!((own, theirs), (Some(own), Some(theirs)) if own.origin != theirs.origin);
        is_other || rank(&self.options.name, own) > rank(&founder.name, theirs)
    }
}

/// [`Resident`] as the peer service needs it.
pub(super) struct Reached(pub(super) Arc<Resident>);

impl Host for Reached {
    fn group(&self, route: &message::Route) -> Result<Arc<Group>, Status> {
        let running = self.0.running_for(route)?;
        running.group(route.group).cloned().ok_or_else(|| not_for_us("no such group"))
    }

    fn is_for_us(&self, route: &message::Route) -> Result<(), Status> {
        self.0.running_for(route).map(drop)
    }

    fn is_member(&self, group: Option<GroupId>, id: NodeId) -> bool {
        self.0.running().is_some_and(|running| running.has_member(group, id))
    }

    fn hello(&self, request: message::HelloRequest) -> message::HelloResponse {
        let own = self.0.own();
        self.0.complaints.hear(&own, &request, self.0.clock.monotonic());
        let running = self.0.running();
        let left = self.0.state.lock().left.legacy.clone().filter(|_| running.is_none());
        let groups = || running.iter().flat_map(|running| &running.groups);
        let seen = |of: NodeId| {
            let log = move |group: &Arc<Group>| {
                let last = Some(codec::log_id(&group.seen_log(of)?));
                Some(message::SeenLog { group: group.id(), last })
            };
            groups().filter_map(log).collect()
        };
        let led = groups().next().and_then(|meta| meta.led());
        let is_leaderless = running.as_ref().is_some_and(|running| running.is_leaderless());
        let unheard = self.0.peers.contacts.lock().unheard.clone();
        let unheard = unheard.into_iter().map(|(name, why)| message::Unreachable { name, why });
        let (seen, own_logs) = (seen(request.id), seen(own.id));
        // A removed node has nothing that others could join or go on from.
        let member = running.as_ref().filter(|_| !self.0.is_removed());
        let spec = member.map(|running| running.roster.spec());
        message::HelloResponse {
            name: own.name,
            id: own.id,
            names: own.peers.into_keys().collect(),
            cluster: spec
                .as_ref()
                .map_or_else(Bytes::new, |spec| spec.cluster().to_bytes().to_vec().into()),
            members: spec.iter().flat_map(|spec| spec.members()).map(|member| member.id).collect(),
            ever_initialised: running.is_some(),
            revision: spec.map_or(0, |spec| spec.revision()),
            level: self.0.options.level(),
            wall: self.0.clock.wall().as_nanos(),
            times: running.map_or_else(Vec::new, |running| running.times(&*self.0.clock)),
            legacy: left.map(|legacy| legacy.position.to_message()),
            seen,
            own: own_logs,
            led: led.map(|Led { committed, elapsed }| message::Led {
                committed: Some(codec::log_id(&committed)),
                elapsed: saturating_nanos(elapsed),
            }),
            unreachable: unheard.collect(),
            is_leaderless,
        }
    }

    fn found(&self, request: message::FoundRequest) -> BoxFuture<'static, message::FoundResponse> {
        let resident = Arc::clone(&self.0);
        Box::pin(async move {
            if resident.is_before(&request) {
                let refused = "this node has more state than the bootstrapper".into();
                return message::FoundResponse { refused, is_outdated: true };
            }
            let became = match resident.accept(request) {
                Ok((spec, after)) => {
                    resident.become_member(spec, Beginning::After(after)).await.map(drop)
                }
                Err(reason) => Err(reason),
            };
            message::FoundResponse { refused: became.err().unwrap_or_default(), is_outdated: false }
        })
    }

    fn join(
        &self,
        request: message::JoinRequest,
    ) -> BoxFuture<'static, Result<message::JoinResponse, Status>> {
        let resident = Arc::clone(&self.0);
        Box::pin(async move { admit(&resident, request).await })
    }

    fn change(
        &self,
        request: message::ChangeRequest,
    ) -> BoxFuture<'static, Result<message::ChangeResponse, Status>> {
        let resident = Arc::clone(&self.0);
        Box::pin(async move { changing::answer(&resident, request).await })
    }

    fn forwarded(
        &self,
        from: NodeId,
        group: u32,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, NotProposed>> {
        if group == META_GROUP {
            let resident = Arc::clone(&self.0);
            return Box::pin(async move { writing::take(&resident, batch).await });
        }
        match self.0.forwarded.get() {
            Some(forwarded) => forwarded.forwarded(from, group, batch),
            None => Box::pin(async { Err(NotProposed::NotLeader(None)) }),
        }
    }
}
