//! Refuses a file in which a route takes requests from a guarded one without its guards.
//!
//! A route may drop the guards of another only if the file says so: it is an exception within that
//! route, or has a higher `priority`. `precedence` checks this for requests as they are sent,
//! `readings` for those that an upstream reads differently, and `rewrites` for those that the edge
//! gives another path. Routes for different servers take
//! nothing from each other.

mod guarded_route;
mod precedence;
mod readings;
mod rewrites;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use tollgate_auth::{Rule, RuleTable};
use tollgate_core::route::{Match, Reach, Rivals, SampleRequest, Shared};

use self::guarded_route::{Guard, GuardedRoute, Servers};
use super::Field;
use super::route_rollouts::RouteRollouts;
use crate::authorization::IncludedGuard;
use crate::raw::RawConfig;

/// Stands for all methods in a search. The last is for those that no route lists.
const METHODS: [&str; 6] = ["GET", "POST", "PUT", "PATCH", "DELETE", "OTHER"];

/// The routes of a file, by the ranks of their entries in the table.
struct Takeovers<'a> {
    root: &'a Field<'a>,
    raw: &'a RawConfig,
    table: &'a RuleTable,
    rivals: Rivals<'a>,
    /// `None` for a route that publishes metadata, and is not in the file.
    routes: &'a [Option<GuardedRoute<'a>>],
    servers: Servers<'a>,
    /// The entries whose routes allow `encoded_slash`, in order.
    slash_tolerant: Vec<usize>,
    /// The key paths that have an error of this module. One example for each is enough.
    reported: BTreeSet<String>,
}

/// The guarded route whose requests are examined, by one of its entries.
#[derive(Clone, Copy)]
struct Subject<'a, 'n> {
    entry: usize,
    route: &'a GuardedRoute<'a>,
    /// The entries that may match its requests, in order.
    neighbours: &'n [usize],
}

/// Reports the takeovers, and returns the routes whose file must not disappear.
pub(super) fn check(
    root: &Field<'_>,
    raw: &RawConfig,
    routes: &[(Match, Arc<Rule>)],
    table: &RuleTable,
) -> Vec<IncludedGuard> {
    let positions: HashMap<_, _> = raw.routes.iter().map(|it| &*it.id).zip(0..).collect();
    let rollouts = RouteRollouts::new(raw);
    let mut guarded = Vec::new();
    for (_, rule) in routes {
        let index = positions.get(&*rule.id).copied();
        guarded
            .push(index.map(|at: usize| GuardedRoute::new(&raw.routes[at], at, rule, &rollouts)));
    }
    let rivals = table.rivals();
    let is_tolerant = |entry: &usize| rivals.matcher(*entry).path_forms.encoded_slash;
    let slash_tolerant = rivals.ranks().filter(is_tolerant).collect();
    let mut all = Takeovers {
        root,
        raw,
        table,
        rivals,
        routes: &guarded,
        servers: Servers::new(raw),
        slash_tolerant,
        reported: BTreeSet::new(),
    };
    let rewrites = all.prefix_rewrites();
    let mut included = BTreeSet::new();
    for entry in all.rivals.ranks() {
        let Some(route) = all.route(entry) else { continue };
        let subject = Subject { entry, route, neighbours: &all.rivals.neighbours(entry) };
        all.check_precedence(subject);
        if !route.guards.is_empty() {
            all.check_readings(subject);
            all.check_rewrites(subject, &rewrites);
            included.extend(all.included_guard(subject));
        }
    }
    included.into_iter().collect()
}

impl<'a> Takeovers<'a> {
    fn route(&self, entry: usize) -> Option<&'a GuardedRoute<'a>> {
        self.routes[self.rivals.route(entry)].as_ref()
    }

    /// The route of `entry` and the guards that it lacks, if it can reach the subject's servers.
    fn laxer(
        &self,
        entry: usize,
        subject: Subject<'a, '_>,
    ) -> Option<(&'a GuardedRoute<'a>, Vec<&'a Guard<'a>>)> {
        let other = self.route(entry).filter(|it| it.forwards)?;
        let missing = subject.route.guards_beyond(other);
        if missing.is_empty() || !self.servers.are_shared(subject.route, other) {
            return None;
        }
        Some((other, missing))
    }

    /// The methods that stand for all that both entries match.
    fn shared_methods(&self, one: usize, other: usize) -> Vec<&'a str> {
        let one = self.rivals.matcher(one);
        let other = self.rivals.matcher(other);
        let listed = if one.methods.is_empty() { &other.methods } else { &one.methods };
        if listed.is_empty() {
            return METHODS.to_vec();
        }
        listed.iter().map(|it| &**it).filter(|it| other.matches_method(it)).collect()
    }

    /// A request of both entries that none of the entries `among` takes from either.
    fn shared_request(
        &mut self,
        one: usize,
        other: usize,
        among: &[usize],
    ) -> Option<SampleRequest> {
        for method in self.shared_methods(one, other) {
            let [one, other] = [one, other].map(|entry| Reach { entry, method });
            match self.rivals.shared(one, other, among) {
                Shared::Request(request) => return Some(request),
                // Their paths or conditions exclude each other, whatever the method.
                Shared::TakenBy(winners) if winners.is_empty() => return None,
                Shared::TakenBy(_) => {}
            }
        }
        None
    }

    /// The subject, if it is in an included file without which a laxer route gets its requests.
    fn included_guard(&mut self, subject: Subject<'a, '_>) -> Option<IncludedGuard> {
        let document = self.root.document();
        let file = document.file_of_route(subject.route.index)?;
        let mut left = subject.neighbours.to_vec();
        left.retain(|entry| {
            self.route(*entry).is_none_or(|it| document.file_of_route(it.index) != Some(file))
        });
        for entry in left.iter().copied().filter(|it| *it > subject.entry) {
            if self.laxer(entry, subject).is_some()
                && self.shared_request(entry, subject.entry, &left).is_some()
            {
                return Some(IncludedGuard { file: file.into(), route: subject.route.id.into() });
            }
        }
        None
    }

    fn reject_once(&mut self, field: &Field<'_>, message: String, help: impl AsRef<str>) {
        if self.reported.insert(field.path()) {
            field.reject(message, help);
        }
    }
}

/// Says that `request` loses a guard.
fn describe(
    request: &str,
    taker: &GuardedRoute<'_>,
    guard: &Guard<'_>,
    guarded: &GuardedRoute<'_>,
) -> String {
    format!("{request} gets route `{}`, without {guard} of route `{}`", taker.id, guarded.id)
}

#[cfg(test)]
mod tests;
