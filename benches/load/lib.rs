//! Shared benchmark tools: a gRPC load driver over bare HTTP/2, server processes that are killed on
//! drop, and CPU and memory readings.
//!
//! The driver shares the machine with the servers it measures, so it is built to cost little and
//! always the same: one thread, bodies encoded beforehand, no task spawned for a call. It decodes
//! every answer, because a server that answers wrongly is not fast.
//!
//! The bench binaries choose the targets, their order and the comparisons.

pub mod bodies;
mod call;
pub mod callers;
pub mod client;
pub mod clock;
pub mod drive;
pub mod floor;
pub mod machine;
pub mod measurement;
pub mod method;
pub mod node;
pub mod outcome;
pub mod pair;
pub mod picker;
pub mod process;
pub mod program;
pub mod response;
pub mod run;
pub mod settings;
pub mod spread;
pub mod usage;
