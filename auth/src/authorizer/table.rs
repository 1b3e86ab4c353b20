//! The routes of one configuration, and what each has to fear from the others.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use foldhash::{HashMap, HashSet};
use tollgate_core::path::PathOptions;
use tollgate_core::route::{
    Lookalikes, Match, Overlap, Rivals, Routes, Spellings, UnreachableRoute,
};

use super::Rule;
use crate::introspection::SentPart;
use crate::policy::Terms;
use crate::{Denial, Headers, RouteLimit, reasons};

/// Stands for each method that no route or expression names.
pub(super) const UNNAMED_METHOD: &str = "UNNAMED";

/// The methods that frameworks accept as an override.
const METHODS: [&str; 10] =
    ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "LINK", "UNLINK", UNNAMED_METHOD];

/// Finds rules by request, position or ID.
#[derive(Debug, Default)]
pub struct RuleTable {
    pub(super) routes: Routes<usize>,
    pub(super) lookalikes: Lookalikes,
    pub(super) by_index: Vec<Arc<Route>>,
    pub(super) by_id: HashMap<Arc<str>, Arc<Route>>,
    /// The methods that an override can name. Other values are the application's own.
    pub(super) methods: BTreeSet<Arc<str>>,
    /// The request headers that routes match and expressions name.
    judged_headers: HashSet<Box<str>>,
    /// The `-` spellings of the judged headers that have other punctuation.
    dashed_headers: HashSet<String>,
}

/// One path of a route.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) rule: Arc<Rule>,
    pub(super) index: usize,
    pub(super) matcher: Match,
    /// Of all paths of the route.
    pub(super) overlap: Overlap,
    pub(super) terms: Terms,
    /// Whether `/users/7.json` must also spend the counter of `/users/7`.
    pub(super) counts_suffix: bool,
    /// Whether any other spelling of a request can change the decision.
    pub(super) has_readings: bool,
}

impl RuleTable {
    /// A table of these routes, each once for every one of its paths.
    ///
    /// # Errors
    /// [`UnreachableRoute`] if a route can never match.
    pub fn new(all: &[(Match, Arc<Rule>)], spellings: Spellings) -> Result<Self, UnreachableRoute> {
        let routes =
            Routes::new(all.iter().map(|(matcher, _)| matcher.clone()).zip(0..).collect())?;
        let lookalikes = Lookalikes::new(&routes, spellings);
        let is_stricter = |one: usize, other: usize| {
            // A service may deny the path of this route, but not a lookalike.
            all[one].1.has_guard_beyond(&all[other].1) || all[one].1.sent.contains(&SentPart::Path)
        };
        let mut overlaps = HashMap::<&str, Overlap>::default();
        for ((_, rule), of_path) in all.iter().zip(lookalikes.overlaps(all.len(), &is_stricter)) {
            let overlap = overlaps.entry(&rule.id).or_default();
            overlap.by_spelling |= of_path.by_spelling;
            overlap.by_method |= of_path.by_method;
        }
        let methods = METHODS.map(Arc::from).into();
        let mut table = Self { routes, lookalikes, methods, ..Self::default() };
        for (index, (matcher, rule)) in all.iter().enumerate() {
            let policies = Vec::from_iter(rule.expressions());
            let named = policies.iter().filter_map(|policy| policy.header_names()).flatten();
            table.judged_headers.extend(named.cloned());
            table.judged_headers.extend(matcher.headers.iter().map(|it| Box::from(&*it.name)));
            let mut terms = Terms::new(policies.into_iter());
            for part in &rule.sent {
                match part {
                    SentPart::Method => {
                        terms.reads_method = true;
                        terms.overlooks_head = true;
                    }
                    SentPart::Header(name) => {
                        table.judged_headers.insert(name.clone());
                    }
                    _ => {}
                }
            }
            let overlap = overlaps[&*rule.id];
            let counts_suffix =
                spellings.path_suffixes && rule.limits.iter().any(RouteLimit::counts_by_path);
            let route = Arc::new(Route {
                rule: Arc::clone(rule),
                index,
                matcher: matcher.clone(),
                counts_suffix,
                has_readings: counts_suffix
                    || matcher.path_forms != PathOptions::default()
                    || overlap != Overlap::default()
                    || terms != Terms::default(),
                overlap,
                terms,
            });
            table.methods.extend(matcher.methods.iter().cloned());
            table.methods.extend(route.terms.methods.iter().map(|method| Arc::from(&**method)));
            table.by_id.insert(Arc::clone(&rule.id), Arc::clone(&route));
            table.by_index.push(route);
        }
        let punctuated = table.judged_headers.iter().filter(|name| name.contains(is_punctuation));
        table.dashed_headers = punctuated.map(|name| name.replace(is_punctuation, "-")).collect();
        Ok(table)
    }

