//! Runs the background tasks of each upstream service, and restarts them when the route table changes.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use tollgate_core::time::Clock;

use crate::Table;
use crate::upstream::monitor;

/// How often a new configuration is looked for.
const LOOK: Duration = Duration::from_secs(1);

/// Looks after the servers of the table that there is: follows their names and asks whether they are well.
/// Never ends.
pub async fn tend(table: impl Fn() -> Arc<Table>, clock: Arc<dyn Clock>) {
    let mut tended = Arc::new(Table::default());
    let mut tasks = JoinSet::new();
    loop {
        let now = table();
        if !Arc::ptr_eq(&now, &tended) {
            tasks = JoinSet::new();
            for service in now.services.iter().chain(&now.decided_by) {
                let (service, clock) = (Arc::clone(service), Arc::clone(&clock));
                tasks.spawn(monitor(service, clock));
            }
            tended = now;
        }
        while tasks.try_join_next().is_some() {}
        sleep(LOOK).await;
    }
}
