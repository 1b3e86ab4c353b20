//! Under a low file descriptor limit, callers get only their share.

use std::time::Duration;

use anyhow::ensure;
use tokio::net::TcpStream;
use tollgate_core::share;
use tollgate_tests::rls::request;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

/// Fewer than the connections that are tried.
const FILES: usize = 290;

const ATTEMPTS: usize = 150;

const TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::test]
async fn admin_responds_when_listeners_are_full() -> anyhow::Result<()> {
    let node = Tollgate::builder().workers(1).open_files(FILES).start().await?;
    let scarce = node.log().into_iter().find(|event| event["event"] == "files_scarce");
    ensure!(scarce.is_some_and(|event| event["files"] == FILES), "{:?}", node.log());
    let mut held = Vec::new();
    for address in [node.decide_addr(), node.http_addr()] {
        for _ in 0..ATTEMPTS {
            held.push(TcpStream::connect(address).await?);
        }
    }
    wait::until("full listeners", TIMEOUT, async || {
        let metrics = match node.admin_get("/metrics").await {
            Ok(response) => response.text().to_string(),
            Err(error) => return Probe::NotYet(format!("{error:#}")),
        };
        let value = |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name));
        let is_full = |listener: &str| {
            let open = value(&format!("tollgate_connections{{listener=\"{listener}\"}} "));
            let most = value(&format!("tollgate_connections_max{{listener=\"{listener}\"}} "));
            let share = most.and_then(|most| most.parse().ok()).map(share::largest);
            let open = open.and_then(|open| open.parse::<usize>().ok());
            share.is_some() && open >= share
        };
        let full = ["decide", "http"].map(is_full);
        if full == [true; 2] { Probe::Ready(()) } else { Probe::NotYet(format!("{full:?}")) }
    })
    .await?;
    for path in ["/livez", "/readyz"] {
        ensure!(node.admin_get(path).await?.status == 200, "{path}");
    }
    drop(held);
    // What they held is there again.
    wait::until("room for a caller", TIMEOUT, async || match node.rls().await {
        Ok(mut client) => match client.should_rate_limit(request("d", &[("a", "b")])).await {
            Ok(_) => Probe::Ready(()),
            Err(status) => Probe::NotYet(format!("{status:?}")),
        },
        Err(error) => Probe::NotYet(format!("{error:#}")),
    })
    .await
}
