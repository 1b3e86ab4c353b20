//! Runs the background tasks of each upstream service, and restarts them when the route table
//! changes.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use tollgate_core::time::Clock;

use crate::RouteTable;
use crate::upstream::monitor;

/// How often a new configuration is looked for.
const CONFIG_POLL: Duration = Duration::from_secs(1);

/// Runs DNS resolution, health checks and outlier detection for the current table. Never returns.
pub async fn maintain(table: impl Fn() -> Arc<RouteTable>, clock: Arc<dyn Clock>) {
    let mut current = Arc::new(RouteTable::default());
    let mut tasks = JoinSet::new();
    loop {
        let latest = table();
        if !Arc::ptr_eq(&latest, &current) {
            tasks = JoinSet::new();
            for service in latest.services.iter().chain(&latest.decided_by) {
                let (service, clock) = (Arc::clone(service), Arc::clone(&clock));
                tasks.spawn(monitor(service, clock));
            }
            current = latest;
        }
        while tasks.try_join_next().is_some() {}
        sleep(CONFIG_POLL).await;
    }
}
