//! Helpers that the unit tests of the server's crates share.

#[expect(clippy::panic, reason = "fails the calling test")]
pub mod block_on;
#[expect(clippy::panic, reason = "fails the calling test")]
pub mod generated;
pub mod logs;
pub mod markdown;
#[expect(clippy::unwrap_used, reason = "fails the calling test")]
pub mod test_vectors;
