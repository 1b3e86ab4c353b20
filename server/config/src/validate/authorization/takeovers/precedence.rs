//! Finds the routes that win a guarded route's requests only by the order of precedence.

use std::collections::BTreeSet;

use tollgate_core::route::{Reach, Relation, SampleRequest, Shared};

use super::guarded_route::Guard;
use super::{Subject, Takeovers, describe};

/// Routes that one message or help names.
const NAMED_MAX: usize = 32;

/// An entry that takes a request of the subject without a guard.
struct Taker<'a> {
    entry: usize,
    guard: &'a Guard<'a>,
    request: SampleRequest,
    relation: Relation,
}

impl<'a> Takeovers<'a> {
    pub(super) fn check_precedence(&mut self, subject: Subject<'a, '_>) {
        if let Some(winners) = self.winners_of_all(subject) {
            self.report_unmatched(subject, &winners);
        } else if !subject.route.guards.is_empty() {
            let takers = self.takers(subject);
            self.report_takers(subject, &takers);
        }
    }

    /// The earlier entries that take all requests of the subject; `None` if it keeps some.
    fn winners_of_all(&mut self, subject: Subject<'a, '_>) -> Option<Vec<usize>> {
        let mut all = Vec::new();
        for method in self.shared_methods(subject.entry, subject.entry) {
            let reach = Reach { entry: subject.entry, method };
            match self.rivals.shared(reach, reach, subject.neighbours) {
                Shared::Request(_) => return None,
                Shared::TakenBy(winners) => all.extend(winners),
            }
        }
        Some(all)
    }

    /// Guards that never apply are an error at any priority, because their author relies on them.
    fn report_unmatched(&mut self, subject: Subject<'a, '_>, winners: &[usize]) {
        let section = self.root.key("routes");
        let route = section.index(subject.route.index);
        let conditions = route.key("match");
        let field = conditions.key("path");
        let id = subject.route.id;
        let path = &self.rivals.matcher(subject.entry).path;
        let Some(first) = winners.iter().min() else {
            if !path.is_impossible() {
                return;
            }
            let message = format!("no path matches `{path}` of route `{id}`");
            let help = "a regular expression must match the whole path, without the query; start \
                        it with `/` or `.*`, directly after the `~`";
            if subject.route.guards.is_empty() {
                return field.warn(message, help);
            }
            return self.reject_once(&field, message, help);
        };
        let others = winners.iter().filter_map(|entry| self.route(*entry));
        let others: Vec<_> = others.filter(|other| other.id != id).collect();
        let laxer =
            others.iter().find(|it| !it.responds && !subject.route.guards_beyond(it).is_empty());
        let Some(winner) = laxer.or(others.first()) else { return };
        let message = format!(
            "route `{id}` never matches `{path}`, because route `{}` comes first",
            winner.id
        );
        let priority = self.rivals.matcher(*first).priority.saturating_add(1);
        if laxer.is_none() {
            return field.warn(message, format!("add `priority: {priority}` to it, or remove it"));
        }
        let mut raise = self.raise(&[subject.entry], priority, winners);
        if let Some(other) = others.iter().find(|it| !it.guards_beyond(subject.route).is_empty()) {
            raise = format!("give it those of route `{}` too, and {raise}", other.id);
        }
        let help = format!("to apply its guards, {raise}; otherwise remove it");
        self.reject_once(&field, message, help);
    }

    fn takers(&mut self, subject: Subject<'a, '_>) -> Vec<Taker<'a>> {
        let priority = self.rivals.matcher(subject.entry).priority;
        let mut takers = Vec::new();
        for (at, entry) in subject.neighbours.iter().copied().enumerate() {
            if entry == subject.entry || takers.len() == NAMED_MAX {
                break;
            }
            if self.rivals.matcher(entry).priority != priority {
                continue;
            }
            let Some((_, missing)) = self.laxer(entry, subject) else { continue };
            if self.shared_request(entry, subject.entry, &[]).is_none() {
                continue;
            }
            let relation = self.rivals.relation(entry, subject.entry);
            // Beside a denial, routes with further conditions list what is allowed.
            if relation == Relation::Exception
                || relation == Relation::ClientsChoice && subject.route.denies
            {
                continue;
            }
            let earlier = &subject.neighbours[..at];
            if let Some(request) = self.shared_request(entry, subject.entry, earlier) {
                takers.push(Taker { entry, guard: missing[0], request, relation });
            }
        }
        takers
    }

    fn report_takers(&mut self, subject: Subject<'a, '_>, takers: &[Taker<'a>]) {
        let Some(first) = takers.first() else { return };
        let Some(taker) = self.route(first.entry) else { return };
        let entries: Vec<_> = takers.iter().map(|it| it.entry).collect();
        let priority = self.rivals.matcher(subject.entry).priority.saturating_add(1);
        let mut request = format!("`{}`", first.request);
        if first.relation == Relation::ClientsChoice {
            request.push_str(" with a header, cookie or parameter that any client can send");
        }
        // A higher priority would take the requests of these routes without their own guards.
        let mut others = entries.iter().filter_map(|entry| self.route(*entry));
        let has_own_guards = others.any(|other| !other.guards_beyond(subject.route).is_empty());
        let mut keep =
            format!("give route `{}` the guards of route `{}`", taker.id, subject.route.id);
        if first.relation != Relation::ClientsChoice && !has_own_guards {
            keep = format!("{keep}, or {}", self.raise(&[subject.entry], priority, &entries));
        }
        let message = describe(&request, taker, first.guard, subject.route);
        let waive = self.raise(&entries, priority, &[subject.entry]);
        let help = format!("to keep that guard, {keep}; if such requests need none, {waive}");
        let section = self.root.key("routes");
        self.reject_once(&section.index(subject.route.index).key("priority"), message, help);
    }

    /// The advice to give `entries` a priority. It also names the routes that they must not
    /// overtake, which are all earlier ones but `overtaken`.
    pub(super) fn raise(
        &mut self,
        entries: &[usize],
        priority: i64,
        overtaken: &[usize],
    ) -> String {
        let id_of = |all: &Self, entry: usize| all.route(entry).map(|route| route.id);
        let overtaken: BTreeSet<_> = overtaken.iter().filter_map(|it| id_of(self, *it)).collect();
        let mut raised = Vec::new();
        for id in entries.iter().filter_map(|it| id_of(self, *it)) {
            if !raised.contains(&id) {
                raised.push(id);
            }
        }
        let mut next = 0;
        while next < raised.len() && raised.len() < NAMED_MAX {
            let is_next = |it: &usize| id_of(self, *it) == Some(raised[next]);
            let own: Vec<_> = self.rivals.ranks().filter(is_next).collect();
            next += 1;
            for entry in own {
                for earlier in self.rivals.neighbours(entry).into_iter().filter(|it| *it < entry) {
                    if let Some(id) = id_of(self, earlier)
                        && raised.len() < NAMED_MAX
                        && !raised.contains(&id)
                        && !overtaken.contains(id)
                        && self.rivals.matcher(earlier).priority < priority
                        && self.shared_request(earlier, entry, &[]).is_some()
                    {
                        raised.push(id);
                    }
                }
            }
        }
        let noun = if raised.len() == 1 { "route" } else { "the routes" };
        let more = if raised.len() < NAMED_MAX { "" } else { " and those within them" };
        format!("add `priority: {priority}` to {noun} `{}`{more}", raised.join("`, `"))
    }
}
