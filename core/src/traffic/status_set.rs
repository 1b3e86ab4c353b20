//! Sets of HTTP error statuses and gRPC codes, as retries and circuit breakers select them.

use std::ops::RangeInclusive;

/// The names of gRPC's codes 1 to 16.
const GRPC_CODES: [&str; 16] = [
    "cancelled",
    "unknown",
    "invalid_argument",
    "deadline_exceeded",
    "not_found",
    "already_exists",
    "permission_denied",
    "resource_exhausted",
    "failed_precondition",
    "aborted",
    "out_of_range",
    "unimplemented",
    "internal",
    "unavailable",
    "data_loss",
    "unauthenticated",
];

const HTTP_ERRORS: RangeInclusive<u16> = 400..=599;

/// HTTP statuses from 400 to 599, and gRPC codes other than OK.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatusSet {
    /// One bit for each status of 4xx and 5xx.
    http: [u128; 2],
    grpc: u32,
}

impl StatusSet {
    /// Reads one entry: `503`, `5xx`, or a gRPC code such as `unavailable`. Envoy writes codes with
    /// `-`, and gRPC in upper case.
    pub fn parse(text: &str) -> Option<Self> {
        let name = text.to_ascii_lowercase().replace('-', "_");
        if let Some(index) = GRPC_CODES.iter().position(|code| *code == name) {
            return Some(Self { grpc: 2 << index, ..Self::default() });
        }
        let statuses = match &*name {
            "4xx" => 400..=499,
            "5xx" => 500..=599,
            _ => name.parse().ok().filter(|it| HTTP_ERRORS.contains(it)).map(|it| it..=it)?,
        };
        let mut set = Self::default();
        for status in statuses {
            set.http[usize::from(status / 500)] |= 1 << (status % 100);
        }
        Some(set)
    }

    /// The entries of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        let http = [self.http[0] | other.http[0], self.http[1] | other.http[1]];
        Self { http, grpc: self.grpc | other.grpc }
    }

    /// Whether the set has this HTTP status.
    pub fn has_status(&self, status: u16) -> bool {
        HTTP_ERRORS.contains(&status)
            && self.http[usize::from(status / 500)] & 1 << (status % 100) != 0
    }

    /// Whether the set has this gRPC code.
    pub fn has_grpc_code(&self, code: u16) -> bool {
        1_u32.checked_shl(code.into()).is_some_and(|bit| self.grpc & bit != 0)
    }

    /// Whether the set has any gRPC code.
    pub const fn has_grpc_codes(&self) -> bool {
        self.grpc != 0
    }
}

#[cfg(test)]
mod tests {
    use super::StatusSet;

    #[test]
    fn set_has_exactly_its_entries() {
        let entries = ["429", "5xx", "UNAVAILABLE", "resource-exhausted"].map(StatusSet::parse);
        let set = entries.into_iter().flatten().fold(StatusSet::default(), StatusSet::union);
        let statuses: Vec<_> = (0..1_000).filter(|it| set.has_status(*it)).collect();
        assert_eq!(statuses, [429].into_iter().chain(500..600).collect::<Vec<_>>());
        assert_eq!((0..1_000).filter(|it| set.has_grpc_code(*it)).collect::<Vec<_>>(), [8, 14]);
    }

    #[test]
    fn successes_and_bare_codes_are_refused() {
        for text in ["200", "3xx", "600", "14", "ok", ""] {
            assert_eq!(StatusSet::parse(text), None, "{text}");
        }
    }
}
