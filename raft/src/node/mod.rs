//! A node of a cluster: founds it with the others, or joins it in the place of an earlier start, and
//! runs its groups.
//!
//! Everything runs as tasks on the runtime that [`Cluster::start`] is called on, and ends with
//! [`Cluster::shutdown`].

mod admitting;
mod changing;
mod complaints;
mod copying;
mod files;
mod founding;
mod fresh;
mod keeping;
mod leaving;
mod legacy;
mod options;
mod permissions;
#[cfg(test)]
mod records_tests;
mod removal;
#[cfg(test)]
mod removal_tests;
mod resident;
#[cfg(test)]
mod restarted_tests;
mod resuming;
mod running;
mod seen_logs;
mod settling;
#[cfg(test)]
pub(crate) mod simulated;
#[cfg(test)]
mod simulated_tests;
mod writing;

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::admitting::Admitted;
pub use self::changing::{Change, NotChanged};
use self::complaints::Complaints;
pub use self::files::Data;
use self::files::Files;
use self::legacy::Left;
pub use self::options::{NotStarted, Options, Parts, Random, Timers, system_random};
#[cfg(test)]
use self::resident::Beginning;
use self::resident::{Reached, Resident, State, new_id};
use self::running::Fresh;
pub use self::writing::{NotWritten, written};
use crate::durable::Durability;
use crate::group::{Committed, Group, GroupId, NotProposed};
use crate::meta::{META_GROUP, Meta, Records, Spec, Write};
use crate::network::{Forwarder, Peers, Showing, serve};
use crate::runtime::seeded;
use crate::status::ClusterStatus;
pub use crate::status::Phase;
use crate::types::NodeId;

/// Longest wait for tasks to end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Takes the batches that other nodes hand to this one.
pub trait Forwarded: Send + Sync + 'static {
    /// Puts a batch of `from` into the log of a group that this node leads, and waits for its
    /// answers. Called in the order in which batches came.
    fn forwarded(
        &self,
        from: NodeId,
        group: GroupId,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, NotProposed>>;
}

/// This node of a cluster. Clones are the same node.
#[derive(Clone)]
pub struct Cluster {
    resident: Arc<Resident>,
}

impl Cluster {
    /// Starts the node on the current runtime. It answers its peers at once and becomes a member when
    /// it can: see [`Cluster::phase`].
    ///
    /// # Errors
    ///
    /// If the options make no node.
    pub fn start(options: Options, parts: Parts) -> Result<Self, NotStarted> {
        let config = options.check()?;
        let Parts { clock, dial, incoming, random, seed, work, boot, watcher } = parts;
        let (id, session) = (new_id(&random)?, new_id(&random)?);
        let files = options.data.as_ref().map(|data| Files::open(data, boot)).transpose()?;
        let files = files.map(Arc::new);
        let secret = options.secret.clone();
        let showing = Showing::new(secret.clone(), &options.name);
        let peers = Arc::new(Peers::new(dial, Arc::clone(&clock), showing));
        let missing = options.peers.keys().filter(|name| **name != options.name).cloned();
        let (phase, _) = watch::channel(Phase::Waiting { missing: missing.collect() });
        let ended = CancellationToken::new();
        let resident = Arc::new(Resident {
            options,
            config,
            clock,
            random,
            seed,
            work,
            watcher,
            files,
            session,
            peers,
            tasks: TaskTracker::new(),
            ended: ended.clone(),
            phase,
            complaints: Complaints::default(),
            removed: AtomicBool::new(false),
            forwarded: OnceLock::new(),
            on_admitted: OnceLock::new(),
            state: Mutex::new(State { id, running: None, left: Left::default() }),
            becoming: tokio::sync::Mutex::default(),
            runtime: tokio::runtime::Handle::current(),
        });
        let host = Arc::new(Reached(Arc::clone(&resident)));
        let refusals = Arc::clone(&resident.peers.refusals);
        let knows_itself = CancellationToken::new();
        let serving = serve(host, secret, refusals, work, incoming, ended.clone());
        let is_ready = knows_itself.clone().cancelled_owned();
        let until = ended.clone();
        let serving = async move {
            // A node that cannot know what it was answers nobody: others would found without it.
            if until.run_until_cancelled(is_ready).await.is_some() {
                serving.await;
            }
        };
        let founding = founding::founding(Arc::clone(&resident), knows_itself);
        let founding = async move { ended.run_until_cancelled(founding).await };
        match seed {
            Some(seed) => {
                resident.tasks.spawn(seeded(seed, serving));
                resident.tasks.spawn(seeded(seed.rotate_left(32), founding));
            }
            None => {
                resident.tasks.spawn(serving);
                resident.tasks.spawn(founding);
            }
        }
        Ok(Self { resident })
    }

    /// How far it has come, now and from now on.
    pub fn phase(&self) -> watch::Receiver<Phase> {
        self.resident.phase.subscribe()
    }

    /// This start of the node. Another one, if a founding that came to nothing was given up.
    pub fn id(&self) -> NodeId {
        self.resident.state.lock().id
    }

    /// Whether it was a member and is none any more: nothing that it knows counts.
    pub fn is_removed(&self) -> bool {
        self.resident.is_removed()
    }

    /// Names this process to the groups' memories of answers; no other process has it, not even one
    /// that goes on as the same node.
    pub fn session(&self) -> u64 {
        self.resident.session
    }

    /// What the cluster is, once there is one.
    pub fn spec(&self) -> Option<Arc<Spec>> {
        self.resident.running().map(|running| running.roster.spec())
    }

