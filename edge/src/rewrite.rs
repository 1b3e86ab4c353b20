//! Rewrites the path and query for the upstream.

use std::borrow::Cow;

use percent_encoding::{
    AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode, utf8_percent_encode,
};
use tollgate_core::lenient_name::is_read_as;
use tollgate_core::path::{NormalizedPath, PathOptions, normalize};
use tollgate_core::query::{self, Parameter, Syntax, decode};
use tollgate_core::route::PathPattern;

use crate::codes;
use crate::failure::EdgeError;
use crate::parameter_name::escape_semicolons;
use crate::request_context::RequestContext;

/// Percent-encodes all but the unreserved characters (RFC 3986 §2.3).
pub(crate) const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A path and a query with captures of the route's pattern: `/orders?user_id=:id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rewrite {
    path: Vec<Segment>,
    /// Names as they are, not encoded.
    query: Vec<(Box<str>, Segment)>,
    /// Leading segments removed, if the rewrite only strips a prefix.
    stripped: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Segment {
    Text(Box<str>),
    /// A named capture.
    Named(Box<str>),
    /// The `*` capture.
    Rest,
}

/// Why a rewrite target is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RewriteError {
    /// Not a valid path.
    #[error(
        "invalid target path: expected a percent-encoded path that starts with `/` and has no \
         host, `//`, `.` or `..` segments; insert parts of `match.path` with `:name` or `*`, \
         such as `/v2/users/:id` or `/v2/*`"
    )]
    Path,
    /// The route's path has no such name.
    #[error(
        "unknown path parameter `:{0}`; capture it in `match.path` with a `:{0}` segment, or \
         with `(?<{0}>…)` in a regular expression"
    )]
    Unknown(String),
    /// `*` stands elsewhere than at the end, or the route's path has none.
    #[error(
        "`*` must be the whole last segment, and requires a `match.path` that ends in `/*`; \
         to strip a prefix, match `/api/*` and rewrite to `/*`"
    )]
    Rest,
}

impl Rewrite {
    /// Reads a target for requests whose paths fit `pattern`.
    ///
    /// # Errors
    /// [`RewriteError`].
    pub fn parse(text: &str, pattern: &PathPattern) -> Result<Self, RewriteError> {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        let inner = path.strip_prefix('/').ok_or(RewriteError::Path)?;
        let piece = |text: &str| match text.strip_prefix(':') {
            Some(name) if pattern.has_name(name) => Ok(Segment::Named(name.into())),
            Some(name) => Err(RewriteError::Unknown(name.to_owned())),
            None => Ok(Segment::Text(text.into())),
        };
        let (mut pieces, count) = (Vec::new(), inner.split('/').count());
        for (at, segment) in inner.split('/').enumerate() {
            match segment {
                "*" if at + 1 == count && pattern.has_rest() => pieces.push(Segment::Rest),
                _ if segment.contains('*') => return Err(RewriteError::Rest),
                // A slash at the end.
                "" if at + 1 == count && at > 0 => pieces.push(Segment::Text("".into())),
                "" if count == 1 => {}
                _ => pieces.push(piece(segment)?),
            }
        }
        let fixed = pieces.iter().map(|piece| match piece {
            Segment::Text(text) => format!("/{text}"),
            Segment::Named(_) => "/x".to_owned(),
            Segment::Rest => String::new(),
        });
        let fixed = format!("/{}", fixed.collect::<String>().trim_start_matches('/'));
        if fixed.contains("//") || !is_canonical(&fixed) {
            return Err(RewriteError::Path);
        }
        let mut parameters = Vec::new();
        for Parameter { name, value, .. } in query::parameters(query, Syntax::Strict) {
            parameters.push((decode(name).into(), piece(value)?));
        }
        let whole = pattern.to_string();
        let is_plain = whole.starts_with('/') && parameters.is_empty();
        let stripped = whole.strip_suffix(path).filter(|_| is_plain);
        let stripped = stripped.map_or(0, |before| before.matches('/').count());
        Ok(Self { path: pieces, query: parameters, stripped })
    }

