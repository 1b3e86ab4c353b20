//! Helpers that the unit tests of the server's crates share.

pub mod block_on;
pub mod logs;
pub mod test_vectors;
