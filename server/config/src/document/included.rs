//! The files whose sections were merged into a document, so that issues can name them.

use std::sync::Arc;

use super::{Document, Position};
use crate::report::{Issue, SourceText};

/// A file that `include` added.
#[derive(Clone, Debug)]
pub(crate) struct IncludedFile {
    pub(crate) source: Arc<str>,
    pub(crate) text: SourceText,
    /// The number of routes in the files before it.
    pub(crate) routes_before: usize,
}

impl Document {
    /// The included file that a position is in; `None` for the main file.
    pub(super) fn included_at(&self, position: Position) -> Option<&IncludedFile> {
        self.included.get((position.file as usize).checked_sub(1)?)
    }

    /// A position as `FILE:LINE`.
    pub(crate) fn place(&self, position: Position) -> String {
        let source = self.included_at(position).map_or(&self.source, |file| &file.source);
        format!("{source}:{}", position.line)
    }

    /// Gives the route in an issue's key path the index that it has in its own file.
    pub(crate) fn localize(&self, issue: Issue) -> Issue {
        let file = self.included.iter().find(|file| file.source == issue.source);
        let path = file.and_then(|file| {
            let (index, rest) = issue.path.strip_prefix("routes[")?.split_once(']')?;
            let index = index.parse::<usize>().ok()?.checked_sub(file.routes_before)?;
            Some(format!("routes[{index}]{rest}"))
        });
        Issue { path: path.unwrap_or(issue.path), ..issue }
    }
}
