//! The counters of a cluster, as a decider asks for them.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures_util::future::BoxFuture;
use tollgate_admin::Operated;
use tollgate_api::view::ClusterView;
use tollgate_core::bucket::Bucket;
use tollgate_core::command::{Call, Charging, Command, KeySlot};
use tollgate_core::key::{Key, KeySecret, ReservationId};
use tollgate_core::limit::{ColdStart, Quota};
use tollgate_core::plan::{INLINE_LABEL, Label};
use tollgate_core::replica::{self, Replica};
use tollgate_core::store::Slot;
use tollgate_core::time::{Monotonic, Now};
use tollgate_raft::gateway::{self, Gateway, Unavailable};
use tollgate_raft::group::{Group, GroupId};
use tollgate_raft::machine::View;
use tollgate_raft::meta::{LEVEL_OF_COLD_STARTS, LEVEL_OF_NOTED_REQUESTS};
use tollgate_raft::node::{Change, Cluster, NotChanged};
use tollgate_raft::status::ClusterStatus;
use tollgate_service::decide::{Answered, NotAnswered, OpenReservation, Replicated};
use tollgate_telemetry::statistics::Totals;

use super::progress::without_majority;
use super::{figures, show};

/// The counters that a cluster keeps, by way of this node.
pub struct ReplicatedLedger {
    cluster: Cluster,
    gateway: Arc<Gateway>,
    secret: KeySecret,
    /// Those of counters, from 1 on.
    groups: Vec<Arc<Group>>,
    voters: u32,
    /// The cluster's feature level, as it was a second ago.
    level: AtomicU32,
    /// Seconds for which this node has reached no majority of the members.
    alone: AtomicU32,
}

/// Seconds without a majority after which the log says so: an answer that is late is none.
const ALONE_TOLD: u32 = 2;

impl ReplicatedLedger {
    /// The counters of a cluster that this node is a member of; nothing before that.
    pub(super) fn new(cluster: Cluster, gateway: Arc<Gateway>) -> Option<Self> {
        let spec = cluster.spec()?;
        let groups = (1..=spec.groups()).map(|id| cluster.group(id)).collect::<Option<_>>()?;
        let voters = u32::try_from(spec.members().len()).ok()?;
        let level = AtomicU32::new(spec.level());
        let alone = AtomicU32::new(0);
        Some(Self { cluster, gateway, secret: spec.key_secret(), groups, voters, level, alone })
    }

    /// Brings the figures of the cluster up to date, and its feature level. Called once a second.
    pub fn measure(&self) {
        figures::measure(self);
        if let Some(spec) = self.cluster.spec() {
            self.level.store(spec.level(), Ordering::Relaxed);
        }
        if !self.is_removed() {
            self.tell_of_majority();
        }
    }

    /// Logs that the majority is lost, and that it is back, once each.
    fn tell_of_majority(&self) {
        let before = self.alone.load(Ordering::Relaxed);
        let Some(trouble) = without_majority(&self.status()) else {
            if before >= ALONE_TOLD {
                tracing::info!(event = "cluster_majority_back");
            }
            return self.alone.store(0, Ordering::Relaxed);
        };
        let now = before.saturating_add(1);
        self.alone.store(now, Ordering::Relaxed);
        if now == ALONE_TOLD {
            tracing::warn!(event = "cluster_majority_lost", "{trouble}");
        }
    }

    /// Whether the cluster has removed this node.
    pub fn is_removed(&self) -> bool {
        self.cluster.is_removed()
    }

    /// Whether this node was the first that led the cluster's counters: they began empty then.
    pub fn began_here(&self) -> bool {
        self.gateway.figures().begun.total() > 0
    }

    pub(super) fn key_secret(&self) -> KeySecret {
        self.secret
    }

    pub(super) fn gateway(&self) -> &Gateway {
        &self.gateway
    }

    pub(super) fn status(&self) -> ClusterStatus {
        self.cluster.status()
    }

