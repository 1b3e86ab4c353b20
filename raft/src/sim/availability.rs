//! Checks progress while one fault lasts: every node must keep deciding.

use std::time::Duration;

use futures_util::future::join_all;

use super::faults::two_hosts;
use super::harness::Harness;
use super::history::host_name;
use super::rng::SimRng;
use crate::durable::full_disk::FullDisk;

/// The time within which calls succeed again after a fault, on a fast network.
const RECOVERY_MAX: Duration = Duration::from_secs(2);

/// Cuts a link or one direction of it, or fills a disk, and expects decisions meanwhile.
pub(super) async fn survive_one_fault(harness: &Harness, rng: &mut SimRng) {
    let (host, other) = two_hosts(harness.hosts.len(), rng);
    let (name, other_name, round_trip) =
        (host_name(host), host_name(other), harness.network.round_trip());
    if rng.percent(30) {
        harness.event(format!("{name} has a full disk, and all must decide"));
        let _full = FullDisk::new(&harness.hosts[host].disk.data().dir);
        // This may take an election.
        return expect_decisions(harness, RECOVERY_MAX + round_trip * 25, rng).await;
    }
    let is_one_way = rng.percent(50);
    harness.event(format!(
        "{name} to {other_name} is cut (one way: {is_one_way}), and all must decide"
    ));
    if is_one_way {
        turmoil::partition_oneway(name, other_name);
    } else {
        turmoil::partition(name, other_name);
    }
    expect_decisions(harness, RECOVERY_MAX + round_trip * 4, rng).await;
    turmoil::repair(name, other_name);
}

/// Expects every live member to decide every key within `timeout`.
pub(super) async fn expect_decisions(harness: &Harness, timeout: Duration, rng: &mut SimRng) {
    let callers = harness.alive().into_iter().filter_map(|host| harness.caller(host));
    let decided = callers.map(|caller| {
        let mut rng = rng.fork();
        async move { caller.check_progress(timeout, &mut rng).await }
    });
    join_all(decided.collect::<Vec<_>>()).await;
}
