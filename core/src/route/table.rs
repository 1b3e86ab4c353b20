//! The route table, ordered by precedence.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::ptr;

use super::pattern::segments;
use super::sent::Sent;
use super::{Condition, HostPattern, Match, RouteRequest};
use crate::path::{PathError, PathOptions};

/// Routes, each with an associated value.
#[derive(Clone, Debug)]
pub struct Routes<T> {
    routes: Vec<(Match, T)>,
    /// One for each host of each route, the most specific first.
    entries: Vec<HostRoute>,
    /// Ordered entry indices, by the path's first literal segment.
    by_first: HashMap<Box<str>, Vec<usize>>,
    /// Indices of all other entries.
    others: Vec<usize>,
    /// The path forms that any of the routes tolerates.
    pub(super) path_forms: PathOptions,
}

/// A route by one of its hosts.
#[derive(Clone, Debug)]
struct HostRoute {
    /// Every host, if there is none.
    host: Option<HostPattern>,
    route: usize,
}

/// A route that never matches because another takes all its requests. Both are list indices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnreachableRoute {
    /// The unreachable route.
    pub route: usize,
    /// The route that matches instead.
    pub by: usize,
}

impl<T> Routes<T> {
    /// A table of these routes.
    ///
    /// # Errors
    /// [`UnreachableRoute`] if a route can never match.
    pub fn new(routes: Vec<(Match, T)>) -> Result<Self, UnreachableRoute> {
        let mut entries: Vec<_> = routes
            .iter()
            .enumerate()
            .flat_map(|(route, (matcher, _))| host_routes(route, matcher))
            .collect();
        // The sort is stable, so the first of equals wins.
        entries.sort_by_cached_key(|entry| {
            let matcher = &routes[entry.route].0;
            let conditions = matcher.headers.len() + matcher.cookies.len();
            (
                Reverse(matcher.priority),
                Reverse(entry.host.as_ref().map_or(0, HostPattern::specificity)),
                matcher.path.precedence(),
                matcher.methods.is_empty(),
                Reverse(conditions + usize::from(!matcher.sources.is_empty())),
                Reverse(matcher.query.len()),
            )
        });
        check_reachable(&routes, &entries)?;
        let (mut by_first, mut others) = (HashMap::<Box<str>, Vec<usize>>::new(), Vec::new());
        for (index, entry) in entries.iter().enumerate() {
            match routes[entry.route].0.path.first() {
                Some(first) => by_first.entry(first.into()).or_default().push(index),
                None => others.push(index),
            }
        }
        let path_forms = routes.iter().map(|(matcher, _)| matcher.path_forms);
        let path_forms = path_forms.fold(PathOptions::default(), PathOptions::union);
        Ok(Self { routes, entries, by_first, others, path_forms })
    }

    /// The best matching route.
    pub fn find(&self, request: &RouteRequest<'_>) -> Option<(&Match, &T)> {
        self.find_ranked(request).map(|(_, matcher, value)| (matcher, value))
    }

    /// The best matching route, after its position in the order of precedence.
    #[inline]
    pub(super) fn find_ranked(&self, request: &RouteRequest<'_>) -> Option<(usize, &Match, &T)> {
        let sent = &Sent::new(request);
        let matches = |index: &&usize| {
            let entry = self.entries.get(**index).and_then(|entry| self.match_host(entry, request));
            entry.is_some_and(|one| {
                one.matches_method(request.method) && one.matches_except_method(sent)
            })
        };
        let named = self.by_first_segment(request).iter().find(matches);
        let other = self.others.iter().find(matches);
        let index = match (named, other) {
            (Some(named), Some(other)) => named.min(other),
            (named, other) => named.or(other)?,
        };
        let (one, value) = self.routes.get(self.entries.get(*index)?.route)?;
        Some((*index, one, value))
    }

    /// The best matching route, which must be the same for each alternative path:
    /// [`NormalizedPath::alternatives`](crate::path::NormalizedPath::alternatives).
    ///
    /// # Errors
    /// [`PathError::OtherRoute`] if another route would match one of them, or none.
    pub fn find_unambiguous(
        &self,
        request: &RouteRequest<'_>,
        alternatives: &[String],
    ) -> Result<Option<(&Match, &T)>, PathError> {
        let found = self.find(request);
        let is_same = |path: &String| {
            let other = self.find(&RouteRequest { path, ..*request });
            other.map(|(one, _)| ptr::from_ref(one)) == found.map(|(one, _)| ptr::from_ref(one))
        };
        // Where there is no route, nothing can be reached in its place.
        if found.is_none() || alternatives.iter().all(is_same) {
            Ok(found)
        } else {
            Err(PathError::OtherRoute)
        }
    }

    /// The routes for requests like this one, whatever their headers, cookies and parameters; the
    /// most specific first.
    pub fn candidates(&self, request: &RouteRequest<'_>) -> impl Iterator<Item = (&Match, &T)> {
        let mut indices = [self.by_first_segment(request), &self.others].concat();
        indices.sort_unstable();
        let entries = indices.into_iter().filter_map(|index| self.entries.get(index));
        let matching = entries.filter(|entry| {
            self.match_host(entry, request).is_some_and(|one| {
                one.matches_method(request.method)
                    && one.path.matches(request.path)
                    && (one.sources.is_empty() || one.matches_source(request))
            })
        });
        let matching: Vec<_> = matching.filter_map(|entry| self.routes.get(entry.route)).collect();
        matching.into_iter().map(|(one, value)| (one, value))
    }

