//! The parsed URL template of a composition's leg. `compose` expands it for each request.

use std::fmt;
use std::sync::Arc;

use tollgate_core::path::{PathOptions, normalize};
use tollgate_core::query::decode;
use tollgate_core::route::PathPattern;

use crate::template::{Piece, Scope, TemplateError, TextTemplate, split_outside_claims};

/// A path and query with placeholders for request values and earlier legs' responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LegTarget {
    pub(crate) path: Vec<TextTemplate>,
    /// Names and values, not encoded.
    pub(crate) query: Vec<(Box<str>, TextTemplate)>,
    pub(crate) text: Box<str>,
}

/// Why a leg target is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LegTargetError {
    /// Not a valid path.
    Path,
    /// An invalid template.
    Template(TemplateError),
}

impl fmt::Display for LegTargetError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path => f.write_str(
                "invalid subrequest path: expected a percent-encoded path that starts with `/` \
                 and has no host, `//`, `.` or `..` segments, such as \
                 `/users/{identity.user}?page={query.page}`",
            ),
            Self::Template(error) => error.fmt(f),
        }
    }
}

/// Displays the target as configured.
impl fmt::Display for LegTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl LegTarget {
    /// Parses a target for paths that match `pattern`; `legs` are the earlier legs.
    ///
    /// # Errors
    /// [`LegTargetError`].
    pub fn parse(
        text: &str,
        pattern: &PathPattern,
        legs: &[Arc<str>],
    ) -> Result<Self, LegTargetError> {
        let parse = |part: &str| {
            // The same as in `upstream.path`.
            let part = part
                .strip_prefix(':')
                .map_or_else(|| part.to_owned(), |name| format!("{{:{name}}}"));
            TextTemplate::parse(&part, pattern, Scope::Leg(legs)).map_err(LegTargetError::Template)
        };
        let path = split_outside_claims(text, '?').first().copied().unwrap_or_default();
        let query = text.get(path.len() + 1..).unwrap_or_default();
        let path = path.strip_prefix('/').ok_or(LegTargetError::Path)?;
        let path = split_outside_claims(path, '/')
            .into_iter()
            .map(parse)
            .collect::<Result<Vec<_>, _>>()?;
        let fixed = path.iter().map(|part| format!("/{}", part.fixed().unwrap_or("x")));
        let fixed: String = fixed.collect();
        if !normalize(&fixed, PathOptions::ALL)
            .is_ok_and(|one| one.path == fixed && !one.segments_changed)
        {
            return Err(LegTargetError::Path);
        }
        let parameters =
            split_outside_claims(query, '&').into_iter().filter(|parameter| !parameter.is_empty());
        let parameters = parameters.map(|parameter| {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            Ok((decode(name).into(), parse(value)?.percent_decoded()))
        });
        let query = parameters.collect::<Result<_, _>>()?;
        Ok(Self { path, query, text: text.into() })
    }

    /// The identity attributes that it uses.
    pub fn identity(&self) -> impl Iterator<Item = &Arc<str>> {
        self.parts().flat_map(TextTemplate::identity)
    }

    /// Whether the target inserts a value that identifies the caller.
    pub(crate) fn is_personal(&self) -> bool {
        self.parts().any(TextTemplate::is_personal)
    }

    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.parts().flat_map(TextTemplate::pieces)
    }

    fn parts(&self) -> impl Iterator<Item = &TextTemplate> {
        self.path.iter().chain(self.query.iter().map(|(_, value)| value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claim_names_may_contain_delimiters() {
        let pattern = PathPattern::parse("/").unwrap();
        for name in [
            "claims.https://example.com/id",
            "claims['https://a/?b=c&d']",
            r#"claims.a["}\"{/"].b"#,
        ] {
            let text = format!("/a/{{{name}}}/b?c={{{name}}}&d={{{{claims&e=?");
            let target = LegTarget::parse(&text, &pattern, &[]).unwrap();
            assert_eq!((target.path.len(), target.query.len()), (3, 3), "{name}");
            assert!(target.identity().map(|found| &**found).eq([name; 2]), "{name}");
        }
    }

    #[test]
    fn variables_name_only_earlier_subrequests() {
        let (pattern, earlier) = (PathPattern::default(), ["a".into(), "b".into()]);
        let parse = |text| LegTarget::parse(text, &pattern, &earlier);
        let target = parse("/{requests.b.id}").unwrap();
        assert!(matches!(target.pieces().next(), Some(Piece::Leg { leg: 1, .. })));
        for text in ["/{requests.c.id}", "/{legs.b.id}"] {
            let Err(LegTargetError::Template(TemplateError::Unknown(name, known))) = parse(text)
            else {
                panic!("{text} is accepted")
            };
            assert_eq!(format!("/{{{name}}}"), text);
            assert!(known.contains("{requests.b.KEY}"), "{known}");
        }
    }

    #[test]
    fn fixed_query_text_is_decoded_once() {
        let pattern = PathPattern::parse("/").unwrap();
        for (written, value) in [("a%20b", "a b"), ("%2541", "%41"), ("%7Bx}", "{x}"), ("5%", "5%")]
        {
            let target = LegTarget::parse(&format!("/?q={written}"), &pattern, &[]).unwrap();
            assert_eq!(target.query[0].1.fixed(), Some(value), "{written}");
        }
    }
}