    /// The prefix that this rewrite strips, as `/api` where `/api/*` becomes `/*`.
    pub(crate) fn prefix<'a>(&self, path: &'a str) -> Option<&'a str> {
        let end = path.match_indices('/').nth(self.stripped).map_or(path.len(), |(at, _)| at);
        path.get(..end).filter(|prefix| !prefix.is_empty())
    }

    /// Why an upstream's path does not show which path a client would request for it, if so.
    pub fn irreversibility(&self, pattern: &PathPattern) -> Option<&'static str> {
        let last = self.path.last();
        if pattern.has_rest() && last != Some(&Segment::Rest) {
            Some("it drops the `*` of `match.path`")
        } else if self
            .query
            .iter()
            .any(|(_, it)| matches!(it, Segment::Named(_)) && !self.path.contains(it))
        {
            Some("it moves a path parameter into the query")
        } else if pattern.to_string().starts_with('~') && !matches!(last, Some(Segment::Named(_))) {
            Some("it does not end in a group of the regular expression")
        } else {
            None
        }
    }

    /// The client's and the upstream's path, without the captures in which both end and without
    /// a final slash.
    pub(crate) fn bases<'a>(
        &self,
        pattern: &PathPattern,
        requested: &'a NormalizedPath<'_>,
    ) -> (&'a str, String) {
        let capture = |name: &str| pattern.capture_forwarded(name, requested).unwrap_or_default();
        let (mut public, mut pieces) = (requested.path.trim_end_matches('/'), &*self.path);
        while let [others @ .., last] = pieces {
            let end = match last {
                Segment::Rest => pattern.rest(&requested.path).trim_matches('/'),
                Segment::Named(name) => capture(name).trim_matches('/'),
                Segment::Text(text) if text.is_empty() => "",
                Segment::Text(_) => break,
            };
            // By position, because another parameter may have the same value.
            let is_last = |it: &str| {
                it.ends_with('/') && std::ptr::eq(public[it.len()..].as_ptr(), end.as_ptr())
            };
            match public.strip_suffix(end) {
                Some(before) if end.is_empty() || is_last(before) => {
                    public = before.trim_end_matches('/');
                }
                _ => break,
            }
            pieces = others;
        }
        let upstream = pieces.iter().flat_map(|piece| match piece {
            Segment::Text(text) => ["/", text],
            Segment::Named(name) => ["/", capture(name)],
            Segment::Rest => ["", ""],
        });
        (public, upstream.collect())
    }

    /// Rewrites a path that matches `pattern`, and `query`. Client parameters named like the
    /// rewrite's own are dropped. `None` if the result is ambiguous.
    pub(crate) fn apply(
        &self,
        pattern: &PathPattern,
        requested: &NormalizedPath<'_>,
        query: Option<&str>,
    ) -> Option<String> {
        let path = &*requested.path;
        let capture = |name: &str| pattern.capture_forwarded(name, requested).unwrap_or_default();
        let mut target = String::with_capacity(path.len() + query.map_or(0, str::len) + 16);
        for piece in &self.path {
            match piece {
                Segment::Text(text) => target.extend(["/", &**text]),
                Segment::Named(name) => target.extend(["/", capture(name)]),
                Segment::Rest => target.push_str(pattern.rest(path)),
            }
        }
        if target.is_empty() {
            target.push('/');
        }
        if !is_canonical(&target) {
            return None;
        }
        let mut before = '?';
        for (name, piece) in &self.query {
            let value: Vec<u8> = match piece {
                Segment::Text(text) => decode(text).into_owned().into(),
                Segment::Named(name) => percent_decode_str(capture(name)).collect(),
                Segment::Rest => Vec::new(),
            };
            target.push(std::mem::replace(&mut before, '&'));
            target.extend(utf8_percent_encode(name, ENCODED));
            target.push('=');
            target.extend(percent_encode(&value, ENCODED));
        }
        let own = |name: &str| self.query.iter().any(|(own, _)| is_read_as(name, own));
        for parameter in retained(query.unwrap_or_default(), own) {
            target.push(std::mem::replace(&mut before, '&'));
            if self.query.is_empty() {
                target.push_str(parameter);
            } else {
                target.push_str(&escape_semicolons(parameter, own));
            }
        }
        Some(target)
    }
}

/// The path and query after applying `target` and removing the `stripped` parameters.
pub(crate) fn rewrite_target(
    target: Option<&Rewrite>,
    ctx: &RequestContext<'_>,
    stripped: &[String],
) -> Result<String, EdgeError> {
    let NormalizedPath { path, query, .. } = ctx.path;
    let query = match query {
        Some(query) if !stripped.is_empty() => strip_parameters(query, stripped).map(Cow::Owned),
        query => query.map(Cow::Borrowed),
    };
    let result = match (target, &query) {
        (Some(target), query) => target.apply(&ctx.matches.path, ctx.path, query.as_deref()),
        (None, Some(query)) => Some(format!("{path}?{query}")),
        (None, None) => Some(path.clone().into_owned()),
    };
    result.ok_or(AMBIGUOUS_TARGET)
}

/// The rewritten path must be unambiguous too.
pub(crate) const AMBIGUOUS_TARGET: EdgeError = EdgeError::new(
    codes::TARGET,
    "invalid value in the upstream path, such as a dot segment, a slash or a control character",
);

/// A query without these parameters in any spelling; `None` if nothing remains.
fn strip_parameters(query: &str, stripped: &[String]) -> Option<String> {
    let is_stripped = |name: &str| stripped.iter().any(|stripped| decode(stripped) == name);
    let retained: Vec<_> = retained(query, is_stripped).collect();
    (!retained.is_empty()).then(|| retained.join("&"))
}

/// The raw parameters whose names are not taken, reading `+` both as a space and literally.
fn retained(query: &str, is_taken: impl Fn(&str) -> bool) -> impl Iterator<Item = &str> {
    query::parameters(query, Syntax::Strict).filter_map(move |Parameter { text, name, .. }| {
        (!is_taken(&decode(name)) && !is_taken(&decode_path(name))).then_some(text)
    })
}

/// Percent-decodes path text, where `+` is literal.
pub(crate) fn decode_path(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
}

/// Whether the path is already normalized.
fn is_canonical(path: &str) -> bool {
    normalize(path, PathOptions::ALL).is_ok_and(|one| one.path == path && !one.segments_changed)
}

#[cfg(test)]
#[path = "rewrite_tests.rs"]
mod tests;
