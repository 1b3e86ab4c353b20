//! Splits text into fields that spaces separate, and that may be in quotes.

use std::net::IpAddr;

use tollgate_core::address::parse_address;

/// The fields that are left of a line.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a> {
    pub(super) rest: &'a str,
}

/// A field without its quotes.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) text: &'a str,
    pub(super) is_quoted: bool,
}

impl<'a> Fields<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self { rest: text }
    }

    /// Reads the next field, and returns its text if it is in quotes.
    pub(super) fn next_quoted(&mut self) -> Option<&'a str> {
        let field = self.next()?;
        if field.is_quoted { Some(field.text) } else { None }
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    fn next(&mut self) -> Option<Field<'a>> {
        let rest = self.rest.trim_ascii_start();
        if rest.is_empty() {
            return None;
        }
        let Some(quoted) = rest.strip_prefix('"') else {
            let (text, rest) = rest.split_once(' ').unwrap_or((rest, ""));
            self.rest = rest;
            return Some(Field { text, is_quoted: false });
        };
        // Not every server escapes quotes, so only one before a space ends a field.
        let is_end = |&at: &usize| {
            let backslashes = quoted.as_bytes()[..at].iter().rev().take_while(|it| **it == b'\\');
            matches!(quoted.as_bytes().get(at + 1), None | Some(b' '))
                && backslashes.count() % 2 == 0
        };
        let end = memchr::memchr_iter(b'"', quoted.as_bytes()).find(is_end)?;
        self.rest = &quoted[end + 1..];
        Some(Field { text: &quoted[..end], is_quoted: true })
    }
}

/// Parses `ADDRESS:PORT`. HAProxy and AWS write IPv6 without brackets, so the port would pass for a
/// part of the address.
pub(super) fn parse_client(text: &str) -> Option<IpAddr> {
    let address = text.rsplit_once(':').map_or(text, |(address, _)| address);
    parse_address(address)
}
