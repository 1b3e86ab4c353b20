//! From text to a tree, whatever the text is.
//!
//! The parser recurses, and so does whatever walks or drops its tree: `1+1+…` with some thousand
//! terms would end the process on an ordinary stack. So the text is bounded first, and all work on
//! a tree of unknown depth happens on a thread whose stack holds the deepest that fits the text.

use std::thread;

use cel::{IdedExpr, common::ast::SourceInfo};

use super::bad::{BadPolicy, Wrong, foreign};
use super::language::LANGUAGE;

/// Bytes of an expression.
pub(super) const SOURCE_BYTES_MAX: usize = 4_096;

/// Stack for the deepest tree that [`SOURCE_BYTES_MAX`] can spell; memory that nobody touches costs
/// nothing. The worst that tests know takes less than 2 MiB.
const STACK_BYTES: usize = 32 << 20;

/// An expression as a tree, and where its nodes stand.
pub(super) struct Parsed {
    pub(super) tree: IdedExpr,
    pub(super) source: SourceInfo,
}

/// Parses `source` and hands the tree on, on a thread that can bear its depth.
pub(super) fn apart<T: Send>(
    source: &str,
    then: impl FnOnce(Parsed) -> Result<T, BadPolicy> + Send,
) -> Result<T, BadPolicy> {
    if source.len() > SOURCE_BYTES_MAX {
        return Err(Wrong::Long(source.len()).into());
    }
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("policy".to_owned()).stack_size(STACK_BYTES);
        let running = thread.spawn_scoped(scope, || then(parse(source)?));
        // A panic of the parser is its answer to this text, not the end of a reload.
        running.ok().and_then(|running| running.join().ok()).unwrap_or(Err(Wrong::Parser.into()))
    })
}

fn parse(source: &str) -> Result<Parsed, BadPolicy> {
    match LANGUAGE.parser().parse_with_source_info(source) {
        Ok((tree, source)) => Ok(Parsed { tree, source }),
        Err(errors) => Err(match errors.errors.first() {
            Some(first) => {
                let from_one = |at: isize| usize::try_from(at).unwrap_or_default().max(1);
                let (line, column) = (from_one(first.pos.0), from_one(first.pos.1));
                // The parser's own bound has no text of its own.
                let is_deep = first.msg.contains("Recursion limit");
                let wrong = if is_deep { Wrong::Deep } else { Wrong::Syntax(foreign(&first.msg)) };
                BadPolicy::at(line, column, wrong)
            }
            None => Wrong::Parser.into(),
        }),
    }
}
