//! Runs the background tasks of each upstream service. A reload restarts only the tasks of services
//! that changed, so frequent reloads do not reset the others' timers and health check counts.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tollgate_core::time::Clock;
use tollgate_runtime::dns::OnNotFound;

use crate::upstream::{monitor, refresh_addresses};
use crate::{RouteTable, Service};

/// How often a new configuration is looked for.
const CONFIG_POLL: Duration = Duration::from_secs(1);

/// Runs DNS resolution, health checks and outlier detection for the current table. Never returns.
pub async fn maintain(table: impl Fn() -> Arc<RouteTable>, clock: Arc<dyn Clock>) {
    let (mut current, mut tasks) = (Arc::new(RouteTable::default()), Tasks::default());
    loop {
        let latest = table();
        if !Arc::ptr_eq(&latest, &current) {
            tasks.update(&latest, &clock);
            current = latest;
        }
        sleep(CONFIG_POLL).await;
    }
}

/// The task of each service.
#[derive(Default)]
struct Tasks(HashMap<TaskKey, Task>);

#[derive(PartialEq, Eq, Hash)]
struct TaskKey {
    service: Arc<str>,
    /// Whether the service's endpoints are Tollgate's own nodes.
    is_nodes: bool,
}

struct Task {
    service: Arc<Service>,
    _handle: AbortOnDropHandle<()>,
}

impl Tasks {
    /// Starts the tasks of new and changed services, and ends those of changed and removed ones.
    fn update(&mut self, table: &RouteTable, clock: &Arc<dyn Clock>) {
        let mut previous = std::mem::take(&mut self.0);
        for service in table.services.iter().chain(&table.decided_by) {
            let is_nodes = table.decided_by.as_ref().is_some_and(|it| Arc::ptr_eq(it, service));
            let key = TaskKey { service: Arc::clone(&service.name), is_nodes };
            let kept = previous.remove(&key).filter(|task| task.service.shares_state(service));
            // The nodes may also be among `services`.
            let entry = self.0.entry(key);
            entry.or_insert_with(|| kept.unwrap_or_else(|| Task::start(service, is_nodes, clock)));
        }
    }
}

impl Task {
    fn start(service: &Arc<Service>, is_nodes: bool, clock: &Arc<dyn Clock>) -> Self {
        let on_not_found = if is_nodes { OnNotFound::Keep } else { OnNotFound::Forget };
        let (watched, clock) = (Arc::clone(service), Arc::clone(clock));
        let task = tokio::spawn(async move {
            let checks = monitor(Arc::clone(&watched), clock);
            join(refresh_addresses(&watched, on_not_found), checks).await;
        });
        Self { service: Arc::clone(service), _handle: AbortOnDropHandle::new(task) }
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::ManualClock;

    use super::*;

    fn table(services: &[(&str, &str)]) -> RouteTable {
        let service = |(name, endpoint): &(&str, &str)| Service::new(name, [(*endpoint).into()]);
        let services: Vec<_> = services.iter().map(service).map(Arc::new).collect();
        RouteTable { decided_by: services.first().cloned(), services, ..RouteTable::default() }
    }

    #[tokio::test]
    async fn reload_restarts_only_changed_services() {
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::default());
        let (one, two) = ("127.0.0.1:1", "127.0.0.1:2");
        let before = table(&[("nodes", one), ("same", one), ("changed", one), ("removed", one)]);
        let after = table(&[("nodes", one), ("same", one), ("changed", two), ("added", one)]);
        after.inherit(&before);
        let mut tasks = Tasks::default();
        tasks.update(&before, &clock);
        tasks.update(&after, &clock);
        let started_by = |table: &RouteTable| {
            let has_task = |service: &&Arc<Service>| {
                tasks.0.values().any(|task| Arc::ptr_eq(&task.service, service))
            };
            let names = table.services.iter().filter(has_task).map(|one| one.name.to_string());
            names.collect::<Vec<_>>()
        };
        assert_eq!(started_by(&before), ["nodes", "same"]);
        assert_eq!(started_by(&after), ["changed", "added"]);
        assert_eq!(tasks.0.len(), 4);
    }
}
