//! Routes in the order in which they count.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::ptr;

use super::pattern::segments;
use super::{HostPattern, Match, Wanted};
use crate::path::Ambiguous;

/// Routes, each with what it leads to.
#[derive(Clone, Debug)]
pub struct Routes<T> {
    routes: Vec<(Match, T)>,
    /// One for each host of each route, the most specific first.
    doors: Vec<Door>,
    /// Of those whose path begins with this segment, the places; in order.
    by_first: HashMap<Box<str>, Vec<usize>>,
    /// Of all others.
    others: Vec<usize>,
}

/// A route by one of its hosts.
#[derive(Clone, Debug)]
struct Door {
    /// Every host, if there is none.
    host: Option<HostPattern>,
    route: usize,
}

/// A route that can never be met: whatever it is for, another one stands before it. Both by their places in the
/// list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreachable {
    /// The one that is never met.
    pub route: usize,
    /// The one that is met instead.
    pub by: usize,
}

impl<T> Routes<T> {
    /// A table of these routes.
    ///
    /// # Errors
    /// [`Unreachable`] if a route can never be met.
    pub fn new(routes: Vec<(Match, T)>) -> Result<Self, Unreachable> {
        let mut doors: Vec<_> = routes
            .iter()
            .enumerate()
            .flat_map(|(route, (matcher, _))| doors(route, matcher))
            .collect();
        // Stable: of equals the first one counts.
        doors.sort_by_cached_key(|door| {
            let wanted = &routes[door.route].0;
            let conditions = wanted.headers.len() + wanted.cookies.len();
            (
                Reverse(door.host.as_ref().map_or(0, HostPattern::weight)),
                wanted.path.order(),
                wanted.methods.is_empty(),
                Reverse(conditions + usize::from(!wanted.sources.is_empty())),
                Reverse(wanted.query.len()),
            )
        });
        every_one_is_met(&routes, &doors)?;
        let (mut by_first, mut others) = (HashMap::<Box<str>, Vec<usize>>::new(), Vec::new());
        for (place, door) in doors.iter().enumerate() {
            match routes[door.route].0.path.first() {
                Some(first) => by_first.entry(first.into()).or_default().push(place),
                None => others.push(place),
            }
        }
        Ok(Self { routes, doors, by_first, others })
    }

    /// The route that counts for a request.
    pub fn find(&self, wanted: &Wanted<'_>) -> Option<(&Match, &T)> {
        let fits = |place: &&usize| {
            let door = self.doors.get(**place).and_then(|door| self.behind(door, wanted));
            door.is_some_and(|one| one.fits_method(wanted.method) && one.fits_beside_method(wanted))
        };
        let named = self.of_first(wanted).iter().find(fits);
        let other = self.others.iter().find(fits);
        let place = match (named, other) {
            (Some(named), Some(other)) => named.min(other),
            (named, other) => named.or(other)?,
        };
        let (one, leads_to) = self.routes.get(self.doors.get(*place)?.route)?;
        Some((one, leads_to))
    }

    /// The route that counts for a request, also for upstreams that read its path in one of these ways:
    /// [`Canonical::other_readings`](crate::path::Canonical::other_readings).
    ///
    /// # Errors
    /// [`Ambiguous::OtherRoute`] if another route would count for one of them, or none.
    pub fn find_for_all(
        &self,
        wanted: &Wanted<'_>,
        readings: &[String],
    ) -> Result<Option<(&Match, &T)>, Ambiguous> {
        let found = self.find(wanted);
        let is_same = |path: &String| {
            let other = self.find(&Wanted { path, ..*wanted });
            other.map(|(one, _)| ptr::from_ref(one)) == found.map(|(one, _)| ptr::from_ref(one))
        };
        // Where there is no route, nothing can be reached in its place.
        if found.is_none() || readings.iter().all(is_same) {
            Ok(found)
        } else {
            Err(Ambiguous::OtherRoute)
        }
    }

