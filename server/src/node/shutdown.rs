//! Graceful shutdown: announce, drain callers, and close the admin listener last.
//!
//! 1. *Announce*: health checks fail (gRPC `NOT_SERVING`, `/readyz` 503, `/healthcheck` 500), and
//!    every listener goes on as before, for the notice. After SIGINT there is none.
//! 2. *Callers*: decide and http accept nothing more; what is in flight is answered, within a
//!    bound.
//! 3. *Operators*: admin and its socket end last.
//!
//! A second signal ends the process at once. See `docs/adr/runtime.md`.

use std::time::Duration;

use tokio::sync::watch;
use tollgate_cluster::ReplicatedLedger;
use tollgate_config::Node;
use tollgate_listen::state::HealthState;
use tollgate_runtime::drain::{Drain, ShutdownSignal, Signals};
use tollgate_runtime::systemd;
use tollgate_service::grpc::Health;

use super::acceptors::Acceptors;
use super::hot_restart::HotRestart;
use super::successor;
use crate::events::{self, log};

/// The exit status of a process that a second signal ended.
const FORCED_EXIT_CODE: i32 = 130;

/// The time for the steps after the drain, such as sending the last costs.
const CLEANUP_MAX: Duration = Duration::from_secs(30);

/// The phases of shutdown, each of which starts once.
#[derive(Debug, Default)]
pub(super) struct Shutdown {
    /// True while the admin socket is free for another process that takes over.
    pub(super) admin_socket: watch::Sender<bool>,
    /// The other process has taken over and serves operators.
    pub(super) handed_over: Drain,
    /// The cluster has removed this member, which can rejoin only as a new process.
    pub(super) removed: Drain,
    pub(super) state: HealthState,
    pub(super) callers: Drain,
    pub(super) operators: Drain,
}

impl Shutdown {
    /// Waits for a reason to stop, then runs shutdown until callers are no longer accepted.
    pub(super) async fn run(
        &self,
        signals: &mut Signals,
        health: &Health,
        cluster: Option<&ReplicatedLedger>,
        node: &Node,
        acceptors: &Acceptors,
        handover: Option<HotRestart>,
    ) -> anyhow::Result<()> {
        let handed_over = async {
            match handover {
                Some(handover) => handover.wait_for_successor(&self.admin_socket).await,
                None => successor::refuse_requests().await,
            }
        };
        let received = tokio::select! {
            received = signals.next() => received,
            () = handed_over => {
                let connections = acceptors.caller_connections();
                log!(
                    events::HOT_RESTART_DONE,
                    connections,
                    "a new edge has taken over; finishing the requests in flight before exiting"
                );
                // systemd repeats the signal to each process that remains in a stopping unit.
                if systemd::is_supervised() {
                    signals.ignore_terminate();
                }
                self.handed_over.start();
                self.callers.start();
                return Ok(());
            }
            // Without a notice, because the node can decide nothing in that time.
            () = self.removed.watch().started() => {
                self.close(acceptors);
                return Ok(());
            }
        };
        // A person waits at a terminal. An orchestrator waits in any case, and for its callers this
        // node may still be the one to connect to.
        let is_hurried = received == ShutdownSignal::Interrupt;
        if is_hurried {
            self.callers.expedite();
            self.operators.expedite();
        }
        let notice = if is_hurried { Duration::ZERO } else { node.drain_notice };
        let (signal, notice_ms) = (received.name(), notice.as_millis());
        log!(events::DRAINING, signal, notice_ms, "shutting down; health checks now fail");
        systemd::stopping(notice + node.drain_timeout + CLEANUP_MAX);
        self.state.set_draining();
        cluster.into_iter().for_each(ReplicatedLedger::start_draining);
        health.stop().await;
        tokio::select! {
            () = tokio::time::sleep(notice) => {}
            received = signals.next() => force_exit(received),
        }
        self.close(acceptors);
        Ok(())
    }

    fn close(&self, acceptors: &Acceptors) {
        let connections = acceptors.caller_connections();
        log!(
            events::CLOSING,
            connections,
            "closing the listeners and finishing the requests in flight"
        );
        self.callers.start();
    }
}

/// Waits for cores to end, unless a second signal says not to.
pub(super) async fn join(
    signals: &mut Signals,
    join: impl FnOnce() + Send + 'static,
) -> anyhow::Result<()> {
    let joined = tokio::task::spawn_blocking(join);
    wait(signals, async { Ok(joined.await?) }).await
}

/// Waits for a shutdown step; a second signal exits instead.
pub(super) async fn wait(
    signals: &mut Signals,
    step: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    tokio::select! {
        step = step => step,
        received = signals.next() => force_exit(received),
    }
}

fn force_exit(received: ShutdownSignal) -> ! {
    log!(
        events::DRAIN_CUT_OFF,
        signal = received.name(),
        "received a second signal; exiting without finishing the requests in flight"
    );
    std::process::exit(FORCED_EXIT_CODE)
}
