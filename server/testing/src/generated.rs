//! Keeps a committed file equal to what a test generates.

use std::path::Path;
use std::{env, fs};

/// Set by `cargo xtask codegen`: the committed file is replaced instead of compared.
const WRITE: &str = "TOLLGATE_WRITE_GENERATED";

/// Asserts that the file at `path`, from the workspace's root, holds `text`. `cargo xtask codegen`
/// runs the tests named `generated_file_is_current`.
///
/// # Panics
/// If the file differs, naming the first line that does.
pub fn assert_current(path: &str, text: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    let committed = fs::read_to_string(&file).unwrap_or_default();
    match first_difference(&committed, text) {
        None => {}
        Some(_) if env::var_os(WRITE).is_some() => {
            fs::write(&file, text).unwrap_or_else(|error| panic!("cannot write {path}: {error}"));
        }
        Some(line) => panic!("{path}:{line}: is stale; run cargo xtask codegen"),
    }
}

/// The first line, from 1, that is not the same in both; `None` for equal texts.
fn first_difference(committed: &str, fresh: &str) -> Option<usize> {
    if committed == fresh {
        return None;
    }
    let same = committed.split('\n').zip(fresh.split('\n')).take_while(|(a, b)| a == b).count();
    Some(same + 1)
}

#[cfg(test)]
mod tests {
    use super::first_difference;

    #[test]
    fn names_the_first_line_that_differs() {
        assert_eq!(first_difference("a\nb\n", "a\nb\n"), None);
        assert_eq!(first_difference("a\nb\n", "a\nc\n"), Some(2));
        assert_eq!(first_difference("a\nb\n", "a\nb"), Some(3));
    }
}
