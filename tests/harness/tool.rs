//! Programs and folders that `cargo xtask interop` finds, and names in a variable.

use std::path::PathBuf;

use crate::skip::skip;

/// The path in `variable`; without one the test `name` is recorded as skipped.
#[must_use]
pub fn or_skip(name: &str, variable: &str) -> Option<PathBuf> {
    let path = std::env::var_os(variable).filter(|path| !path.is_empty()).map(PathBuf::from);
    if path.is_none() {
        skip(name, &format!("no {variable}, which `cargo xtask interop` sets"));
    }
    path
}