    /// What a group holds, as this node knows it.
    pub(super) fn totals_of(&self, id: GroupId) -> replica::Totals {
        let at = usize::try_from(id).ok().and_then(|id| id.checked_sub(1));
        let group = at.and_then(|at| self.groups.get(at));
        group.and_then(|group| look(group, Replica::totals)).unwrap_or_default()
    }

    /// The last entry of a group that this node counted, and the hash of what it led to.
    pub(super) fn hash_of(&self, id: GroupId) -> Option<(u64, u64)> {
        let (applied, view) = self.cluster.group(id)?.machine().view_at();
        Some((applied?.index, view.digest()))
    }

    /// What the first group that has it knows of a key.
    fn find<T>(&self, look_at: impl Fn(&Replica) -> Option<T>) -> Option<T> {
        self.groups.iter().find_map(|group| look(group, &look_at).flatten())
    }
}

fn look<T>(group: &Group, look: impl FnOnce(&Replica) -> T) -> Option<T> {
    group.machine().read(|machine| machine.counters().map(look))
}

impl Operated for ReplicatedLedger {
    fn refresh_figures(&self) {
        figures::measure(self);
    }

    fn show(&self, is_hashed: bool) -> ClusterView {
        show::cluster(self, is_hashed)
    }

    fn check(&self, change: &Change) -> Result<(), String> {
        self.cluster.spec().map_or(Ok(()), |spec| change.check(&spec))
    }

    fn change(&self, change: Change) -> BoxFuture<'static, Result<(), NotChanged>> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.change(change).await })
    }

    fn copy(&self, folder: PathBuf) -> BoxFuture<'static, Result<(), String>> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.copy(folder).await })
    }
}

