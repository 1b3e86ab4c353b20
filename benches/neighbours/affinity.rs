//! CPU affinity of the node and its callers.

use std::process::Command;
use std::sync::LazyLock;
use std::{fmt, fs};

/// The cores that this process had before it pinned itself.
static CORES: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CpuAffinity {
    /// The node's worker has this core, its other threads and the callers the others.
    Apart { node: usize, callers: String },
    /// Nothing is pinned.
    Together,
}

impl CpuAffinity {
    /// Gives the worker of the node with this process ID a core, and everything else the others:
    /// the node's other threads, this process and those that it starts.
    /// The worker's name begins with `worker`.
    pub(crate) fn assign(node: u32, worker: &str) -> Self {
        let cores = *CORES;
        if cores < 2 {
            return Self::Together;
        }
        let callers = format!("1-{}", cores - 1);
        let own = std::process::id();
        let are_others_pinned = pin_process(node, &callers) && pin_process(own, &callers);
        // So that its scheduling delay does not count against the node. The greedy caller has the
        // lowest priority either way.
        set_niceness(own, "-15");
        if are_others_pinned && pin_workers(node, worker, "0") {
            Self::Apart { node: 0, callers }
        } else {
            Self::Together
        }
    }
}

/// Gives this process all cores and the usual priority again, which the next node inherits.
pub(crate) fn reset() {
    let own = std::process::id();
    pin_process(own, &format!("0-{}", *CORES - 1));
    set_niceness(own, "0");
}

/// Pins all threads of a process to these cores; true on success.
fn pin_process(pid: u32, cores: &str) -> bool {
    taskset(&["--all-tasks", "--cpu-list", "--pid", cores, &pid.to_string()])
}

/// Sets the priority of all threads of a process, if that is permitted.
fn set_niceness(pid: u32, niceness: &str) {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return };
    for thread in threads.flatten() {
        let thread = thread.file_name().to_string_lossy().into_owned();
        let _ = Command::new("renice").args([niceness, "-p", &thread]).output();
    }
}

/// Pins a node's worker threads; true on success.
fn pin_workers(node: u32, prefix: &str, cores: &str) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{node}/task")) else { return false };
    let is_worker = |thread: &fs::DirEntry| {
        fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name.starts_with(prefix))
    };
    let mut workers = threads.flatten().filter(is_worker).peekable();
    let pin = |worker: fs::DirEntry| {
        taskset(&["--cpu-list", "--pid", cores, &worker.file_name().to_string_lossy()])
    };
    workers.peek().is_some() && workers.all(pin)
}

fn taskset(arguments: &[&str]) -> bool {
    let set = Command::new("taskset").args(arguments).output();
    set.is_ok_and(|output| output.status.success())
}

impl fmt::Display for CpuAffinity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apart { node, callers } => {
                write!(out, "the node's worker has core {node}; its other threads and the callers {callers}")
            }
            Self::Together => out.write_str(
                "the node's worker shares its core with the callers: what follows tells of the machine, too",
            ),
        }
    }
}
