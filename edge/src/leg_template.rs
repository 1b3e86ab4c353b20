//! The parsed URL template of a composition's leg. `compose` expands it for each request.

use std::fmt;
use std::sync::Arc;

use tollgate_core::path::{Tolerated, canonical};
use tollgate_core::query::decoded;
use tollgate_core::route::PathPattern;

use crate::template::{BadTemplate, Piece, Scope, TextTemplate};

/// A path and a query with places for what is known of a request, and of what earlier legs answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LegTarget {
    pub(crate) path: Vec<TextTemplate>,
    /// Names as they are, not encoded.
    pub(crate) query: Vec<(Box<str>, TextTemplate)>,
    /// Legs that have to be answered before: a bit for each.
    pub(crate) waits_for: u32,
    pub(crate) text: Box<str>,
}

/// Why a text is no target of a leg.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadLegTarget {
    /// It is no path that could be asked for.
    Path,
    /// A part of it is no template.
    Template(BadTemplate),
}

impl fmt::Display for BadLegTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path => {
                f.write_str("expected a path as `/users/{identity.user}?page={query.page}`")
            }
            Self::Template(wrong) => wrong.fmt(f),
        }
    }
}

/// As it was written.
impl fmt::Display for LegTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl LegTarget {
    /// Reads a target for requests whose paths fit `pattern`, of a leg behind `legs`.
    ///
    /// # Errors
    /// [`BadLegTarget`].
    pub fn parse(
        text: &str,
        pattern: &PathPattern,
        legs: &[Arc<str>],
    ) -> Result<Self, BadLegTarget> {
        let parse = |part: &str| {
            // The same as in `upstream.path`.
            let part = part
                .strip_prefix(':')
                .map_or_else(|| part.to_owned(), |name| format!("{{:{name}}}"));
            TextTemplate::parse(&part, pattern, Scope::Leg(legs)).map_err(BadLegTarget::Template)
        };
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        let path = path.strip_prefix('/').ok_or(BadLegTarget::Path)?;
        let path = path.split('/').map(parse).collect::<Result<Vec<_>, _>>()?;
        let fixed = path.iter().map(|part| format!("/{}", part.fixed().unwrap_or("x")));
        let fixed: String = fixed.collect();
        if !canonical(&fixed, Tolerated::ALL).is_ok_and(|one| one.path == fixed && !one.has_moved) {
            return Err(BadLegTarget::Path);
        }
        let parameters = query.split('&').filter(|parameter| !parameter.is_empty());
        let parameters = parameters.map(|parameter| {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            Ok((decoded(name).into(), parse(value)?))
        });
        let query = parameters.collect::<Result<_, _>>()?;
        let this = Self { path, query, waits_for: 0, text: text.into() };
        let legs = this.parts().flat_map(TextTemplate::pieces).filter_map(|piece| match piece {
            Piece::Leg { leg, .. } => Some(1 << leg),
            _ => None,
        });
        Ok(Self { waits_for: legs.fold(0, |all, leg: u32| all | leg), ..this })
    }

    /// What it names of who somebody is.
    pub fn identity(&self) -> impl Iterator<Item = &Arc<str>> {
        self.parts().flat_map(TextTemplate::identity)
    }

    fn parts(&self) -> impl Iterator<Item = &TextTemplate> {
        self.path.iter().chain(self.query.iter().map(|(_, value)| value))
    }
}
