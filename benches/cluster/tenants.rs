//! Finds tenants whose clients are counted in a given group.
//!
//! The group follows from the first value that a limit counts by, hashed with a secret of the cluster,
//! so it cannot be reckoned here. It is found out by asking: the group is the one that has a key more.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use tollgate_proto::rls::RateLimitResponse;
use tollgate_tests::wait::{self, Probe};

use super::cases::{Question, Requests};
use super::doors::Door;
use super::nodes::Node;
use super::views::{GROUPS, Views};

/// Tenants in each group.
const TENANTS_EACH: usize = 8;

/// Names that are tried. That a group has fewer than eight of 200 is less likely than one in 10^20.
const NAMES_MAX: usize = 200;

/// For one answer, and until it shows in the number of keys.
const TIME_MAX: Duration = Duration::from_secs(5);

/// The clients of the n-th tenant are in group `1 + n % GROUPS`.
pub(crate) async fn find(nodes: &[Node], door: &Door) -> anyhow::Result<Vec<String>> {
    let mut found = [const { Vec::new() }; GROUPS];
    let mut before = keys(nodes).await?;
    for number in 0..NAMES_MAX {
        if found.iter().all(|tenants: &Vec<String>| tenants.len() >= TENANTS_EACH) {
            let nth = |at: usize| found.get(at % GROUPS)?.get(at / GROUPS).cloned();
            return (0..GROUPS * TENANTS_EACH).map(nth).collect::<Option<_>>().context("tenants");
        }
        let tenant = format!("tenant-{number}");
        let one_client = Question { has_four_limits: false, is_hot: true };
        let requests = Requests::of(one_client, std::slice::from_ref(&tenant));
        let answer: RateLimitResponse = door.fleet.ask(requests.bodies.first(), TIME_MAX).await?;
        ensure!(answer.statuses.len() == 1, "{answer:?}");
        let (group, after) =
            wait::until("a key more", TIME_MAX, async || match keys(nodes).await {
                Ok(after) => match (0..GROUPS).find(|group| after[*group] > before[*group]) {
                    Some(group) => Probe::Holds((group, after)),
                    None => Probe::NotYet(format!("{after:?}")),
                },
                Err(error) => Probe::Never(format!("{error:#}")),
            })
            .await?;
        before = after;
        found[group].push(tenant);
    }
    bail!("{NAMES_MAX} tenants are spread too unevenly over {GROUPS} groups")
}

/// Keys of each group; its leader has counted what was answered.
async fn keys(nodes: &[Node]) -> anyhow::Result<[u64; GROUPS]> {
    Ok(Views::of(nodes).await?.of_groups(|group| group.keys))
}
