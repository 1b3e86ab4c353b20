//! `test`, `replay` and `explain --config`, which run a file without a node.

mod commands;
mod live_log;
