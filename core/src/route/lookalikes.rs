//! Finds the routes that an upstream may take a request for, beside the one that it matches.
//!
//! Express runs the handler of `/admin` for `/Admin`, and Rails reads the last of two parameters.
//! This never changes a request's route. The authorizer adds the guards of the routes found here.

use std::collections::HashMap;

use smallvec::SmallVec;

use super::condition::Fit;
use super::pattern::{Pattern, segments};
use super::sent::Sent;
use super::spellings::{Spellings, lower_case};
use super::{HostPattern, Match, PathPattern, RouteRequest, Routes};

/// A route table as lenient upstreams read it.
#[derive(Clone, Debug, Default)]
pub struct Lookalikes {
    pub(super) spellings: Spellings,
    /// One for each host of each route, by precedence.
    pub(super) entries: Vec<Entry>,
    /// Ordered entry indices, by the first literal segment of the lenient path.
    by_first: HashMap<Box<str>, Vec<usize>>,
    /// Indices of all other entries.
    others: Vec<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) route: usize,
    pub(super) host: Option<HostPattern>,
    pub(super) matcher: Match,
    pub(super) lenient_path: PathPattern,
    /// The next entry whose path differs at most in case, if any of those differ.
    pub(super) twin: Option<usize>,
}

/// A route that an upstream may take a request for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookalike {
    /// The route's position in its list.
    pub route: usize,
    /// The request's path as this route spells it, if it does not match as it is.
    pub path: Option<String>,
    /// Whether the request matches however it is read, and not only in another spelling.
    pub is_exact: bool,
}

/// A path that an upstream may route, and the same as lenient patterns expect it.
struct Stem<'a> {
    path: &'a str,
    folded: std::borrow::Cow<'a, str>,
}

impl Lookalikes {
    /// Prepares the search in `routes`.
    pub fn new(routes: &Routes<usize>, spellings: Spellings) -> Self {
        let mut all = Self { spellings, ..Self::default() };
        for (index, (host, matcher, route)) in routes.by_host().enumerate() {
            let lenient_path = matcher.path.lenient(spellings);
            match lenient_path.first() {
                Some(first) => all.by_first.entry(first.into()).or_default().push(index),
                None => all.others.push(index),
            }
            all.entries.push(Entry {
                route,
                host: host.cloned(),
                matcher: Match { hosts: Vec::new(), ..matcher.clone() },
                lenient_path,
                twin: None,
            });
        }
        all.link_twins();
        all
    }

    /// The settings of the search.
    pub const fn spellings(&self) -> Spellings {
        self.spellings
    }

    /// The route of each way to read a request that matches `own`, including that route. `None` if
    /// one of them has no route.
    pub fn find(&self, request: &RouteRequest<'_>, own: &Match) -> Option<SmallVec<Lookalike, 2>> {
        // A route for `/app.js` says that this is not `/app`.
        let path_suffixes = self.spellings.path_suffixes && !own.path.is_literal();
        let paths = Spellings { path_suffixes, ..self.spellings }.stems(request.path);
        let stems: SmallVec<_, 2> = paths.iter().map(|path| self.stem(path)).collect();
        let sent = &Sent::new(request);
        let mut found = SmallVec::new();
        for index in self.candidates(&stems) {
            let entry = &self.entries[index];
            let Some(one) = self.resemble(entry, sent, &stems) else { continue };
            let is_last = one.is_exact;
            found.push(one);
            if is_last {
                let twins = self.twins(entry).filter_map(|it| self.resemble(it, sent, &stems));
                found.extend(twins.filter(|twin| twin.path.is_some()));
                return Some(found);
            }
        }
        None
    }

    pub(super) fn twins<'a>(&'a self, entry: &'a Entry) -> impl Iterator<Item = &'a Entry> {
        std::iter::successors(Some(entry), |entry| self.entries.get(entry.twin?)).skip(1)
    }

    fn candidates(&self, stems: &[Stem<'_>]) -> SmallVec<usize, 16> {
        let mut indices = SmallVec::from(&self.others[..]);
        for first in stems.iter().filter_map(|stem| segments(&stem.folded).next()) {
            indices.extend(self.by_first.get(first).into_iter().flatten());
        }
        indices.sort();
        indices.dedup();
        indices
    }

    fn stem<'a>(&self, path: &'a str) -> Stem<'a> {
        let folded = if self.spellings.is_case_sensitive { path.into() } else { lower_case(path) };
        Stem { path, folded }
    }

    fn resemble(&self, entry: &Entry, sent: &Sent<'_>, stems: &[Stem<'_>]) -> Option<Lookalike> {
        let request = sent.request;
        let matcher = &entry.matcher;
        if !matcher.matches_method(request.method)
            || entry.host.as_ref().is_some_and(|host| !host.matches(request.host))
            || !matcher.sources.is_empty() && !matcher.matches_source(request)
        {
            return None;
        }
        let path = match matcher.path.matches(request.path) {
            true => None,
            false => Some(stems.iter().find_map(|stem| self.respell(entry, stem))?),
        };
        let folds_case = !self.spellings.is_case_sensitive;
        let headers = matcher.headers.iter().map(|it| it.header_fit(request.headers, folds_case));
        let cookies = matcher.cookies.iter().map(|it| it.cookie_fit(sent, folds_case));
        let query = matcher.query.iter().map(|it| it.query_fit(sent, folds_case));
        let is_exact = match headers.chain(cookies).chain(query).min() {
            Some(Fit::Never) => return None,
            Some(Fit::Always) | None => path.is_none(),
            Some(Fit::Sometimes) => false,
        };
        Some(Lookalike { route: entry.route, path, is_exact })
    }

    /// The stem as the entry spells it, if it matches leniently.
    fn respell(&self, entry: &Entry, stem: &Stem<'_>) -> Option<String> {
        let exact = &entry.matcher.path;
        let matches = |path: &str| entry.lenient_path.matches(path);
        let mut end = "";
        if let Pattern::Regex(regex) = &exact.0 {
            // Other patterns ignore a trailing slash. `~.*/` is about nothing but that slash.
            let adds_slash = self.spellings.path_suffixes && !regex.names_trailing_slash();
            let mut ends = std::iter::once("").chain(adds_slash.then_some("/"));
            end = ends.find(|end| {
                [stem.path, &stem.folded].iter().any(|it| matches(&[*it, *end].concat()))
            })?;
        } else if !matches(&stem.folded) {
            return None;
        }
        let own_case = exact.respell(stem.path) + end;
        let folded = exact.respell(&stem.folded) + end;
        Some(if !exact.matches(&own_case) && exact.matches(&folded) { folded } else { own_case })
    }
}
