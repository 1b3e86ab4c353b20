//! How a node becomes a member: asks who is there, founds, is founded or joins.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::Phase;
use super::fresh::keep_fresh;
use super::options::NotStarted;
use super::removal::{removed, retire};
use super::resident::{Beginning, Resident};
use super::resuming::gone_on;
use super::running::Running;
use super::seen_logs::keep_seen;
use super::settling::{begin_groups, settled, taken_in};
use crate::birth::{self, Answer, Found, Joined, Own, Verdict, judge, left_of};
use crate::meta::{ClusterId, LEVEL_MIN, Meta, Spec, Start};
#[cfg(test)]
use crate::sim::planted;
use crate::types::{Member, NodeId};

/// How a member begins whose cluster was there before it.
const FOLLOWS: Beginning = Beginning::After(None);

/// Between two rounds of asking, while a cluster may be founded.
pub(super) const ASK_PERIOD: Duration = Duration::from_millis(200);

/// Between two rounds of asking, while only people can help.
const REFUSED_PERIOD: Duration = Duration::from_secs(5);

/// How often a founder asks those again that it did not hear from.
const FOUND_ATTEMPTS: u32 = 5;

/// Longest wait for an entry of group 0.
pub(super) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Between two looks at whether the feature level can be raised.
const LEVEL_PERIOD: Duration = Duration::from_secs(2);

/// How a node came to its groups.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Birth {
    Founder,
    Founded,
    /// Its cluster was there before it.
    Joined,
}

/// Runs until this node is a member of a cluster that has begun, and then looks after it. Peers are
/// answered from the moment at which the node knows what it was.
pub(super) async fn founding(resident: Arc<Resident>, knows_itself: CancellationToken) {
    let resumed = match &resident.options.recover_from {
        Some(from) => resident.recover(from).await.map(Some),
        None => resident.resume().await,
    };
    let resumed = match resumed {
        // Whoever founds the next cluster must hear of it.
        Ok(None) => resident.read_legacy().await.map(|()| None),
        resumed => resumed,
    };
    if resumed.is_ok() {
        knows_itself.cancel();
    }
    match resumed {
        Ok(Some(running)) => match gone_on(&resident, &running).await {
            Ok(true) => return keep(&resident).await,
            Ok(false) if !given_up(&resident, &running).await => return,
            Ok(_) => {}
            Err(reason) => return tell(&resident, Phase::Refused(reason)),
        },
        Ok(None) => {}
        Err(reason) => return tell(&resident, Phase::Refused(reason)),
    }
    loop {
        let (running, birth) = born(&resident).await;
        let is_member = match birth {
            Birth::Joined => taken_in(&resident, &running).await,
            Birth::Founder | Birth::Founded => {
                settled(&resident, &running, birth == Birth::Founder).await
            }
        };
        if is_member {
            // The groups of whoever is not there wait for long; what a member does need not.
            tokio::join!(begin_groups(&running), keep(&resident));
            return;
        }
        if !given_up(&resident, &running).await {
            return;
        }
    }
}

/// What a member does as long as it is one.
async fn keep(resident: &Resident) {
    // A majority has what came of it. Millions of records take long to be freed.
    let left = std::mem::take(&mut resident.state.lock().left);
    resident.work.dispose(left);
    let kept = async {
        tokio::join!(keep_level(resident), keep_fresh(resident), keep_seen(resident));
    };
    tokio::select! {
        biased;
        () = removed(resident) => retire(resident).await,
        () = kept => {}
    }
}

/// The newest feature level that all who answered agree to.
fn level_of<'a>(heard: impl IntoIterator<Item = (&'a String, &'a Answer)>) -> u32 {
    heard.into_iter().map(|(_, answer)| answer.level).min().unwrap_or(LEVEL_MIN)
}

/// Raises the cluster's feature level when all members know a newer one, where this node leads group 0.
/// Runs as long as the node.
async fn keep_level(resident: &Resident) {
    loop {
        tokio::time::sleep(LEVEL_PERIOD).await;
        let Some(running) = resident.running() else { return };
        let Some(meta) = running.groups.first() else { return };
        let (spec, Some(term)) = (running.roster.spec(), meta.is_leader()) else { continue };
        if spec.level() >= resident.options.level() {
            continue;
        }
        let heard = birth::hello(&resident.peers, &resident.own()).await;
        let answers = |id| heard.values().any(|answer| answer.id == id);
        let level = level_of(&heard);
        if level > spec.level() && spec.members().iter().all(|member| answers(member.id)) {
            let raised = meta.propose(term, Meta::raising(level));
            if let Ok(Ok(_)) = tokio::time::timeout(PROPOSE_TIMEOUT, raised).await {
                tracing::info!(event = "feature_level_raised", level);
            }
        }
    }
}

async fn given_up(resident: &Resident, running: &Running) -> bool {
    tracing::warn!(event = "membership_given_up", cluster = %running.cluster);
    match resident.give_up(running).await {
        Ok(()) => {
            let others = resident.own().peers.into_keys();
            let missing = others.filter(|name| *name != resident.options.name).collect();
            resident.phase.send_replace(Phase::Waiting { missing });
            true
        }
        Err(error) => {
            tracing::error!(event = "membership_not_given_up", %error);
            false
        }
    }
}

