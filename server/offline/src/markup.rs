//! Keeps text from a file or a log as text in HTML and XML.

use std::fmt::{self, Write as _};

use tollgate_core::plan::is_unprintable;

/// Displays text for an element or a quoted attribute.
pub(crate) struct Escaped<'a>(pub(crate) &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| match c {
            '&' | '<' | '>' | '"' | '\'' | '\n' => write!(f, "&#{};", u32::from(c)),
            // XML cannot have most of these, even as references.
            '\u{fffe}' | '\u{ffff}' => f.write_char('\u{fffd}'),
            _ if is_unprintable(c) => f.write_char('\u{fffd}'),
            _ => f.write_char(c),
        })
    }
}