    /// A group, once there is a cluster.
    pub fn group(&self, id: GroupId) -> Option<Arc<Group>> {
        let running = self.resident.running()?;
        running.group(id).cloned()
    }

    /// The way to the leaders of groups, once there is a cluster.
    pub fn forwarder(&self) -> Option<Arc<Forwarder>> {
        self.resident.running().map(|running| Arc::clone(&running.forwarder))
    }

    /// Who takes the batches of other nodes. Until it is said, they hear that this node leads
    /// nothing; it is said once.
    pub fn set_forwarded(&self, forwarded: Arc<dyn Forwarded>) {
        let _ = self.resident.forwarded.set(forwarded);
    }

    /// Sets, once, what is called for each start that this node admits as the leader of group 0. It
    /// must not wait for anything.
    pub fn on_admitted(&self, callback: impl Fn(&Admitted) + Send + Sync + 'static) {
        let _ = self.resident.on_admitted.set(Arc::new(callback));
    }

    /// What operators see.
    pub fn status(&self) -> ClusterStatus {
        let (running, options) = (self.resident.running(), &self.resident.options);
        let kept = options.data.as_ref();
        let spec = running.as_ref().map(|running| running.roster.spec());
        let groups = running.iter().flat_map(|running| &running.groups);
        ClusterStatus {
            name: options.name.clone(),
            id: self.id(),
            phase: self.resident.phase.borrow().clone(),
            cluster: running.as_ref().map(|running| running.cluster),
            members: spec.iter().flat_map(|spec| spec.members()).cloned().collect(),
            level: spec.as_ref().map_or(0, |spec| spec.level()),
            invited: spec.iter().flat_map(|spec| spec.invited()).cloned().collect(),
            groups: groups.map(|group| group.status()).collect(),
            contacts: self.resident.peers.contacts.lock().clone(),
            complaints: self.resident.complaints.shown(self.resident.clock.monotonic()),
            refusals: self.resident.peers.refusals.counted(),
            keeps_counters: kept.is_some_and(|kept| kept.durability != Durability::Memory),
            is_leaderless: running.as_ref().is_some_and(|running| running.is_leaderless()),
        }
    }

    /// A defect: the node takes the name and the place of a start that is over.
    #[cfg(test)]
    pub(crate) async fn go_on_as(&self, old: NodeId, spec: Spec) {
        self.resident.state.lock().id = old;
        drop(self.resident.become_member(spec, Beginning::After(None)).await);
    }

    /// Changes who belongs to the cluster, or who leads a group. May be called on any runtime.
    ///
    /// # Errors
    ///
    /// [`NotChanged`].
    pub async fn change(&self, change: Change) -> Result<(), NotChanged> {
        let resident = Arc::clone(&self.resident);
        let made = async move { changing::change(&resident, change).await };
        let made = self.resident.tasks.spawn_on(made, &self.resident.runtime).await;
        made.unwrap_or(Err(NotChanged::Unheard))
    }

    /// What group 0 keeps for others, as far as this node has it, once there is a cluster. It changes
    /// no more; [`Watcher::wrote`](crate::machine::Watcher::wrote) tells of later writes.
    pub fn records(&self) -> Option<Records> {
        let meta = self.group(META_GROUP)?;
        meta.machine().read(|machine| machine.meta().map(Meta::records).cloned())
    }

    /// Makes all of these writes or none, whoever leads group 0, and returns their revision. This node's
    /// [`Cluster::records`] have them by then. May be called on any runtime.
    ///
    /// # Errors
    ///
    /// [`NotWritten`].
    pub async fn write(&self, writes: Vec<Write>) -> Result<u64, NotWritten> {
        let resident = Arc::clone(&self.resident);
        let written = async move { writing::write(&resident, writes).await };
        let written = self.resident.tasks.spawn_on(written, &self.resident.runtime).await;
        written.unwrap_or(Err(NotWritten::Unheard))
    }

    /// How long ago this node surely had all that was committed in group 0; nothing if it never had.
    /// Some hundred milliseconds where all is well.
    pub fn meta_age(&self) -> Option<Duration> {
        let running = self.resident.running()?;
        let fresh = *running.fresh.lock();
        let Fresh { asked, before } = fresh?;
        Some(self.resident.clock.monotonic().since(asked) + before)
    }

    /// Writes the state of every group into `folder`, which must be empty or not there: for another
    /// cluster that is to go on from it (`Options::recover_from`). May be called on any runtime.
    ///
    /// # Errors
    ///
    /// Why it could not.
    pub async fn copy(&self, folder: PathBuf) -> Result<(), String> {
        let resident = Arc::clone(&self.resident);
        let copied = async move { copying::copy(&resident, folder).await };
        let copied = self.resident.tasks.spawn_on(copied, &self.resident.runtime).await;
        copied.unwrap_or_else(|ended| Err(ended.to_string()))
    }

    /// Hands the groups that this node leads to others, so that nobody waits for an election when it
    /// ends. Takes a moment, and at most a second; what cannot be handed on stays.
    pub async fn hand_over(&self) {
        if let Some(running) = self.resident.running() {
            leaving::hand_over(&running.groups, &running.factory).await;
        }
    }

    /// Ends every task of the node.
    pub async fn shutdown(&self) {
        self.resident.ended.cancel();
        self.resident.end().await;
        self.resident.tasks.close();
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, self.resident.tasks.wait()).await.is_err() {
            tracing::warn!(event = "cluster_not_stopped");
        }
    }
}