    /// Refuses a header that a CGI upstream reads as one that rules judge. The edge does that itself.
    #[inline]
    pub(super) fn check_spellings(&self, headers: &Headers<'_>) -> Result<(), Denial> {
        let judged = &self.judged_headers;
        let is_other = |name: &str| {
            let resembles = if name.contains(is_punctuation) {
                let dashed = name.replace(is_punctuation, "-");
                judged.contains(&*dashed) || self.dashed_headers.contains(&dashed)
            } else {
                self.dashed_headers.contains(name)
            };
            resembles && !judged.contains(name)
        };
        if !judged.is_empty() && headers.iter().any(|(name, _)| is_other(name)) {
            let message =
                "a request header name differs only in punctuation from one that the gateway uses";
            return Err(Denial::with_message(reasons::AMBIGUOUS_ROUTE, message));
        }
        Ok(())
    }

    /// The positions of the routes, by request.
    pub const fn routes(&self) -> &Routes<usize> {
        &self.routes
    }

    /// The request headers that choose a route or that a policy reads, in lower case; `None` if a
    /// policy can read any.
    pub fn deciding_headers(&self) -> Option<BTreeSet<&str>> {
        let mut names = BTreeSet::new();
        for route in &self.by_index {
            names.extend(route.matcher.headers.iter().map(|it| &*it.name));
            for policy in &route.allow {
                names.extend(policy.header_names()?.iter().map(|it| &**it));
                if policy.reads("request.cookies") {
                    names.insert("cookie");
                }
            }
        }
        Some(names)
    }

    /// Compares the routes with each other.
    pub fn rivals(&self) -> Rivals<'_> {
        self.lookalikes.rivals()
    }

    /// Whether an expression or a provider's service judges the route's requests by their method.
    pub fn judges_method(&self, id: &str) -> bool {
        self.by_id.get(id).is_some_and(|it| it.terms.reads_method)
    }

    /// Whether the route takes `POST`, and another method can change the decision.
    pub fn is_open_to_forms(&self, id: &str) -> bool {
        self.by_id
            .get(id)
            .is_some_and(|it| it.depends_on_method() && it.matcher.matches_method("POST"))
    }
}

const fn is_punctuation(letter: char) -> bool {
    letter != '-' && !letter.is_ascii_alphanumeric()
}

impl Route {
    /// The path without its suffix, if that selects another counter of this route.
    pub(super) fn counted_stem<'p>(&self, path: &'p str) -> Option<&'p str> {
        let (stem, suffix) =
            self.counts_suffix.then(|| path.trim_end_matches('/').rsplit_once('.'))??;
        (!suffix.contains('/') && self.matcher.path.matches(stem)).then_some(stem)
    }

    pub(super) const fn depends_on_method(&self) -> bool {
        self.overlap.by_method || self.terms.reads_method
    }
}

impl Deref for Route {
    type Target = Rule;

    fn deref(&self) -> &Rule {
        &self.rule
    }
}
