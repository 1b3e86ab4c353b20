//! The client's integration tests, in one program so that they are linked once.
#![expect(clippy::unwrap_used, clippy::expect_used, reason = "test helpers fail by panicking")]

mod calls;
mod few_dependencies;
mod nodes;
mod stream;
mod tower_bodies;
mod tower_errors;
mod tower_layer;
