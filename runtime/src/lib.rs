//! Process infrastructure without decision logic: the real clock, TCP and Unix listeners, name
//! resolution, outbound connections, backoff, the open-file limit, one current-thread runtime per
//! core, cross-core wake-ups, time slicing, callers' shares, drain, reports to systemd, and system
//! differences.

pub mod backoff;
pub mod boxed;
pub mod clock;
pub mod connect;
pub mod connections;
pub mod cores;
pub mod dns;
pub mod drain;
pub mod event;
pub mod events;
pub mod fair_queue;
pub mod files;
pub mod host;
pub mod io_timeout;
pub mod listen;
pub mod log_throttle;
pub mod long_work;
pub mod memory;
pub mod os;
mod owner;
pub mod poll_timer;
pub mod private_fs;
pub mod share;
pub mod stream;
pub mod systemd;
pub mod time_slice;
pub mod unix;
pub mod wake_batch;
mod write_through;

/// Held by tests that start a process, and by tests that need a descriptor to be closed: a child
/// shares all descriptors until it executes its program.
#[cfg(test)]
fn exclude_forks() -> std::sync::MutexGuard<'static, ()> {
    static FORKS: std::sync::Mutex<()> = std::sync::Mutex::new(());
    FORKS.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
