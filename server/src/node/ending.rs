//! How a node ends: told first, then drained, and its operators can ask until the last.
//!
//! 1. *Told*: health checks say that the node goes (gRPC `NOT_SERVING`, `/readyz` 503,
//!    `/healthcheck` 500), and every listener goes on as before, for the notice. After SIGINT there is none.
//! 2. *Callers*: decide and http accept nothing more; what is in flight is answered, within a bound.
//! 3. *Operators*: admin and its socket end last.
//!
//! A second signal ends the process at once. See `docs/adr/2026-11-24-drain.md`.

use std::time::Duration;

use tollgate_runtime::drain::{Asked, Drain, Signals};
use tollgate_service::grpc::Health;

use super::handover::HandOver;
use super::open::Open;

/// The exit status of a process that a second signal ended.
const CUT_OFF: i32 = 130;

/// The steps of the end, each of which starts once.
#[derive(Debug, Default)]
pub(super) struct Ending {
    /// Another process is about to take over: the admin socket is free for it.
    pub(super) leaving: Drain,
    /// It has: operators ask that one.
    pub(super) given: Drain,
    pub(super) told: Drain,
    pub(super) callers: Drain,
    pub(super) operators: Drain,
}

impl Ending {
    /// Ends what operators ask, last of all.
    pub(super) fn leave(&self) {
        self.operators.start();
        self.leaving.start();
    }

    /// Waits until the node is asked to end, and leads it to where nothing more is accepted from
    /// callers.
    pub(super) async fn lead(
        &self,
        signals: &mut Signals,
        health: &Health,
        notice: Duration,
        open: &Open,
        handover: Option<HandOver>,
    ) -> anyhow::Result<()> {
        let given = async {
            match handover {
                Some(handover) => handover.given(&self.leaving).await,
                None => std::future::pending().await,
            }
        };
        let asked = tokio::select! {
            asked = signals.next() => asked,
            () = given => {
                let connections = open.callers();
                tracing::info!(event = "hot_restart_done", connections, "finishing calls in flight");
                self.given.start();
                self.callers.start();
                return Ok(());
            }
        };
        // A person waits at a terminal. An orchestrator waits in any case, and for its callers this node may still
        // be the one to connect to.
        let is_hurried = asked == Asked::Interrupt;
        if is_hurried {
            self.callers.hurry();
            self.operators.hurry();
        }
        let notice = if is_hurried { Duration::ZERO } else { notice };
        let (signal, notice_ms) = (asked.name(), notice.as_millis());
        tracing::info!(event = "draining", signal, notice_ms, "health checks report draining");
        self.told.start();
        health.stop().await;
        tokio::select! {
            () = tokio::time::sleep(notice) => {}
            asked = signals.next() => cut_off(asked),
        }
        let connections = open.callers();
        tracing::info!(event = "closing", connections, "finishing calls in flight");
        self.callers.start();
        Ok(())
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

/// Waits for a part of the end, unless a second signal says not to.
pub(super) async fn wait(
    signals: &mut Signals,
    ended: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    tokio::select! {
        ended = ended => ended,
        asked = signals.next() => cut_off(asked),
    }
}

fn cut_off(asked: Asked) -> ! {
    tracing::warn!(event = "drain_cut_off", signal = asked.name(), "second signal");
    std::process::exit(CUT_OFF)
}