impl Replicated for ReplicatedLedger {
    fn ask(
        &self,
        mut call: Call,
        deadline: Option<Monotonic>,
    ) -> BoxFuture<'static, Result<Answered, NotAnswered>> {
        if self.is_removed() {
            return Box::pin(std::future::ready(Err(NotAnswered::Removed)));
        }
        let level = self.level.load(Ordering::Relaxed);
        if level < LEVEL_OF_NOTED_REQUESTS {
            for_level(level, &self.secret, &mut call.command);
        }
        let gateway = Arc::clone(&self.gateway);
        Box::pin(async move {
            let answered = gateway.ask(call, deadline).await.map_err(not_answered)?;
            let gateway::Answered { answer, at, is_repeated, .. } = answered;
            Ok(Answered { answer, at, is_repeated })
        })
    }

    fn reservation_id(&self, slots: &[KeySlot]) -> ReservationId {
        self.gateway.reservation_id(slots)
    }

    fn voters(&self) -> u32 {
        self.voters
    }

    fn now(&self) -> Now {
        let latest = self.groups.iter().map(|group| group.machine().latest());
        latest
            .reduce(|a, b| Now { log: a.log.max(b.log), epoch: a.epoch.max(b.epoch) })
            .unwrap_or_default()
    }

    fn totals(&self) -> Totals {
        let mut all = Totals::default();
        for group in &self.groups {
            all += look(group, Replica::totals).unwrap_or_default();
        }
        all
    }

    fn bucket(&self, key: Key) -> Option<Bucket> {
        self.find(|replica| replica.bucket(key))
    }

    fn held(&self, key: Key, _: Now) -> u64 {
        self.find(|replica| Some(replica.held(key).total()).filter(|held| *held > 0)).unwrap_or(0)
    }

    fn holders(&self, key: Key, most: usize) -> Vec<ReservationId> {
        let holders = |replica: &Replica| replica.holders(key).take(most).collect::<Vec<_>>();
        self.find(|replica| Some(holders(replica)).filter(|all| !all.is_empty()))
            .unwrap_or_default()
    }

    fn reservations(&self, visit: &mut dyn FnMut(&OpenReservation<'_>)) {
        for group in &self.groups {
            // Entries go on meanwhile.
            let View::Counters(view) = group.machine().view() else { continue };
            OpenReservation::each_of(&Replica::from_view(*view), visit);
        }
    }

    fn visit(&self, visit: &mut dyn FnMut(&Slot<'_>, Now)) {
        for group in &self.groups {
            // Entries go on meanwhile.
            let View::Counters(view) = group.machine().view() else { continue };
            let replica = Replica::from_view(*view);
            // Where the first leader's wall clock was wrong, its group's windows lie elsewhere.
            let now = replica.latest();
            replica.slots().for_each(|slot| visit(&slot, now));
        }
    }
}

/// Makes a command one of an older feature level. Some member does not know everything that quotas
/// say and would count otherwise than the rest; it also shares a full ledger among domains, not
/// limits.
fn for_level(level: u32, secret: &KeySecret, command: &mut Command) {
    let change = |quota: &mut Quota| {
        quota.notes_requests = false;
        if level < LEVEL_OF_COLD_STARTS {
            quota.cold_start = ColdStart::Fresh;
        }
    };
    let charge = |charging: &mut Charging| {
        change(&mut charging.quota);
        let domain = Label::domain_of(&charging.text);
        if domain != INLINE_LABEL {
            charging.domain = secret.domain_tag(domain);
        }
    };
    match command {
        Command::Charge { charges, .. }
        | Command::Preview { charges, .. }
        | Command::TakeBack { charges, .. }
        | Command::Impatient { charges } => {
            charges.iter_mut().for_each(charge);
        }
        Command::Hold { holdings, .. } => {
            holdings.iter_mut().for_each(|holding| charge(&mut holding.charging));
        }
        Command::Settle { quotas, .. } => quotas.iter_mut().for_each(|(_, quota)| change(quota)),
        _ => {}
    }
}

fn not_answered(unavailable: Unavailable) -> NotAnswered {
    match unavailable {
        Unavailable::Overloaded => NotAnswered::Overloaded,
        Unavailable::NoLeader => NotAnswered::NoLeader,
        Unavailable::NotExecuted => NotAnswered::NotSent,
        Unavailable::TimedOut => NotAnswered::TimedOut,
        Unavailable::NotDone(not_done) => NotAnswered::NotDone(not_done),
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::command::Rule;
    use tollgate_core::descriptor::{Charge, Entry};
    use tollgate_core::key::DomainTag;
    use tollgate_core::limit::Unit;
    use tollgate_raft::meta::LEVEL_MIN;

    use super::*;

    #[test]
    fn older_levels_share_the_ledger_by_domain() {
        let secret = KeySecret::new([7; 16]);
        let charging = |domain, entries: &[Entry<'_>]| Charging {
            key: secret.begin(domain).finish(Quota::per_unit(1, Unit::Day).shape(0)),
            slot: KeySlot(0),
            quota: Quota::per_unit(1, Unit::Day),
            charge: Charge::Hits(1),
            domain: DomainTag(5),
            text: Label { domain, entries, named: None }.to_text(),
            shadow: false,
            quota_mode: false,
        };
        let entries = [Entry { key: "host", value: "a" }];
        let charges = vec![charging("d", &entries), charging(INLINE_LABEL, &entries)];
        let mut command = Command::Charge { charges, rule: Rule::Each };
        for_level(LEVEL_MIN, &secret, &mut command);
        let Command::Charge { charges, .. } = &command else { panic!("{command:?}") };
        let tags: Vec<_> = charges.iter().map(|charging| charging.domain).collect();
        assert_eq!(tags, [secret.domain_tag("d"), DomainTag(5)]);
        assert!(charges.iter().all(|charging| !charging.quota.notes_requests));
    }

    #[test]
    fn a_call_whose_time_was_over_is_not_told_that_there_is_no_leader() {
        for (unavailable, told) in [
            (Unavailable::Overloaded, "overloaded"),
            (Unavailable::NoLeader, "no_leader"),
            (Unavailable::NotExecuted, "deadline_exceeded"),
            (Unavailable::TimedOut, "timed_out"),
        ] {
            assert_eq!(
                tollgate_service::decide::Unavailable::from(not_answered(unavailable)).word(),
                told
            );
        }
    }
}
