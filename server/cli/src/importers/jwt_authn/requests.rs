//! Sets of requests that one of Tollgate's routes can match.

use std::collections::BTreeMap;

use tollgate_core::route::HostPattern;

use super::text_set::{Common, TextSet};

/// The requests that meet all these conditions. The default is every request.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Requests {
    /// All hosts, if empty.
    pub(super) hosts: Vec<HostPattern>,
    pub(super) path: TextSet,
    /// All methods, if empty.
    pub(super) methods: Vec<String>,
    pub(super) headers: BTreeMap<String, TextSet>,
    pub(super) query: BTreeMap<String, TextSet>,
    /// A further condition that cannot be expressed. Envoy then means only some of these requests.
    pub(super) unconverted: Option<String>,
}

impl Requests {
    /// An unknown part of all requests.
    pub(super) fn unknown(condition: String) -> Self {
        Self { unconverted: Some(condition), ..Self::default() }
    }

    /// The requests of both sets; `None` if it is certain that there are none.
    pub(super) fn intersect(&self, other: &Self) -> Option<Self> {
        let mut conflict = None;
        let mut narrow = |one: &TextSet, other: &TextSet| match one.intersect(other) {
            Common::Nothing => None,
            Common::Exactly(set) => Some(set),
            Common::Within(set) => {
                let [one, other] = [one, other].map(TextSet::to_regex);
                conflict = Some(format!("the combination of the patterns `{one}` and `{other}`"));
                Some(set)
            }
        };
        let path = narrow(&self.path, &other.path)?;
        let mut headers = self.headers.clone();
        let mut query = self.query.clone();
        for (merged, more) in [(&mut headers, &other.headers), (&mut query, &other.query)] {
            for (name, values) in more {
                let known = merged.entry(name.clone()).or_default();
                *known = narrow(known, values)?;
            }
        }
        Some(Self {
            hosts: intersect_lists(&self.hosts, &other.hosts, covers_host)?,
            path,
            methods: intersect_lists(&self.methods, &other.methods, String::eq)?,
            headers,
            query,
            unconverted: self.unconverted.clone().or(other.unconverted.clone()).or(conflict),
        })
    }

    /// Whether it is certain that this set includes `other`.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let covers_values = |own: &BTreeMap<String, TextSet>, other: &BTreeMap<String, TextSet>| {
            own.iter().all(|(name, set)| other.get(name).is_some_and(|other| set.covers(other)))
        };
        self.unconverted.is_none()
            && self.path.covers(&other.path)
            && covers_list(&self.hosts, &other.hosts, covers_host)
            && covers_list(&self.methods, &other.methods, String::eq)
            && covers_values(&self.headers, &other.headers)
            && covers_values(&self.query, &other.query)
    }
}

fn covers_host(wide: &HostPattern, narrow: &HostPattern) -> bool {
    match narrow {
        HostPattern::Exact(name) => wide.matches(name),
        HostPattern::Suffix(suffix) => {
            matches!(wide, HostPattern::Suffix(own) if suffix.ends_with(&**own))
        }
    }
}

/// An empty list stands for everything.
fn covers_list<T>(wide: &[T], narrow: &[T], covers: fn(&T, &T) -> bool) -> bool {
    let is_covered = |item: &T| wide.iter().any(|it| covers(it, item));
    wide.is_empty() || !narrow.is_empty() && narrow.iter().all(is_covered)
}

/// An empty list stands for everything, and `None` for nothing.
fn intersect_lists<T: Clone + Ord>(
    one: &[T],
    other: &[T],
    covers: fn(&T, &T) -> bool,
) -> Option<Vec<T>> {
    if one.is_empty() || other.is_empty() {
        return Some([one, other].concat());
    }
    let mut common = Vec::new();
    for (narrow, wide) in [(one, other), (other, one)] {
        let covered = narrow.iter().filter(|item| wide.iter().any(|it| covers(it, item)));
        common.extend(covered.cloned());
    }
    common.sort();
    common.dedup();
    if common.is_empty() { None } else { Some(common) }
}
