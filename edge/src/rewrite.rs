//! What a request asks its upstream for, made of what it asked for here.

use std::borrow::Cow;
use std::fmt;

use http::StatusCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tollgate_core::path::{Canonical, Tolerated, canonical};
use tollgate_core::query::decoded;
use tollgate_core::route::PathPattern;

use crate::asked::Asked;
use crate::failure::Failure;

/// What is encoded in a query: all but what means itself everywhere (RFC 3986 §2.3).
pub(crate) const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A path and a query with names of the route's pattern in them: `/orders?user_id=:id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    path: Vec<Piece>,
    /// Names as they are, not encoded.
    query: Vec<(Box<str>, Piece)>,
    /// Segments at the beginning of the route's path that are left out, while all others stay.
    stripped: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(Box<str>),
    /// What stood in the place of this name.
    Named(Box<str>),
    /// What stood in the place of `*`.
    Rest,
}

/// Why a text is no target of a route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadTarget {
    /// It is no path that could be asked for.
    Path,
    /// The route's path has no such name.
    Unknown(String),
    /// `*` stands elsewhere than at the end, or the route's path has none.
    Rest,
}

impl fmt::Display for BadTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path => f.write_str("expected a path as `/orders?user_id=:id`"),
            Self::Unknown(name) => write!(f, "`match.path` has no `:{name}`"),
            Self::Rest => f.write_str("`*` is for what `match.path` has a `*` for, at the end"),
        }
    }
}

impl Target {
    /// Reads a target for requests whose paths fit `pattern`.
    ///
    /// # Errors
    /// [`BadTarget`].
    pub fn parse(text: &str, pattern: &PathPattern) -> Result<Self, BadTarget> {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        let inner = path.strip_prefix('/').ok_or(BadTarget::Path)?;
        let piece = |text: &str| match text.strip_prefix(':') {
            Some(name) if pattern.has_name(name) => Ok(Piece::Named(name.into())),
            Some(name) => Err(BadTarget::Unknown(name.to_owned())),
            None => Ok(Piece::Text(text.into())),
        };
        let (mut pieces, count) = (Vec::new(), inner.split('/').count());
        for (at, segment) in inner.split('/').enumerate() {
            match segment {
                "*" if at + 1 == count && pattern.has_rest() => pieces.push(Piece::Rest),
                _ if segment.contains('*') => return Err(BadTarget::Rest),
                // A slash at the end.
                "" if at + 1 == count && at > 0 => pieces.push(Piece::Text("".into())),
                "" if count == 1 => {}
                _ => pieces.push(piece(segment)?),
            }
        }
        let fixed = pieces.iter().map(|piece| match piece {
            Piece::Text(text) => format!("/{text}"),
            Piece::Named(_) => "/x".to_owned(),
            Piece::Rest => String::new(),
        });
        let fixed = format!("/{}", fixed.collect::<String>().trim_start_matches('/'));
        if fixed.contains("//") || !is_canonical(&fixed) {
            return Err(BadTarget::Path);
        }
        let mut parameters = Vec::new();
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            parameters.push((decoded(name).into(), piece(value)?));
        }
        let whole = pattern.to_string();
        let is_plain = whole.starts_with('/') && parameters.is_empty();
        let stripped = whole.strip_suffix(path).filter(|_| is_plain);
        let stripped = stripped.map_or(0, |before| before.matches('/').count());
        Ok(Self { path: pieces, query: parameters, stripped })
    }

    /// The beginning of a path that this target takes away, as `/api` where `/api/*` becomes `/*`.
    pub(crate) fn prefix<'a>(&self, path: &'a str) -> Option<&'a str> {
        let end = path.match_indices('/').nth(self.stripped).map_or(path.len(), |(at, _)| at);
        path.get(..end).filter(|prefix| !prefix.is_empty())
    }

    /// What is asked for in place of `asked`, which fits `pattern`, and `query`. Parameters that have a name of
    /// this target's own are no client's. Nothing, if upstreams could read it in several ways.
    pub(crate) fn apply(
        &self,
        pattern: &PathPattern,
        asked: &Canonical<'_>,
        query: Option<&str>,
    ) -> Option<String> {
        let path = &*asked.path;
        let found = |name: &str| pattern.capture_sent(name, asked).unwrap_or_default();
        let mut target = String::with_capacity(path.len() + query.map_or(0, str::len) + 16);
        for piece in &self.path {
            match piece {
                Piece::Text(text) => target.extend(["/", &**text]),
                Piece::Named(name) => target.extend(["/", found(name)]),
                Piece::Rest => target.push_str(pattern.rest(path)),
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
            let value = match piece {
                Piece::Text(text) => decoded(text),
                Piece::Named(name) => of_path(found(name)),
                Piece::Rest => Cow::Borrowed(""),
            };
            target.push(std::mem::replace(&mut before, '&'));
            target.extend(utf8_percent_encode(name, ENCODED));
            target.push('=');
            target.extend(utf8_percent_encode(&value, ENCODED));
        }
        let own = |name: &str| self.query.iter().any(|(own, _)| **own == *name);
        for parameter in kept(query.unwrap_or_default(), own) {
            target.push(std::mem::replace(&mut before, '&'));
            target.push_str(parameter);
        }
        Some(target)
    }
}

/// The path and query after applying `target` and removing the `hidden` parameters.
pub(crate) fn rewritten(
    target: Option<&Target>,
    asked: &Asked<'_>,
    hidden: &[String],
) -> Result<String, Failure> {
    let Canonical { path, query, .. } = asked.path;
    let query = match query {
        Some(query) if !hidden.is_empty() => without(query, hidden).map(Cow::Owned),
        query => query.map(Cow::Borrowed),
    };
    let made = match (target, &query) {
        (Some(target), query) => target.apply(&asked.matches.path, asked.path, query.as_deref()),
        (None, Some(query)) => Some(format!("{path}?{query}")),
        (None, None) => Some(path.clone().into_owned()),
    };
    made.ok_or(UNCLEAR)
}

/// What a route makes of a path has to have one reading, too.
pub(crate) const UNCLEAR: Failure = Failure::new(
    StatusCode::BAD_REQUEST,
    "target",
    "what the route makes of the path can be read in several ways",
);

/// A query without the parameters that are `hidden`, in every spelling; nothing, if it has no others.
fn without(query: &str, hidden: &[String]) -> Option<String> {
    let is_hidden = |name: &str| hidden.iter().any(|hidden| decoded(hidden) == name);
    let kept: Vec<_> = kept(query, is_hidden).collect();
    (!kept.is_empty()).then(|| kept.join("&"))
}

/// The parameters of a query as they came, without those whose names are taken, whether an upstream has `+` for a
/// space or for itself.
fn kept(query: &str, is_taken: impl Fn(&str) -> bool) -> impl Iterator<Item = &str> {
    query.split('&').filter(move |parameter| {
        let name = parameter.split('=').next().unwrap_or_default();
        let is_taken = is_taken(&decoded(name)) || is_taken(&of_path(name));
        !parameter.is_empty() && !is_taken
    })
}

/// A text of a path, as its reader has it: there `+` is itself.
pub(crate) fn of_path(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
}

/// Whether everybody reads a path in one way, which is this one.
fn is_canonical(path: &str) -> bool {
    canonical(path, Tolerated::ALL).is_ok_and(|one| one.path == path && !one.has_moved)
}

#[cfg(test)]
#[path = "rewrite_tests.rs"]
mod tests;
