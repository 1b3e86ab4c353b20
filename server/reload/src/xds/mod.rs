//! Limits from an xDS server: one aggregated stream, state of the world, resources of
//! `ratelimit.config.ratelimit.v3`. Envoy Gateway drives a rate-limit service this way.
//!
//! `protocol.rs` is the pure protocol; `wire` has its messages; `build` validates a response per
//! domain; `grace` retains domains that a restarted server omits; `client` connects and publishes
//! the limits; `dry_run.rs` runs without a server. `docs/guides/migrate-from-ratelimit.md`
//! describes each failure.

mod build;
mod client;
mod connect;
mod dry_run;
mod grace;
mod protocol;
mod refused_domains;
mod wire;

pub(crate) use self::client::Client;
pub use self::dry_run::{DryRun, Outcome};
