//! The code that all drivers share: a gRPC load generator over bare HTTP/2, server processes, CPU
//! and memory readings, the runner and its report.
//!
//! The generator shares the machine with the servers it measures, so it must cost little and
//! always the same: one thread, bodies encoded beforehand, no task spawned for a call. It decodes
//! every answer, because a server that answers wrongly is not fast.
//!
//! The drivers choose the targets, their order and the comparisons.

pub(crate) mod bodies;
mod call;
pub(crate) mod callers;
pub(crate) mod client;
pub(crate) mod clock;
mod difference;
pub(crate) mod drive;
#[cfg(test)]
mod drive_tests;
mod instructions;
pub(crate) mod machine;
pub(crate) mod measurement;
pub(crate) mod method;
pub(crate) mod node;
pub(crate) mod outcome;
pub(crate) mod pair;
pub(crate) mod picker;
pub(crate) mod process;
pub(crate) mod program;
pub(crate) mod report;
pub(crate) mod response;
pub(crate) mod runner;
pub(crate) mod spread;
pub(crate) mod usage;
pub(crate) mod workload;
