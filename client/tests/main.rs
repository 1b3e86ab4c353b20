//! The client's integration tests, in one program so that they are linked once.
#![expect(clippy::unwrap_used, clippy::expect_used, reason = "test helpers fail by panicking")]

mod authorize;
mod authorize_layer;
mod dependency_count;
mod fake_nodes;
mod large_numbers;
mod retries;
mod stream;
mod tower_bodies;
mod tower_errors;
mod tower_layer;