    /// The paths of the host's routes that precede `rank`, and may match the request.
    pub(super) fn paths_before(
        &self,
        rank: usize,
        request: &RouteRequest<'_>,
    ) -> impl Iterator<Item = &super::PathPattern> {
        let indices = self.by_first_segment(request).iter().chain(&self.others);
        let entries =
            indices.filter(move |index| **index < rank).map(|index| &self.entries[*index]);
        entries.filter_map(|entry| Some(&self.match_host(entry, request)?.path))
    }

    /// The methods of the routes that match the request in all other respects.
    pub fn methods(&self, request: &RouteRequest<'_>) -> BTreeSet<&str> {
        let indices = self.by_first_segment(request).iter().chain(&self.others);
        let entries = indices.filter_map(|index| self.entries.get(*index));
        let matching = entries.filter_map(|entry| self.match_host(entry, request));
        let sent = &Sent::new(request);
        let matching = matching.filter(|one| one.matches_except_method(sent));
        matching.flat_map(|one| one.methods.iter().map(|method| &**method)).collect()
    }

    /// The routes, most specific first, once per host.
    pub fn iter(&self) -> impl Iterator<Item = (&Match, &T)> {
        let routes = self.entries.iter().filter_map(|entry| self.routes.get(entry.route));
        routes.map(|(one, value)| (one, value))
    }

    /// Like [`Self::iter`], with each route's host and its position in the list.
    pub(super) fn by_host(&self) -> impl Iterator<Item = (Option<&HostPattern>, &Match, usize)> {
        self.entries.iter().map(|it| (it.host.as_ref(), &self.routes[it.route].0, it.route))
    }

    fn by_first_segment(&self, request: &RouteRequest<'_>) -> &[usize] {
        let first = segments(request.path).next().and_then(|first| self.by_first.get(first));
        first.map_or(&[], Vec::as_slice)
    }

    /// The entry's matcher, if its host matches.
    fn match_host(&self, entry: &HostRoute, request: &RouteRequest<'_>) -> Option<&Match> {
        let is_match = entry.host.as_ref().is_none_or(|host| host.matches(request.host));
        self.routes.get(entry.route).map(|(one, _)| one).filter(|_| is_match)
    }
}

fn host_routes(route: usize, matcher: &Match) -> Vec<HostRoute> {
    if matcher.hosts.is_empty() {
        return vec![HostRoute { host: None, route }];
    }
    matcher.hosts.iter().map(|host| HostRoute { host: Some(host.clone()), route }).collect()
}

/// Finds a duplicate: a route whose requests all go to another with the same host and path. See
/// [`Rivals`](super::Rivals) for different paths.
fn check_reachable<T>(
    routes: &[(Match, T)],
    entries: &[HostRoute],
) -> Result<(), UnreachableRoute> {
    #[expect(clippy::mutable_key_type, reason = "expressions are compared by their text")]
    let mut alike = HashMap::<_, Vec<usize>>::new();
    let mut shadowed = HashMap::new();
    for entry in entries {
        let matcher = &routes[entry.route].0;
        let before = alike.entry((entry.host.clone(), matcher.path.shape())).or_default();
        let by =
            before.iter().find(|before| subsumes_by(&routes[**before].0, matcher, Condition::eq));
        let (left, instead) =
            shadowed.entry(entry.route).or_insert((matcher.hosts.len().max(1), 0));
        if let Some(by) = by {
            (*left, *instead) = (*left - 1, *by);
        }
        before.push(entry.route);
    }
    let shadowed = shadowed.into_iter().filter(|(_, (left, _))| *left == 0);
    let first = shadowed.map(|(route, (_, by))| (route, by)).min();
    first.map_or(Ok(()), |(route, by)| Err(UnreachableRoute { route, by }))
}

/// Whether `one` matches everything `other` does, given the same host and path.
pub(super) fn subsumes_by(
    one: &Match,
    other: &Match,
    includes: impl Fn(&Condition, &Condition) -> bool,
) -> bool {
    let has_all = |one: &[_], other: &[_]| {
        one.iter().all(|condition| other.iter().any(|it| includes(condition, it)))
    };
    let methods = one.methods.is_empty()
        || !other.methods.is_empty()
            && other.methods.iter().all(|method| one.methods.contains(method));
    let sources = one.sources.is_empty()
        || !other.sources.is_empty()
            && other.sources.iter().all(|net| one.sources.iter().any(|all| all.contains(net)));
    methods
        && sources
        && has_all(&one.headers, &other.headers)
        && has_all(&one.cookies, &other.cookies)
        && has_all(&one.query, &other.query)
}

impl<T> Default for Routes<T> {
    fn default() -> Self {
        Self {
            routes: Vec::new(),
            entries: Vec::new(),
            by_first: HashMap::new(),
            others: Vec::new(),
            path_forms: PathOptions::default(),
        }
    }
}
