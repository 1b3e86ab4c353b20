//! Compares a table's routes with each other, once, so that most requests need no search for
//! lookalikes.

use std::collections::HashMap;

use super::lookalikes::{Entry, Lookalikes};
use super::pattern::Pattern;
use super::segment::Segment;
use super::{HostPattern, Match};

/// Overlapping routes that are compared with one route. Further ones count as stricter.
const RIVALS_MAX: usize = 256;

/// What can make a route's request resemble a stricter route, or no route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overlap {
    /// Whether another spelling of the path, headers or query can change the route.
    pub by_spelling: bool,
    /// Whether another method can change the route.
    pub by_method: bool,
}

/// A path pattern that is quick to compare: a number for each literal, and 0 for any segment.
pub(super) struct Outline {
    segments: Vec<usize>,
    is_prefix: bool,
}

impl Lookalikes {
    /// The overlap of each of `count` routes. `is_stricter(one, other)` says whether `one` has a
    /// guard that `other` lacks.
    pub fn overlaps(
        &self,
        count: usize,
        is_stricter: &dyn Fn(usize, usize) -> bool,
    ) -> Vec<Overlap> {
        let outlines = Outline::of_all(&self.entries);
        let has_methods = self.entries.iter().any(|it| !it.matcher.methods.is_empty());
        let mut overlaps = vec![Overlap::default(); count];
        for (index, entry) in self.entries.iter().enumerate() {
            let Match { methods, query, cookies, .. } = &entry.matcher;
            let overlap = &mut overlaps[entry.route];
            overlap.by_method |= !methods.is_empty();
            let own = &outlines[index];
            let earlier = outlines[..index].iter().zip(&self.entries);
            let earlier = earlier.filter(|(outline, _)| outline.intersects(own)).map(|(_, it)| it);
            let rivals = earlier.chain([entry]).filter(|it| share_host(it, entry));
            for (seen, rival) in rivals.chain(self.twins(entry)).enumerate() {
                if seen == RIVALS_MAX {
                    *overlap = Overlap { by_spelling: true, by_method: has_methods };
                    break;
                }
                if is_stricter(rival.route, entry.route) {
                    overlap.by_spelling |= share_method(&rival.matcher, &entry.matcher);
                    overlap.by_method |= !rival.matcher.methods.is_empty();
                }
            }
            // Such a request may fall through to any later route.
            if !query.is_empty() || !cookies.is_empty() {
                overlap.by_spelling = true;
                overlap.by_method |= has_methods;
            }
        }
        overlaps
    }

    pub(super) fn link_twins(&mut self) {
        if self.spellings.is_case_sensitive {
            return;
        }
        let mut groups = HashMap::<_, Vec<usize>>::new();
        for (index, entry) in self.entries.iter().enumerate() {
            let text = entry.lenient_path.shape().to_string().to_ascii_lowercase();
            groups.entry((entry.host.clone(), text)).or_default().push(index);
        }
        for group in groups.values() {
            let shape = |index: usize| self.entries[index].matcher.path.shape();
            if group.windows(2).any(|pair| shape(pair[0]) != shape(pair[1])) {
                for pair in group.windows(2) {
                    self.entries[pair[0]].twin = Some(pair[1]);
                }
            }
        }
    }
}

impl Outline {
    pub(super) fn of_all(entries: &[Entry]) -> Vec<Self> {
        let mut numbers = HashMap::new();
        entries.iter().map(|it| Self::new(it, &mut numbers)).collect()
    }

    fn new<'a>(entry: &'a Entry, numbers: &mut HashMap<&'a str, usize>) -> Self {
        let Pattern::Segments { segments, is_prefix } = &entry.lenient_path.0 else {
            return Self { segments: Vec::new(), is_prefix: true };
        };
        let number = |segment: &'a Segment| {
            let Segment::Literal(literal) = segment else { return 0 };
            // A stem may end at any of these.
            let start = literal.split(['.', ';', '%']).next().unwrap_or_default();
            let next = numbers.len() + 1;
            *numbers.entry(start).or_insert(next)
        };
        Self { segments: segments.iter().map(number).collect(), is_prefix: *is_prefix }
    }

    pub(super) fn intersects(&self, other: &Self) -> bool {
        let reaches =
            |one: &Self, other: &Self| one.is_prefix || one.segments.len() >= other.segments.len();
        let mut both = self.segments.iter().zip(&other.segments);
        both.all(|(one, other)| one == other || *one == 0 || *other == 0)
            && reaches(self, other)
            && reaches(other, self)
    }
}

fn share_method(one: &Match, other: &Match) -> bool {
    one.methods.is_empty() || one.methods.iter().any(|method| other.matches_method(method))
}

pub(super) fn share_host(one: &Entry, other: &Entry) -> bool {
    includes_host(one.host.as_ref(), other.host.as_ref())
        || includes_host(other.host.as_ref(), one.host.as_ref())
}

/// Whether `one` matches all hosts of `other`; `None` is every host.
pub(super) fn includes_host(one: Option<&HostPattern>, other: Option<&HostPattern>) -> bool {
    match (one, other) {
        (Some(pattern), Some(HostPattern::Exact(name) | HostPattern::Suffix(name))) => {
            one == other || pattern.matches(name)
        }
        (one, _) => one.is_none(),
    }
}
