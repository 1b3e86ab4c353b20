//! A node under attack and an honest caller of it: what must hold during every attack.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use tollgate_tests::memory_usage::resident_bytes;
use tollgate_tests::tollgate::Builder;

use crate::listeners::honest_caller::HonestCaller;

/// Honest calls after an attack, while its connections are still held.
const CALLS_AFTER: usize = 10;

/// A node and its honest caller.
pub(crate) struct AttackFixture {
    pub(crate) honest: HonestCaller,
    resident_before: u64,
}

impl AttackFixture {
    /// A node of `builder` that has answered once.
    pub(crate) async fn start(builder: Builder) -> anyhow::Result<Self> {
        let honest = HonestCaller::start(builder).await?;
        let resident_before = resident_bytes(honest.pid())?;
        Ok(Self { honest, resident_before })
    }

    pub(crate) fn decide(&self) -> SocketAddr {
        self.honest.tollgate.decide_addr()
    }

    pub(crate) fn admin(&self) -> SocketAddr {
        self.honest.tollgate.admin_addr()
    }

    /// Runs an attack while the honest caller sends back-to-back calls on new connections. Every
    /// response must be correct and timely, and the node's memory must never grow by more than
    /// `bytes_max`.
    pub(crate) async fn run_attack<T>(
        &mut self,
        bytes_max: u64,
        attack: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let mut attack = std::pin::pin!(attack);
        let (mut calls, mut peak) = (0_u32, 0);
        let outcome = loop {
            let probe = async {
                self.honest.expect_served().await?;
                resident_bytes(self.honest.pid())
            };
            let mut probe = std::pin::pin!(probe);
            let mut outcome = None;
            let resident = loop {
                tokio::select! {
                    resident = &mut probe => break resident?,
                    ended = &mut attack, if outcome.is_none() => outcome = Some(ended),
                }
            };
            calls += 1;
            peak = peak.max(resident);
            if let Some(outcome) = outcome {
                break outcome;
            }
        };
        for _ in 0..CALLS_AFTER {
            self.honest.expect_served().await.context("after the attack")?;
        }
        peak = peak.max(resident_bytes(self.honest.pid())?);
        let grew = peak.saturating_sub(self.resident_before);
        eprintln!("{calls} honest calls; resident memory grew by {} KiB", grew >> 10);
        ensure!(grew <= bytes_max, "grew by {grew} bytes, {bytes_max} allowed");
        outcome
    }
}