/// Asks until this node has groups.
async fn born(resident: &Arc<Resident>) -> (Arc<Running>, Birth) {
    loop {
        let own = resident.own();
        let heard = birth::hello(&resident.peers, &own).await;
        #[cfg(test)]
        let (own, heard) = planted::among_those_that_answered(own, heard);
        // Somebody may have founded meanwhile.
        if let Some(running) = resident.running() {
            return (running, Birth::Founded);
        }
        let verdict = judge(&own, &heard);
        let wait = match &verdict {
            Verdict::Refused(_) => REFUSED_PERIOD,
            _ => ASK_PERIOD,
        };
        let phase = match verdict {
            Verdict::Wait { missing } => Phase::Waiting { missing },
            Verdict::Await { founder } => Phase::Waiting { missing: vec![founder] },
            Verdict::Join { cluster, told_by } => {
                let level = resident.options.level();
                match birth::join(&resident.peers, &own, cluster, level).await {
                    Joined::Admitted(spec) => match resident.become_member(spec, FOLLOWS).await {
                        Ok(running) => return (running, Birth::Joined),
                        Err(reason) => Phase::Refused(reason),
                    },
                    Joined::Unheard => {
                        let left = left_of(cluster, &own, &heard);
                        Phase::Joining { cluster, told_by, left }
                    }
                    Joined::Refused(reason) => Phase::Refused(reason),
                }
            }
            Verdict::Refused(reason) => Phase::Refused(reason),
            Verdict::Found(ids) => match found(resident, &own, ids, level_of(&heard)).await {
                Ok(Some(running)) => return (running, Birth::Founder),
                Ok(None) => continue,
                Err(reason) => Phase::Refused(reason),
            },
        };
        tell(resident, phase);
        let mut told = resident.phase.subscribe();
        let founded = told.wait_for(|phase| *phase == Phase::Founded);
        let _ = tokio::time::timeout(wait, founded).await;
    }
}

/// Founds a cluster: all others must accept before anything is begun. Nothing if another node is to
/// found, as somebody knows by now.
async fn found(
    resident: &Arc<Resident>,
    own: &Own,
    ids: BTreeMap<String, NodeId>,
    level: u32,
) -> Result<Option<Arc<Running>>, String> {
    let legacy = resident.state.lock().left.legacy.clone();
    let after = legacy.map(|legacy| legacy.position);
    let spec = new_spec(resident, own, ids).map_err(|error| error.to_string())?;
    let spec = spec.ok_or("the nodes that answered make no cluster")?;
    let spec = spec.raised(level).unwrap_or(spec);
    let mut unheard = String::new();
    for _ in 0..FOUND_ATTEMPTS {
        match birth::found(&resident.peers, own, &spec, after).await {
            Found::Accepted => {
                return resident.become_member(spec, Beginning::Own).await.map(Some);
            }
            Found::Outdated => {
                tokio::time::sleep(ASK_PERIOD).await;
                return Ok(None);
            }
            Found::Refused { name, reason } => return Err(format!("{name} refused: {reason}")),
            Found::Unheard(name) => unheard = name,
        }
        tokio::time::sleep(ASK_PERIOD).await;
    }
    Err(format!("{unheard} did not answer when the cluster was bootstrapped"))
}

fn new_spec(
    resident: &Resident,
    own: &Own,
    ids: BTreeMap<String, NodeId>,
) -> Result<Option<Spec>, NotStarted> {
    let (mut cluster, mut key_secret) = ([0; 16], [0; 16]);
    (resident.random)(&mut cluster)?;
    (resident.random)(&mut key_secret)?;
    let founder = |(name, id): (String, NodeId)| {
        let address = own.peers.get(&name)?.clone();
        Some(Start { id, member: Member { name, address } })
    };
    let members = ids.into_iter().filter_map(founder).collect();
    let cluster = ClusterId(u128::from_be_bytes(cluster));
    let options = &resident.options;
    Ok(Spec::new(cluster, key_secret, options.groups, options.bounds, members))
}

/// Logs what is new.
pub(super) fn tell(resident: &Resident, phase: Phase) {
    let is_new = resident.phase.send_if_modified(|before| {
        // A member is not told back by a round of asking that began before.
        let is_new = *before != phase && *before != Phase::Founded;
        if is_new {
            before.clone_from(&phase);
        }
        is_new
    });
    if !is_new {
        return;
    }
    let name = &resident.options.name;
    match phase {
        Phase::Waiting { missing } => {
            let missing = missing.join(", ");
            tracing::info!(event = "cluster_awaited", missing);
        }
        Phase::Joining { cluster, told_by, .. } => tracing::info!(
            event = "cluster_joining",
            %cluster,
            told_by,
            "node {name} waits for a majority of this cluster to admit it"
        ),
        Phase::Resuming { missing } if missing.is_empty() => {}
        Phase::Resuming { missing } => {
            let missing = missing.join(", ");
            tracing::info!(event = "cluster_resuming", missing);
        }
        Phase::Refused(reason) => tracing::error!(event = "cluster_refused", reason),
        Phase::Founded | Phase::Member | Phase::Removed(_) => {}
    }
}
