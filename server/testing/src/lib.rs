//! Helpers that the unit tests of the server's crates share.

pub mod done;
pub mod logs;
pub mod vectors;
