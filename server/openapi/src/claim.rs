//! The requests for which a server may run an operation, with a route or without one.

use std::collections::BTreeSet;

use crate::operation::Operation;
use crate::segment::{Segment, Values};
use crate::target::Target;

/// One path of an operation.
#[derive(Clone)]
pub(crate) struct Claim {
    /// The operation's index.
    pub(crate) operation: usize,
    pub(crate) target: Target,
    pub(crate) source: Source,
    pub(crate) segments: Vec<Segment>,
    /// Whether the path ends with `/*`.
    pub(crate) has_rest: bool,
    /// Set if a parameter takes several segments and more of the path follows, which no pattern can
    /// say. The claim then has only some of the requests whose last segment is among these values.
    pub(crate) ending: Option<Values>,
    /// The host of the operation's server; empty if the document does not name it.
    host: String,
}

/// Why a server may run the operation for these requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// The operation has a route with this path.
    Route,
    /// The path of its route, with or without the types of the parameters.
    OtherReading,
    /// The requests stay without a route, unless they match the path of another claim.
    Implied,
}

/// The claims of all operations.
pub(crate) fn of_all(operations: &[Operation]) -> Vec<Claim> {
    let mut claims = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        let mut add = |paths: &Target, source: Source| {
            for target in paths.each() {
                let claim = Claim::new(index, target, source, &operation.host);
                if let Some(count) = operation.spanning_segments {
                    claims.push(claim.longer(count));
                }
                claims.push(claim);
            }
        };
        add(&operation.target, Source::Route);
        if let Some(reading) = &operation.other_reading {
            add(reading, Source::OtherReading);
        }
        for target in &operation.left_out {
            add(target, Source::Implied);
        }
    }
    add_heads(&mut claims);
    claims
}

/// Servers answer `HEAD` with the handler of `GET`, unless the path has one for `HEAD`.
fn add_heads(claims: &mut Vec<Claim>) {
    let heads = claims.iter().filter(|claim| claim.target.method == "HEAD");
    let declared: BTreeSet<_> = heads.map(|claim| (claim.target.shape(), &claim.host)).collect();
    if declared.is_empty() {
        return;
    }
    let mut implied = Vec::new();
    for claim in claims.iter().filter(|claim| claim.target.method == "GET") {
        let target = Target { method: "HEAD".to_owned(), ..claim.target.clone() };
        if claim.ending.is_some() || !declared.contains(&(target.shape(), &claim.host)) {
            implied.push(Claim { target, source: Source::Implied, ..claim.clone() });
        }
    }
    claims.extend(implied);
}

impl Claim {
    fn new(operation: usize, target: Target, source: Source, host: &str) -> Self {
        let start = target.path.strip_suffix("/*");
        let has_rest = start.is_some();
        let written = start.unwrap_or(&target.path).split('/').filter(|it| !it.is_empty());
        let segments = written.map(Segment::parse).collect();
        Self { operation, target, source, segments, has_rest, ending: None, host: host.to_owned() }
    }

    /// The requests in which the first of the last `count` segments stands for several.
    fn longer(&self, count: usize) -> Self {
        let ending = match self.segments.last() {
            Some(last) if !self.has_rest => last.values.with_any_start(),
            _ => Values::Any,
        };
        let mut segments = self.segments.clone();
        segments.truncate(segments.len().saturating_sub(count));
        segments.resize(self.segments.len() + 1, Segment::parse(":part"));
        let source = Source::Implied;
        Self { source, segments, has_rest: true, ending: Some(ending), ..self.clone() }
    }

    pub(crate) fn has_route(&self) -> bool {
        self.source == Source::Route
    }

    /// Whether its route takes all requests with its method and path.
    pub(crate) fn is_unconditional(&self) -> bool {
        self.has_route() && self.target.query.is_empty()
    }

    /// Whether a server prefers the operation of `other`, whose path lies within this one. The
    /// server of one host does not know the operations of another.
    pub(crate) fn loses_to(&self, other: &Self) -> bool {
        let has_same_host =
            self.host == other.host || self.host.is_empty() || other.host.is_empty();
        has_same_host
            && self.ending.is_none()
            && other.is_unconditional()
            && self.contains(other)
            && !other.contains(self)
    }

    /// Whether a request of `other` can end as the requests of this claim do.
    pub(crate) fn may_end_like(&self, other: &Self) -> bool {
        let Some(ending) = &self.ending else { return true };
        let Some(Segment { values, .. }) = other.segments.last() else { return other.has_rest };
        other.has_rest
            || ending.contains(values)
            || values.contains(ending)
            || ending.crosses(values)
    }

    /// Whether the path matches all that the other one does.
    fn contains(&self, other: &Self) -> bool {
        let has_length = if self.has_rest {
            self.segments.len() <= other.segments.len()
        } else {
            self.segments.len() == other.segments.len() && !other.has_rest
        };
        let mut pairs = self.segments.iter().zip(&other.segments);
        has_length && pairs.all(|(own, other)| own.values.contains(&other.values))
    }
}
