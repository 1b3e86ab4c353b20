//! Compatibility with released versions, including mixed-version clusters.
//!
//! `cargo xtask released` runs these tests: they need the folder of earlier versions, and one of
//! them compiles a program.

mod agents;
mod compatibility;
mod edges;
mod openapi;
mod records;
mod responses;
mod schema;
mod upgrade;
