//! Compatibility with the last release, including mixed clusters, and with the data of all releases.
//!
//! `cargo xtask released` runs these tests: they need the predecessor's binary or fixed ports, and
//! one of them compiles a program.

mod compatibility;
mod deployment;
mod edges;
mod openapi;
mod outdated;
mod records;
mod responses;
mod schema;
mod upgrade;
mod upgrade_steps;
