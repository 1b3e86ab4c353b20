//! Finds the requests that several operations match.
//!
//! The search reads all paths of a method side by side, one segment at a time. At each segment it
//! splits the paths by the values that they accept, so it never compares unrelated ones.

use std::collections::{BTreeMap, BTreeSet};

use crate::claim::{Claim, Source};
use crate::segment::{Segment, Values};
use crate::target::{Target, parameter_name};

/// Paths that the search looks at, in all. Real documents need some thousands.
const STEPS_MAX: usize = 5_000_000;

/// Requests for which a server may run one of several operations.
pub(crate) struct Overlap {
    /// The method and the path of the requests.
    pub(crate) target: Target,
    /// The indices of the claims that a server may choose.
    pub(crate) rivals: BTreeSet<usize>,
    /// The claims that lose to a narrower one. A server that preferred them could never run that
    /// one's operation.
    pub(crate) wider: BTreeSet<usize>,
}

/// The document has more overlapping paths than the search can compare.
pub(crate) struct TooManyOverlaps;

/// A claim that matches the segments so far.
#[derive(Clone, Copy)]
struct Candidate {
    claim: usize,
    /// False if it matches only some values of a segment, which no pattern can name.
    is_certain: bool,
}

struct Search<'a> {
    claims: &'a [Claim],
    are_alike: &'a dyn Fn(usize, usize) -> bool,
    /// The values that the search has chosen for each segment so far.
    path: Vec<&'a Segment>,
    by_shape: BTreeMap<Target, Overlap>,
    steps: usize,
}

/// The overlaps of the claims, except those among operations that all `are_alike`.
pub(crate) fn find(
    claims: &[Claim],
    are_alike: &dyn Fn(usize, usize) -> bool,
) -> Result<Vec<Overlap>, TooManyOverlaps> {
    let mut by_method = BTreeMap::<_, Vec<_>>::new();
    for (claim, Claim { target, ending, .. }) in claims.iter().enumerate() {
        let is_certain = ending.is_none();
        by_method.entry(&target.method).or_default().push(Candidate { claim, is_certain });
    }
    let mut search =
        Search { claims, are_alike, path: Vec::new(), by_shape: BTreeMap::new(), steps: 0 };
    for candidates in by_method.values() {
        search.visit(candidates)?;
    }
    Ok(search.by_shape.into_values().collect())
}

impl<'a> Search<'a> {
    fn visit(&mut self, candidates: &[Candidate]) -> Result<(), TooManyOverlaps> {
        self.spend(candidates.len())?;
        if self.are_all_alike(candidates) {
            return Ok(());
        }
        let claims = self.claims;
        let depth = self.path.len();
        let mut by_values = BTreeMap::<&Values, (&'a Segment, Vec<Candidate>)>::new();
        let mut ended = Vec::new();
        for candidate in candidates {
            let Some(segment) = claims[candidate.claim].segments.get(depth) else {
                ended.push(*candidate);
                continue;
            };
            by_values.entry(&segment.values).or_insert((segment, Vec::new())).1.push(*candidate);
        }
        self.record(&ended)?;
        let mut rests = ended;
        rests.retain(|it| claims[it.claim].has_rest);
        // These alone match the paths that go on in a way that no longer pattern has.
        self.record(&rests)?;
        let is_parameter = |values: &Values| !matches!(values, Values::Literal(_));
        let parameters: Vec<_> = by_values.iter().filter(|it| is_parameter(it.0)).collect();
        for (values, (segment, own)) in &by_values {
            self.spend(parameters.len())?;
            let mut next = [&own[..], &rests].concat();
            for (other, (_, theirs)) in parameters.iter().filter(|it| it.0 != values) {
                if other.contains(values) {
                    next.extend(theirs);
                } else if other.crosses(values) {
                    next.extend(theirs.iter().map(|it| Candidate { is_certain: false, ..*it }));
                }
            }
            self.path.push(segment);
            self.visit(&next)?;
            self.path.pop();
        }
        Ok(())
    }

    /// Notes the overlap of all claims that match some request.
    fn record(&mut self, candidates: &[Candidate]) -> Result<(), TooManyOverlaps> {
        let claims = self.claims;
        let certain = candidates.iter().filter(|it| it.is_certain);
        let certain: Vec<_> = certain.map(|it| &claims[it.claim]).collect();
        if certain.iter().all(|claim| claim.source == Source::Implied)
            || self.are_all_alike(candidates)
        {
            return Ok(());
        }
        self.spend(candidates.len() * certain.len())?;
        let target = self.common_target(&certain);
        let overlap = self.by_shape.entry(target.shape()).or_insert(Overlap {
            target,
            rivals: BTreeSet::new(),
            wider: BTreeSet::new(),
        });
        for candidate in candidates {
            let claim = &claims[candidate.claim];
            if !certain.iter().all(|other| claim.may_end_like(other)) {
                continue;
            }
            if certain.iter().any(|other| claim.loses_to(other)) {
                overlap.wider.insert(candidate.claim);
            } else {
                overlap.rivals.insert(candidate.claim);
            }
        }
        Ok(())
    }

    /// A pattern that lies within all these paths, and matches the segments of the search.
    fn common_target(&self, claims: &[&Claim]) -> Target {
        let mut path = String::new();
        let mut names = Vec::new();
        for (depth, chosen) in self.path.iter().enumerate() {
            let all: Vec<_> = claims.iter().filter_map(|it| it.segments.get(depth)).collect();
            if all.is_empty() {
                break;
            }
            let is_narrowest =
                |own: &&Segment| all.iter().all(|it| it.values.contains(&own.values));
            let segment = all.iter().copied().find(is_narrowest).unwrap_or(chosen);
            path.push('/');
            path.push_str(&segment.renamed(&mut |name| parameter_name(name, &mut names)));
        }
        if claims.iter().all(|claim| claim.has_rest) {
            path.push_str("/*");
        } else if path.is_empty() {
            path.push('/');
        }
        Target { method: claims[0].target.method.clone(), path, ..Target::default() }
    }

    fn are_all_alike(&self, candidates: &[Candidate]) -> bool {
        let operation = |candidate: &Candidate| self.claims[candidate.claim].operation;
        candidates.windows(2).all(|it| (self.are_alike)(operation(&it[0]), operation(&it[1])))
    }

    const fn spend(&mut self, steps: usize) -> Result<(), TooManyOverlaps> {
        self.steps += steps;
        if self.steps > STEPS_MAX { Err(TooManyOverlaps) } else { Ok(()) }
    }
}
