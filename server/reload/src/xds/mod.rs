//! Limits from an xDS server: one aggregated stream, state of the world, resources of
//! `ratelimit.config.ratelimit.v3`. Envoy Gateway drives a rate-limit service this way.
//!
//! `machine` is the protocol, pure; `wire` its messages; `build` judges what came, domain by
//! domain; `grace` knows what a server that was just started may leave out; `client` connects, waits
//! and replaces what decides; `rehearsal` does without a server. `docs/xds.md` says what happens in
//! each failure.

mod build;
mod client;
mod connect;
mod grace;
mod machine;
mod refusals;
mod rehearsal;
mod wire;

pub(crate) use self::client::{Client, Parts};
pub use self::rehearsal::{Outcome, Rehearsal};
