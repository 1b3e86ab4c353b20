//! The results of `bench lease`, and their tables.

use std::fmt;

use serde::Serialize;
use tollgate_benches::machine::Machine;
use tollgate_benches::spread::Spread;

#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub(super) machine: Machine,
    pub(super) rounds: u32,
    /// CPU of the three nodes in a second without calls.
    pub(super) idle_cluster_ms: Spread,
    pub(super) in_process: Vec<InProcessRow>,
    pub(super) rls: Vec<RlsRow>,
    pub(super) agent: AgentCost,
}

#[derive(Debug, Serialize)]
pub(super) struct InProcessRow {
    pub(super) name: &'static str,
    pub(super) cpu_ns: Spread,
    pub(super) millions_per_second: Spread,
}

#[derive(Debug, Serialize)]
pub(super) struct RlsRow {
    pub(super) keys: u32,
    pub(super) name: String,
    pub(super) per_second: Spread,
    /// Of all processes that take part, idle members included.
    pub(super) cpu_us: Spread,
    /// To the node alone, measured in turns with it.
    pub(super) ratio: Spread,
    /// The same for the thread that answers the calls, without heartbeats and renewals.
    pub(super) worker_ratio: Spread,
    /// Batches sent to a leader for 1,000 decisions.
    pub(super) messages_per_thousand: Spread,
}

#[derive(Debug, Serialize)]
pub(super) struct AgentCost {
    /// From the start of the process to `ready`.
    pub(super) ready_ms: Spread,
    pub(super) idle_bytes: u64,
    /// The most that was resident under load.
    pub(super) peak_bytes: u64,
    /// What is resident after the load, without the pages of the binary.
    pub(super) private_bytes: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}\n{} rounds; median (min-max)\n", self.machine, self.rounds)?;
        writeln!(out, "{:<24} {:>24} {:>22}", "one thread", "CPU ns/decision", "millions/s")?;
        for InProcessRow { name, cpu_ns, millions_per_second: rate } in &self.in_process {
            writeln!(out, "{name:<24} {:>24} {:>22}", cpu_ns.to_string(), rate.to_string())?;
        }
        writeln!(out, "\nRLS, 8 connections × 16 calls; CPU of all processes")?;
        let columns =
            "    req/s      CPU µs/decision       ÷ node alone  worker only  to leaders/1000";
        writeln!(out, "keys {:<22}{columns}", "")?;
        for row in &self.rls {
            let RlsRow { keys, name, per_second, cpu_us, ratio, messages_per_thousand, .. } = row;
            let (rate, messages) = (per_second.median, messages_per_thousand.median);
            let (cpu, ratio, worker) =
                (cpu_us.to_string(), ratio.to_string(), row.worker_ratio.median);
            writeln!(
                out,
                "{keys:>4} {name:<22}{rate:>9.0} {cpu:>20} {ratio:>18} {worker:>12.2} {messages:>16.2}"
            )?;
        }
        writeln!(out, "\nidle cluster: {} ms of CPU a second", self.idle_cluster_ms)?;
        let AgentCost { ready_ms, idle_bytes, peak_bytes, private_bytes } = self.agent;
        let [idle, peak, private] =
            [idle_bytes, peak_bytes, private_bytes].map(|bytes| bytes as f64 / f64::from(1 << 20));
        writeln!(
            out,
            "agent: ready after {ready_ms} ms; {idle:.1} MiB idle, {peak:.1} MiB at most, \
             {private:.1} MiB private"
        )
    }
}
