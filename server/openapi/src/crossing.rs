//! Adds a route for the requests that two crossing paths match, with the guards of both.
//!
//! OpenAPI leaves it to each server whether `/docs/members` is `/docs/{page}` or `/{org}/members`.
//! The added route is narrower than both, so it wins without a `priority`.

use std::collections::BTreeSet;

use tollgate_config::Issue;
use tollgate_core::route::PathPattern;

use crate::access::{Access, Requirements};
use crate::ambiguity::find_overlaps;
use crate::claim::Claim;
use crate::node::Node;
use crate::note_once;
use crate::operation::Operation;
use crate::route::Route;
use crate::scheme::Schemes;
use crate::security::{Demand, Security};
use crate::target::Target;

/// Operations that one note names.
const NAMED_MAX: usize = 4;

/// The operations with their routes, in the same order.
pub(crate) struct Crossings<'a> {
    pub(crate) operations: &'a [Operation],
    pub(crate) routes: &'a [Route],
    /// Each route as the file will have it, with the user's edits.
    pub(crate) written: &'a [Node],
    pub(crate) schemes: &'a Schemes,
    pub(crate) requirements: &'a mut Requirements,
    pub(crate) notes: &'a mut Vec<String>,
}

impl Crossings<'_> {
    pub(crate) fn routes(mut self) -> Result<Vec<Route>, Issue> {
        let access: Vec<_> = self.written.iter().map(|it| Access::read(it, "auth")).collect();
        let are_alike = |one: usize, other: usize| access[one] == access[other];
        let (claims, overlaps) = find_overlaps(self.operations, &are_alike)?;
        let mut routes = Vec::new();
        for overlap in overlaps {
            let shape = overlap.target.shape();
            let rivals: Vec<_> = overlap.rivals.iter().map(|index| &claims[*index]).collect();
            let has_path = |claim: &&Claim| claim.has_route() && claim.target.path_shape() == shape;
            let is_taken = rivals.iter().any(|it| has_path(it) && it.is_unconditional());
            let has_rivals = rivals.windows(2).any(|it| it[0].operation != it[1].operation);
            // Operations that differ only in their queries leave the bare path to none of them.
            if has_rivals && !is_taken && !rivals.iter().all(has_path) {
                routes.push(self.route(overlap.target, &rivals, &access));
            }
        }
        Ok(routes)
    }

    fn route(&mut self, target: Target, rivals: &[&Claim], access: &[Access]) -> Route {
        let operations: BTreeSet<_> = rivals.iter().map(|claim| claim.operation).collect();
        let named = operations.iter().take(NAMED_MAX).map(|it| self.routes[*it].target.to_string());
        let named = named.collect::<Vec<_>>().join(" or ");
        let note = format!("{target} may be {named}, so it has a route with the guards of each");
        note_once(self.notes, note);
        // Without the added route, this one would get the requests.
        let precedence = |path: &str| PathPattern::parse(path).map(|it| it.precedence()).ok();
        let winner = rivals.iter().min_by_key(|claim| precedence(&claim.target.path));
        let upstream = winner.and_then(|claim| self.routes[claim.operation].upstream.clone());
        let mut route = Route { target, upstream, ..Route::default() };
        if self.combine(operations, access, &mut route).is_none() {
            route.access = Access::named("deny");
            route.shortfall = Some(format!(
                "the import cannot combine the guards of {named}, so the route denies their shared \
                 requests; set its `auth` to that of the operation which your server runs"
            ));
        }
        route
    }

    /// Gives the route the guards of all these operations; `None` if that is impossible.
    fn combine(
        &mut self,
        mut operations: BTreeSet<usize>,
        access: &[Access],
        route: &mut Route,
    ) -> Option<()> {
        for index in &operations {
            let limits = self.written[*index].get("limits").map_or(&[][..], Node::items);
            route.limits.extend_from_slice(limits);
        }
        for own in operations.iter().filter_map(|index| self.written[*index].get("allow_from")) {
            if *route.allow_from.get_or_insert(own.clone()) != *own {
                route.allow_from = None;
                return None;
            }
        }
        let has_auth = |index: usize, name: &str| access[index].auth.as_deref() == Some(name);
        if operations.iter().any(|index| has_auth(*index, "deny")) {
            route.access = Access::named("deny");
            return Some(());
        }
        operations.retain(|index| access[*index] != Access::named("none"));
        let Some(&first) = operations.first() else {
            route.access = Access::named("none");
            return Some(());
        };
        let is_as_documented = |index: &usize| {
            let own = &self.routes[*index];
            own.security != Security::Absent && own.access == access[*index]
        };
        if operations.iter().all(is_as_documented) {
            let mut demand = Demand::default();
            for index in operations {
                demand = demand.and(&self.operations[index].demand)?;
            }
            route.guard(&demand, self.schemes, self.requirements, self.notes);
            return Some(());
        }
        // A hand-written policy may read parameters that the added route does not have.
        let auth = access[first].auth.as_deref()?;
        let mut scopes = BTreeSet::new();
        for index in operations {
            if !has_auth(index, auth) || access[index].allow.is_some() {
                return None;
            }
            scopes.extend(access[index].scopes.iter().cloned());
        }
        route.access = Access { scopes: Vec::from_iter(scopes), ..Access::named(auth) };
        Some(())
    }
}