    /// The routes for requests like this one, whatever their headers, cookies and parameters; the most specific first.
    pub fn possible(&self, wanted: &Wanted<'_>) -> impl Iterator<Item = (&Match, &T)> {
        let mut places = [self.of_first(wanted), &self.others].concat();
        places.sort_unstable();
        let doors = places.into_iter().filter_map(|place| self.doors.get(place));
        let meant = doors.filter(|door| {
            self.behind(door, wanted).is_some_and(|one| {
                one.fits_method(wanted.method)
                    && one.path.fits(wanted.path)
                    && (one.sources.is_empty() || one.fits_source(wanted))
            })
        });
        let meant: Vec<_> = meant.filter_map(|door| self.routes.get(door.route)).collect();
        meant.into_iter().map(|(one, leads_to)| (one, leads_to))
    }

    /// The methods that there are routes for, of a request that is like this one in everything else.
    pub fn methods(&self, wanted: &Wanted<'_>) -> BTreeSet<&str> {
        let places = self.of_first(wanted).iter().chain(&self.others);
        let doors = places.filter_map(|place| self.doors.get(*place));
        let fit = doors.filter_map(|door| self.behind(door, wanted));
        let fit = fit.filter(|one| one.fits_beside_method(wanted));
        fit.flat_map(|one| one.methods.iter().map(|method| &**method)).collect()
    }

    /// The routes, the most specific first; one with several hosts as often.
    pub fn iter(&self) -> impl Iterator<Item = (&Match, &T)> {
        let routes = self.doors.iter().filter_map(|door| self.routes.get(door.route));
        routes.map(|(one, leads_to)| (one, leads_to))
    }

    fn of_first(&self, wanted: &Wanted<'_>) -> &[usize] {
        let first = segments(wanted.path).next().and_then(|first| self.by_first.get(first));
        first.map_or(&[], Vec::as_slice)
    }

    /// What the route of a door is for, if its host is meant.
    fn behind(&self, door: &Door, wanted: &Wanted<'_>) -> Option<&Match> {
        let is_meant = door.host.as_ref().is_none_or(|host| host.fits(wanted.host));
        self.routes.get(door.route).map(|(one, _)| one).filter(|_| is_meant)
    }
}

fn doors(route: usize, wanted: &Match) -> Vec<Door> {
    if wanted.hosts.is_empty() {
        return vec![Door { host: None, route }];
    }
    wanted.hosts.iter().map(|host| Door { host: Some(host.clone()), route }).collect()
}

/// Only one of the same host and the same path can stand before another and take all of its requests: every
/// other one that stands before it says more.
fn every_one_is_met<T>(routes: &[(Match, T)], doors: &[Door]) -> Result<(), Unreachable> {
    #[expect(clippy::mutable_key_type, reason = "expressions are compared by their text")]
    let mut alike = HashMap::<_, Vec<usize>>::new();
    let mut unmet = HashMap::new();
    for door in doors {
        let wanted = &routes[door.route].0;
        let before = alike.entry((door.host.clone(), wanted.path.shape())).or_default();
        let by = before.iter().find(|before| takes_all(&routes[**before].0, wanted));
        let (left, instead) = unmet.entry(door.route).or_insert((wanted.hosts.len().max(1), 0));
        if let Some(by) = by {
            (*left, *instead) = (*left - 1, *by);
        }
        before.push(door.route);
    }
    let unmet = unmet.into_iter().filter(|(_, (left, _))| *left == 0);
    let first = unmet.map(|(route, (_, by))| (route, by)).min();
    first.map_or(Ok(()), |(route, by)| Err(Unreachable { route, by }))
}

/// Whether `one` is for everything that `other` is for, of the same host and path.
fn takes_all(one: &Match, other: &Match) -> bool {
    let has_all = |one: &[_], other: &[_]| one.iter().all(|condition| other.contains(condition));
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
        Self { routes: Vec::new(), doors: Vec::new(), by_first: HashMap::new(), others: Vec::new() }
    }
}
