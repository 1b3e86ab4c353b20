//! The memory that this process may use, and the return of free memory to the system.

use std::sync::LazyLock;
use std::time::Duration;

use sysinfo::{Process, ProcessRefreshKind, ProcessesToUpdate, System};

/// The pause between two returns. A thread that has work gets its pages back within it.
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);

/// Assumed where the system reports nothing, as without `/proc`.
const UNKNOWN_BYTES: u64 = 1 << 30;

static LIMIT: LazyLock<u64> = LazyLock::new(|| {
    let available = available_bytes().unwrap_or(UNKNOWN_BYTES);
    available.min(crate::os::resident_bytes_max().unwrap_or(u64::MAX))
});

/// The least of the machine's memory, the limit of the process's cgroup and `ulimit -m`, in bytes, as
/// they were at the first call.
pub fn limit() -> usize {
    usize::try_from(*LIMIT).unwrap_or(usize::MAX)
}

fn available_bytes() -> Option<u64> {
    let mut system = System::new().ok()?;
    system.refresh_memory();
    let pid = sysinfo::get_current_pid().ok()?;
    let only = ProcessesToUpdate::Some(&[pid]);
    system.refresh_processes_specifics(only, false, ProcessRefreshKind::nothing().without_tasks());
    let bytes = match system.process(pid).and_then(Process::cgroup_limits) {
        Some(cgroup) => cgroup.total_memory,
        None => system.total_memory(),
    };
    (bytes > 0).then_some(bytes)
}

/// Returns the calling thread's free pages to the system, again and again. The allocator does so
/// only while a thread allocates, so an idle node would keep the memory of its last flood.
pub(crate) async fn release_regularly() {
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        mimalloc::collect(true);
    }
}
