//! Finds the requests that two routes of a table compete for.
//!
//! This runs when a configuration is loaded. It knows nothing of guards: its caller decides which
//! pairs matter. Patterns that are too complex to compare count as sharing a request.

use std::fmt;

use ipnet::IpNet;

use super::lookalikes::{Entry, Lookalikes};
use super::overlaps::{Outline, includes_host, share_host};
use super::path_set::PathSets;
use super::table::subsumes_by;
use super::{Condition, HostPattern, Match, PathPattern, ValueMatch};

/// Earlier routes that one search steers around. Each adds an automaton to it.
const WINNERS_MAX: usize = 16;

/// The entries of a table by precedence, one for each host and path of each route.
pub struct Rivals<'a> {
    entries: &'a [Entry],
    outlines: Vec<Outline>,
    paths: PathSets,
}

/// An entry, and the method with which a request is to reach it.
#[derive(Clone, Copy, Debug)]
pub struct Reach<'a> {
    /// The entry's rank.
    pub entry: usize,
    /// The request's method.
    pub method: &'a str,
}

/// The result of a search for a request of two entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shared {
    /// An example of such a request.
    Request(SampleRequest),
    /// There is none. These earlier entries take all requests that match both, if any do.
    TakenBy(Vec<usize>),
}

/// A request for a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SampleRequest {
    /// Any host, if there is none.
    pub host: Option<HostPattern>,
    /// The method.
    pub method: String,
    /// The path.
    pub path: String,
}

/// How an entry relates to a later one with which it shares requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// It names a part of the later entry's requests, so it is written to win.
    Exception,
    /// It differs only in further headers, cookies or parameters, which any request can have.
    ClientsChoice,
    /// It is wider than the later entry in some respect, and wins by the order of precedence.
    Crossing,
}

impl Lookalikes {
    /// Prepares comparisons of the table's routes.
    pub fn rivals(&self) -> Rivals<'_> {
        let outlines = Outline::of_all(&self.entries);
        Rivals { entries: &self.entries, outlines, paths: PathSets::default() }
    }
}

impl<'a> Rivals<'a> {
    /// The ranks of all entries.
    pub const fn ranks(&self) -> std::ops::Range<usize> {
        0..self.entries.len()
    }

    /// The position of an entry's route in its list.
    pub fn route(&self, entry: usize) -> usize {
        self.entries[entry].route
    }

