//! A cluster's counters that all fall into one group, because their first entry is constant.

use std::ops::Range;

use anyhow::ensure;
use tollgate_client::{Check, Client, Decide as _, Descriptor};
use tollgate_tests::cluster::Cluster;

use crate::client::lease_fixture::builder;

const LIMITS: &str = "
domain: api
descriptors:
  - key: generic_key
    descriptors: [{key: user, rate_limit: {unit: year, requests_per_unit: 9}}]
";

/// Charges a hundred users for each number, and returns the most that one of them has left.
async fn charge(cluster: &Cluster, hundreds: Range<u32>) -> anyhow::Result<u64> {
    let client: Client = builder(&[cluster.nodes()[0].addresses().decide]).build()?;
    let mut most = 0;
    for hundred in hundreds {
        let user = |number| {
            Descriptor::new([("generic_key", "login"), ("user", &format!("{hundred}-{number}"))])
        };
        let decision = client.check(&Check::descriptors("api", (0..100).map(user))).await?;
        most = decision.statuses().iter().fold(most, |most, status| most.max(status.remaining));
    }
    Ok(most)
}

#[tokio::test]
async fn one_group_uses_the_whole_store() -> anyhow::Result<()> {
    let sections = "counter_store: {max_counters: 6000}\n";
    let cluster = Cluster::start_with("", LIMITS, sections).await?;
    charge(&cluster, 0..30).await?;
    ensure!(charge(&cluster, 0..30).await? == 7, "a user has a fresh quota");
    Ok(())
}
