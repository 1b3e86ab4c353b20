//! The reference pages of log events and error codes, which `cargo xtask codegen` writes from the
//! product's source. A test fails if they are stale.
//!
//! Names, levels, fields and statuses come from the code, and descriptions from comments beside it:
//!
//! - `// Event: MEANING Action: REMEDY` directly above one log call of each event.
//! - `` /// # Event `NAME` `` in a doc comment starts that event's own section.
//! - `// Error: CAUSE` above one use of each error code, or the doc comment of its enum variant.
//! - `` // Error `CODE`: CAUSE `` describes a code that another file of the same crate uses.
//!
//! The prose around the tables is in `reference/*.template`.

mod catalog;
mod comments;
mod errors;
mod events;
mod items;
mod markdown;
mod rules;
mod source;

use std::fs;

use anyhow::{Context as _, Result};

use self::source::Sources;
use crate::tidy::tree::{self, Tree};
use crate::workspace::Workspace;

/// Directories whose code is not part of the server.
const NOT_PRODUCT: [&str; 5] = ["benches/", "client/", "fuzz/", "tests/", "xtask/"];

struct Page {
    path: &'static str,
    text: String,
}

/// Writes the pages.
pub(crate) fn write(workspace: &Workspace) -> Result<()> {
    pages(workspace)?.iter().try_for_each(|Page { path, text }| {
        fs::write(workspace.root.join(path), text).with_context(|| format!("cannot write {path}"))
    })
}

fn pages(workspace: &Workspace) -> Result<[Page; 2]> {
    let mut paths = tree::list_files(workspace)?;
    paths.retain(|path| is_product(path));
    paths.sort();
    let sources = Sources::new(Tree::read(workspace, &paths)?.files)?;
    Ok([
        Page { path: "docs/reference/events.md", text: events::page(&sources)? },
        Page { path: "docs/reference/errors.md", text: errors::page(&sources)? },
    ])
}

fn is_product(path: &str) -> bool {
    let Some(module) = path.strip_suffix(".rs") else { return false };
    path.contains("/src/")
        && !NOT_PRODUCT.iter().any(|directory| path.starts_with(directory))
        && !module.split('/').any(|part| part == "tests" || part.ends_with("_tests"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_reference_pages_are_current() {
        let workspace = Workspace::read().unwrap();
        for Page { path, text } in pages(&workspace).unwrap() {
            let committed = fs::read_to_string(workspace.root.join(path)).unwrap_or_default();
            assert!(committed == text, "{path} is stale: run `cargo xtask codegen`");
        }
    }

    #[test]
    fn tests_and_tools_are_not_product() {
        assert!(is_product("edge/src/exchange.rs"));
        for path in ["edge/src/a_tests.rs", "edge/src/tests/a.rs", "xtask/src/a.rs", "a/src/b.md"] {
            assert!(!is_product(path), "{path}");
        }
    }
}
