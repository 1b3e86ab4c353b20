//! The suites: Tollgate as its peers see it, with one folder for each topic.
//!
//! Every test starts its own processes and touches nobody else's. They need the built binary
//! (`cargo xtask test` builds it); the ones through Envoy skip by name where there is no Envoy.
//! Limits here are mostly a year long: a window that rolls over during a test would be a new count.

mod admin;
mod auth;
mod client;
mod cluster;
mod config;
mod customers;
mod deploy;
mod edge;
mod harness;
mod holds;
mod listeners;
mod manual;
mod matrix;
mod offline;
mod ratelimit;
mod released;
mod storage;
mod telemetry;
mod yaml;
