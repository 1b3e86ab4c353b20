//! Parses arbitrary policy text safely.
//!
//! The parser recurses, and so does whatever walks or drops its tree: `1+1+…` with some thousand
//! terms would end the process on an ordinary stack. So the text is bounded first, and all work on
//! a tree of unknown depth happens on a thread whose stack holds the deepest that fits the text.

use std::thread;

use cel::{IdedExpr, common::ast::SourceInfo};

use super::cel_env::CEL_ENV;
use super::error::{ErrorKind, PolicyError, excerpt};

/// Bytes of an expression.
pub(super) const SOURCE_BYTES_MAX: usize = 4_096;

/// Stack for the deepest tree that [`SOURCE_BYTES_MAX`] can spell; memory that nobody touches costs
/// nothing. The worst that tests know takes less than 2 MiB.
const STACK_BYTES: usize = 32 << 20;

/// A syntax tree with source positions.
pub(super) struct ParsedExpr {
    pub(super) tree: IdedExpr,
    pub(super) source: SourceInfo,
}

/// Parses `source` and calls `then` on a thread with a large enough stack.
pub(super) fn parse_on_thread<T: Send>(
    source: &str,
    then: impl FnOnce(ParsedExpr) -> Result<T, PolicyError> + Send,
) -> Result<T, PolicyError> {
    if source.len() > SOURCE_BYTES_MAX {
        return Err(ErrorKind::TooLong(source.len()).into());
    }
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("policy".to_owned()).stack_size(STACK_BYTES);
        let running = thread.spawn_scoped(scope, || then(parse(source)?));
        // A parser panic becomes a compile error instead of aborting a reload.
        running
            .ok()
            .and_then(|running| running.join().ok())
            .unwrap_or(Err(ErrorKind::Parser.into()))
    })
}

fn parse(source: &str) -> Result<ParsedExpr, PolicyError> {
    match CEL_ENV.parser().parse_with_source_info(source) {
        Ok((tree, source)) => Ok(ParsedExpr { tree, source }),
        Err(errors) => Err(match errors.errors.first() {
            Some(first) => {
                let from_one = |at: isize| usize::try_from(at).unwrap_or_default().max(1);
                let (line, column) = (from_one(first.pos.0), from_one(first.pos.1));
                // The parser's own bound has no text of its own.
                let is_deep = first.msg.contains("Recursion limit");
                let kind = if is_deep {
                    ErrorKind::TooDeep
                } else {
                    ErrorKind::Syntax(excerpt(&first.msg))
                };
                PolicyError::at(line, column, kind)
            }
            None => ErrorKind::Parser.into(),
        }),
    }
}
