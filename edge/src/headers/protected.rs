//! Keeps other spellings of the header names that Tollgate sets, strips or reads from upstreams.
//!
//! CGI and its heirs read `x_real_ip` and `x.real.ip` as `x-real-ip`. All other names pass as they
//! are: S3 signs them, and gRPC metadata often has `_`.

use std::collections::BTreeSet;

use http::HeaderMap;

use super::{cdn_loop, forwarded, hop_by_hop, remove_if};
use crate::codes;
use crate::failure::EdgeError;

/// The names that every edge uses, beside those of forwarding and of a connection.
const BUILT_IN: [&str; 21] = [
    "accept-encoding",
    "access-control-request-headers",
    "access-control-request-method",
    cdn_loop::NAME,
    "content-digest",
    "content-encoding",
    "content-length",
    "content-md5",
    "content-type",
    "grpc-timeout",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "x-http-method",
    "x-http-method-override",
    "x-method-override",
    "x-real-ip",
    "x-request-id",
    "x-trace-id",
];

/// The header names of a configuration. All are stored in lower case.
#[derive(Clone, Debug, Default)]
pub struct ProtectedHeaders {
    /// The names that clients may send, as the file spells them.
    exact: BTreeSet<String>,
    /// The same names, folded.
    names: BTreeSet<String>,
    /// The names that clients may not send, folded.
    reserved: BTreeSet<String>,
    /// The beginnings of further such names, folded.
    prefixes: BTreeSet<String>,
    /// The folded names that rules know only in another spelling.
    unjudged: BTreeSet<String>,
}

impl ProtectedHeaders {
    /// Adds a name that clients may not send. A final `*` stands for any rest.
    pub fn add_reserved(&mut self, name: &str) {
        match name.strip_suffix('*') {
            Some(prefix) => self.prefixes.insert(fold(prefix)),
            None => self.reserved.insert(fold(name)),
        };
    }

    /// Adds a name from which a value is read.
    pub fn add_read(&mut self, name: &str) {
        self.exact.insert(name.to_ascii_lowercase());
        self.names.insert(fold(name));
    }

    /// Adds a name whose absence may relax a rule. If it has a `_`, even its spelling with `-` must
    /// not pass.
    pub fn add_judged(&mut self, name: &str) {
        self.add_read(name);
        if name.contains('_') {
            self.unjudged.insert(fold(name));
        }
    }

    /// Refuses another spelling with `_` or `-`, and removes one with other punctuation.
    #[inline]
    pub(crate) fn enforce(&self, headers: &mut HeaderMap) -> Result<(), EdgeError> {
        if self.unjudged.is_empty() && headers.keys().all(|name| is_folded(name.as_str())) {
            return Ok(());
        }
        self.check(headers)?;
        remove_if(headers, |name| self.is_other_spelling(name));
        Ok(())
    }

    /// The refusal of [`Self::enforce`].
    #[inline(never)]
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), EdgeError> {
        let is_refused =
            |name: &str| (name.contains('_') || is_folded(name)) && self.is_other_spelling(name);
        if headers.keys().any(|name| is_refused(name.as_str())) {
            return Err(EdgeError::framing(codes::UNDERSCORE));
        }
        Ok(())
    }

    fn is_other_spelling(&self, name: &str) -> bool {
        if is_folded(name) {
            return self.unjudged.contains(name) && !self.exact.contains(name);
        }
        let folded = fold(name);
        // A reserved name with other punctuation is removed with the identity headers.
        let is_reserved = name.contains('_')
            && (self.reserved.contains(&folded)
                || self.prefixes.iter().any(|it| folded.starts_with(it)));
        is_built_in(&folded)
            || (is_reserved || self.names.contains(&folded)) && !self.exact.contains(name)
    }
}

fn is_built_in(name: &str) -> bool {
    BUILT_IN.contains(&name)
        || name.starts_with("x-forwarded-")
        || forwarded::CLIENT_IP_HEADERS.contains(name)
        || forwarded::TRUSTED_ONLY.contains(name)
        || hop_by_hop::is_stripped(name)
}

/// A name as the most lenient upstream reads it.
fn fold(name: &str) -> String {
    name.to_ascii_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "-")
}

#[inline]
fn is_folded(name: &str) -> bool {
    // A table, since every byte of every name is checked.
    static IS_PLAIN: [bool; 256] = {
        let mut table = [false; 256];
        let mut at = 0;
        while at < 256 {
            table[at] = matches!(at as u8, b'a'..=b'z' | b'0'..=b'9' | b'-');
            at += 1;
        }
        table
    };
    name.bytes().fold(true, |all, byte| all & IS_PLAIN[usize::from(byte)])
}
