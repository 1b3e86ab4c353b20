//! One caller floods an edge that has 512 MiB and 1,024 files, and its neighbour is still served.
//! `cargo xtask bench neighbours` measures the neighbour's latency under the same floods.

use std::time::Duration;

use anyhow::Context as _;
use tollgate_tests::flood::{Backends, Flood, Kind, MEMORY_BYTES, Sender, Site};
use tollgate_tests::memory_usage;
use tollgate_tests::wait::{self, Probe};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// The first check may overtake the flood's last requests.
const CHECKS: usize = 3;

async fn start(site: &Site, kind: Kind, sender: &Sender) -> anyhow::Result<Flood> {
    let flood = Flood::start(site.edge, kind, sender)?;
    flood.wait_for_full_strength().await?;
    Ok(flood)
}

async fn neighbour_is_served(kind: Kind) -> anyhow::Result<()> {
    for has_key in [true, false] {
        let mut site = Site::start(Backends::start().await?).await?;
        let sender =
            if has_key { Sender::Customer(site.greedy_key.clone()) } else { Sender::Anonymous };
        let _flood = start(&site, kind, &sender).await?;
        for _ in 0..CHECKS {
            site.check().await.with_context(|| format!("the flood has a key: {has_key}"))?;
        }
        let peak = memory_usage::peak_bytes(site.node.process().pid())?;
        assert!(peak < MEMORY_BYTES, "{peak} bytes");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn stalled_bodies_leave_buffers() -> anyhow::Result<()> {
    neighbour_is_served(Kind::StalledBodies).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn gzip_bombs_leave_threads() -> anyhow::Result<()> {
    neighbour_is_served(Kind::GzipBombs).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn long_queries_leave_time() -> anyhow::Result<()> {
    neighbour_is_served(Kind::LongQueries).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn busy_connections_leave_connections() -> anyhow::Result<()> {
    neighbour_is_served(Kind::Connections).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn streams_leave_descriptors() -> anyhow::Result<()> {
    neighbour_is_served(Kind::Streams).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn long_heads_leave_memory() -> anyhow::Result<()> {
    neighbour_is_served(Kind::LongHeads).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn unread_uploads_leave_memory() -> anyhow::Result<()> {
    neighbour_is_served(Kind::UnreadUploads).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn unread_responses_leave_memory() -> anyhow::Result<()> {
    neighbour_is_served(Kind::UnreadResponses).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn full_rate_queue_leaves_places() -> anyhow::Result<()> {
    neighbour_is_served(Kind::RateQueue).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn full_slot_queue_leaves_places() -> anyhow::Result<()> {
    neighbour_is_served(Kind::SlotQueue).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn idle_node_returns_the_memory_of_a_flood() -> anyhow::Result<()> {
    let mut site = Site::start(Backends::start().await?).await?;
    let pid = site.node.process().pid();
    let before = memory_usage::anonymous_bytes(pid)?;
    let wait_for_growth = async |what, is_right: fn(u64) -> bool| {
        wait::until(what, WAIT_MAX, async || match memory_usage::anonymous_bytes(pid) {
            Ok(bytes) if is_right(bytes.saturating_sub(before)) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?} bytes, from {before}")),
        })
        .await
    };
    let flood = start(&site, Kind::StalledBodies, &Sender::Anonymous).await?;
    wait_for_growth("full buffers", |bytes| bytes > 80 << 20).await?;
    drop(flood);
    wait_for_growth("the memory's return", |bytes| bytes < 20 << 20).await
}