    /// An entry's conditions, without hosts.
    pub fn matcher(&self, entry: usize) -> &'a Match {
        &self.entries[entry].matcher
    }

    /// The entries that may match a request of this one, with any method and suffix. They are in
    /// order, and include it.
    pub fn neighbours(&self, entry: usize) -> Vec<usize> {
        let outline = &self.outlines[entry];
        let is_near = |other: &usize| {
            self.outlines[*other].intersects(outline)
                && share_host(&self.entries[*other], &self.entries[entry])
        };
        self.ranks().filter(is_near).collect()
    }

    /// Finds a request that reaches `one`, and reaches `other` with that one's method. Only the
    /// entries `among` can take it first.
    pub fn shared(&mut self, one: Reach<'_>, other: Reach<'_>, among: &[usize]) -> Shared {
        self.search(&self.matcher(one.entry).path, one, other, among)
    }

    /// Finds a request of `other` that matches `one` if some of its slashes are encoded.
    pub fn decoded(&mut self, one: Reach<'_>, other: Reach<'_>, among: &[usize]) -> Shared {
        match self.matcher(one.entry).path.with_slashes_in_parameters() {
            Some(path) => self.search(&path, one, other, among),
            None => Shared::TakenBy(Vec::new()),
        }
    }

    /// The first of the entries `among` that takes a request of `reach` with another path.
    pub fn winner(
        &self,
        reach: Reach<'_>,
        path: &str,
        among: &[usize],
    ) -> Option<(usize, SampleRequest)> {
        let Entry { host, matcher, .. } = &self.entries[reach.entry];
        let conditions = Match { methods: vec![reach.method.into()], ..matcher.clone() };
        let sample =
            SampleRequest { host: host.clone(), method: reach.method.into(), path: path.into() };
        let winner = among.iter().find(|it| self.takes(**it, &sample, &conditions))?;
        Some((*winner, sample))
    }

    /// How the entry `earlier` relates to `later`.
    pub fn relation(&mut self, earlier: usize, later: usize) -> Relation {
        let one = &self.entries[earlier];
        let other = &self.entries[later];
        let own = &one.matcher;
        let wide = &other.matcher;
        // A route that lists a method means that method, whichever others it lists.
        let is_within = (!own.methods.is_empty() || wide.methods.is_empty())
            && includes(&Match { methods: Vec::new(), ..wide.clone() }, own);
        if !is_within {
            return Relation::Crossing;
        }
        let has_same_host = one.host == other.host;
        if !self.paths.covers(&wide.path, &own.path) {
            // As in most routers, the first literal decides between `/docs/:page` and `/:org/team`.
            let is_usual = has_same_host && own.path.is_template() && wide.path.is_template();
            return if is_usual { Relation::Exception } else { Relation::Crossing };
        }
        let unconditional =
            Match { headers: Vec::new(), cookies: Vec::new(), query: Vec::new(), ..own.clone() };
        // MCP's servers compare these headers with the body, so they name the operation.
        let names_tool =
            |header: &Condition| header.name.starts_with("mcp-") && !wide.headers.contains(header);
        let is_narrower = !has_same_host
            || !self.paths.covers(&own.path, &wide.path)
            || !includes(&unconditional, wide) && includes(wide, own)
            || own.headers.iter().any(names_tool);
        if is_narrower {
            Relation::Exception
        } else if includes(wide, own) && !includes(own, wide) {
            Relation::ClientsChoice
        } else {
            Relation::Crossing
        }
    }

    /// Adds the winner of each path that it finds to the exclusions, until one has no winner.
    fn search(
        &mut self,
        path: &PathPattern,
        one: Reach<'_>,
        other: Reach<'_>,
        among: &[usize],
    ) -> Shared {
        let entries = self.entries;
        let first = &entries[one.entry];
        let second = &entries[other.entry];
        let mut winners: Vec<usize> = Vec::new();
        let is_possible = first.matcher.matches_method(one.method)
            && second.matcher.matches_method(other.method)
            && share_host(first, second);
        if !is_possible {
            return Shared::TakenBy(winners);
        }
        let Some(both) = combine(&first.matcher, &second.matcher) else {
            return Shared::TakenBy(winners);
        };
        let is_wider = includes_host(first.host.as_ref(), second.host.as_ref());
        let host = if is_wider { &second.host } else { &first.host };
        let sample = |path| SampleRequest { host: host.clone(), method: one.method.into(), path };
        loop {
            let taken: Vec<_> = winners.iter().map(|it| &entries[*it].matcher.path).collect();
            let found = match self.paths.find(&[path, &second.matcher.path], &taken) {
                Ok(Some(found)) => sample(found),
                Ok(None) => return Shared::TakenBy(winners),
                Err(_) => return Shared::Request(sample(second.matcher.path.to_string())),
            };
            let winner = [one, other].into_iter().find_map(|reach| {
                let conditions = Match { methods: vec![reach.method.into()], ..both.clone() };
                let earlier = &among[..among.partition_point(|it| *it < reach.entry)];
                // The last is the widest.
                earlier.iter().rfind(|it| self.takes(**it, &found, &conditions))
            });
            match winner {
                Some(winner) if winners.len() < WINNERS_MAX => winners.push(*winner),
                _ => return Shared::Request(found),
            }
        }
    }

    /// Whether an entry matches all requests with the sample's host and path and these conditions.
    fn takes(&self, entry: usize, sample: &SampleRequest, conditions: &Match) -> bool {
        let Entry { host, matcher, .. } = &self.entries[entry];
        includes_host(host.as_ref(), sample.host.as_ref())
            && includes(matcher, conditions)
            && matcher.path.matches(&sample.path)
    }
}

impl fmt::Display for SampleRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, method, path } = self;
        match host {
            None => write!(f, "{method} {path}"),
            Some(HostPattern::Exact(name)) => write!(f, "{method} {name}{path}"),
            Some(HostPattern::Suffix(suffix)) => write!(f, "{method} *{suffix}{path}"),
        }
    }
}

/// Whether `one` matches all that `other` does, given the same host and path.
fn includes(one: &Match, other: &Match) -> bool {
    subsumes_by(one, other, Condition::includes)
}

/// The conditions of both on values and addresses; `None` if no request meets them.
fn combine(one: &Match, other: &Match) -> Option<Match> {
    let sources = common_networks(&one.sources, &other.sources);
    if sources.is_empty() && !one.sources.is_empty() {
        return None;
    }
    Some(Match {
        headers: combine_conditions(&one.headers, &other.headers)?,
        cookies: combine_conditions(&one.cookies, &other.cookies)?,
        query: combine_conditions(&one.query, &other.query)?,
        sources,
        ..Match::default()
    })
}

fn combine_conditions(one: &[Condition], other: &[Condition]) -> Option<Vec<Condition>> {
    let all = [one, other].concat();
    for exact in all.iter().filter(|it| matches!(it.value, ValueMatch::Exact(_))) {
        if all.iter().any(|it| it.name == exact.name && !it.includes(exact)) {
            return None;
        }
    }
    Some(all)
}

/// An empty list stands for all addresses.
fn common_networks(one: &[IpNet], other: &[IpNet]) -> Vec<IpNet> {
    let is_within = |network: &IpNet, all: &[IpNet]| {
        all.is_empty() || all.iter().any(|it| it.contains(network))
    };
    let of_one = one.iter().filter(|it| is_within(it, other));
    let of_other = other.iter().filter(|it| is_within(it, one));
    of_one.chain(of_other).copied().collect()
}
