//! The counter store as a whole, for a node's users: its bounds, and the groups on other members.

use std::sync::Arc;

use tollgate_core::command::GroupBounds;
use tollgate_core::replica::Selection;

use super::{Cluster, Settings, reads, record_writes};
use crate::group::GroupId;
use crate::machine::StateView;

impl Cluster {
    /// Reads the store's capacity, once there is a cluster.
    pub(crate) fn capacity(&self) -> Option<Arc<dyn Fn() -> GroupBounds + Send + Sync>> {
        let membership = self.inner.running()?.membership.clone();
        Some(Arc::new(move || membership.spec().bounds()))
    }

    /// The most counters and bytes that the whole store has room for.
    #[must_use]
    pub fn store_bounds(&self) -> Option<(usize, usize)> {
        let spec = self.spec()?;
        let (bounds, groups) = (spec.bounds(), spec.groups() as usize);
        let own = self.inner.settings.lock().bounds;
        // The groups' parts are rounded.
        Some(match own.divided_by(groups) == bounds {
            true => (own.keys_max, own.bytes_max),
            false => (bounds.keys_max * groups, bounds.bytes_max * groups),
        })
    }

    /// Replaces this node's settings.
    pub fn set_settings(&self, settings: Settings) {
        *self.inner.settings.lock() = settings;
    }

    /// Runs a task on the cluster's runtime, from any other; `None` if that has stopped.
    pub async fn on_runtime<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        self.inner.tasks.spawn_on(task, &self.inner.runtime).await.ok()
    }

    /// Waits until this node has every record that any member has acknowledged; false if it cannot
    /// know that. May be called on any runtime.
    pub async fn catch_up_records(&self) -> bool {
        let node = Arc::clone(&self.inner);
        self.on_runtime(async move { record_writes::catch_up(&node).await }).await == Some(true)
    }

    /// Waits briefly until the members that respond have this node's records. May be called on any
    /// runtime.
    pub async fn spread_records(&self) {
        let node = Arc::clone(&self.inner);
        self.on_runtime(async move { record_writes::spread(&node).await }).await;
    }

    /// Reads a part of a counter group from another member, whose replica has at least the entry
    /// `index`. May be called on any runtime.
    ///
    /// # Errors
    ///
    /// A message that says why no replica was read.
    pub async fn read_remote(
        &self,
        group: GroupId,
        index: u64,
        selection: Selection,
    ) -> Result<StateView, String> {
        let node = Arc::clone(&self.inner);
        let read = async move {
            let running = node.running().ok_or("this node has not joined a cluster")?;
            let read = reads::read_remote(&node, &running, group, index, &selection).await?;
            Ok(read.snapshot.into_view())
        };
        let read = self.inner.tasks.spawn_on(read, &self.inner.runtime).await;
        read.unwrap_or_else(|error| Err(error.to_string()))
    }
}
