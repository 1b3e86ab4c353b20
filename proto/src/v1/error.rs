//! Validation errors of the decision API, with the offending field.

use std::time::Duration;

/// Maximum bytes of caller input quoted in an error.
const QUOTED_BYTES_MAX: usize = 80;

/// Why a message of the decision API is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// A field is malformed or exceeds a bound.
    #[error(transparent)]
    Malformed(#[from] FieldError),
    /// There is no named limit of this name.
    #[error("unknown limit `{0}`")]
    UnknownLimit(String),
}

impl RequestError {
    /// A limit that does not exist; its name is the caller's text.
    pub fn unknown_limit(name: &str) -> Self {
        Self::UnknownLimit(sanitize(name))
    }
}

/// An invalid field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {fault}")]
pub struct FieldError {
    /// The field's path: `subject.descriptors.descriptors[0].entries`.
    pub field: String,
    /// The field's defect.
    pub fault: FieldErrorKind,
}

/// The ways in which a field can be invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldErrorKind {
    /// A required field is absent.
    #[error("a value is required")]
    Missing,
    /// Not exactly one alternative is set.
    #[error("exactly one of `limit`, `limits`, `descriptors` or `inline` must be set")]
    NotExactlyOne,
    /// A count exceeds its bound.
    #[error("too many items: must be at most {max}, found {found}")]
    TooMany {
        /// The actual count.
        found: usize,
        /// The largest allowed count.
        max: usize,
    },
    /// A text that is too long.
    #[error("must be at most {max} bytes long, found {found}")]
    TooLong {
        /// The length in bytes.
        found: usize,
        /// The largest allowed length in bytes.
        max: usize,
    },
    /// A number that is too small or too large.
    #[error("must be between {min} and {max}, found {found}")]
    OutOfRange {
        /// The number.
        found: u64,
        /// The least.
        min: u64,
        /// The most.
        max: u64,
    },
    /// A duration that is too short or too long.
    #[error("must be between {min:?} and {max:?}, found {found:?}")]
    DurationOutOfRange {
        /// The duration.
        found: Duration,
        /// The shortest.
        min: Duration,
        /// The longest.
        max: Duration,
    },
    /// A duration that is negative or whose nanoseconds are out of range.
    #[error("invalid duration: must not be negative, and `nanos` must be less than one second")]
    InvalidDuration,
    /// A name with invalid characters.
    #[error("invalid name: expected 1 to 64 lowercase letters, digits, `_` or `-`")]
    InvalidName,
    /// An enum's number that does not exist.
    #[error("unknown algorithm {0}")]
    UnknownAlgorithm(i32),
    /// A burst for an algorithm that has none.
    #[error("`burst` requires the token bucket algorithm")]
    UnexpectedBurst,
    /// A window for an algorithm that has none.
    #[error("a concurrency limit has no window")]
    UnexpectedWindow,
    /// The configuration has no tier of this name.
    #[error("unknown tier; define it under `tiers`, where `NAME: {{}}` keeps the default quotas")]
    UnknownTier,
    /// The limits of one subject name different tiers.
    #[error("all limits of a call must name the same tier, or none")]
    MixedTiers,
    /// A text or number of the wrong form, with the right one.
    #[error("invalid value: expected {0}")]
    Expected(&'static str),
    /// A name that means nothing here, with the names that do.
    #[error("unknown name `{0}`: expected {1}")]
    UnknownName(String, &'static str),
    /// A part of the request is absent, and no route is named.
    #[error("a value is required unless `route` names the route")]
    NeededForRouting,
    /// A part of the request is absent, and a rule reads it.
    #[error("a value is required, because a route, policy or limit reads it")]
    NeededByRule,
    /// A named limit counts by a key that the request has no value for.
    #[error("missing value for `{0}`, which is in the limit's `by` list")]
    KeyMissing(String),
    /// A named limit does not count by a key that the request has.
    #[error("unexpected value for `{0}`, which is not in the limit's `by` list")]
    KeyUnknown(String),
    /// An invalid idempotency key.
    #[error("invalid idempotency key: expected 1 to 128 printable ASCII characters")]
    InvalidKey,
    /// An invalid reservation id.
    #[error("invalid reservation ID: expected 32 lowercase hexadecimal digits")]
    InvalidReservation,
    /// An invalid counter key.
    #[error("invalid counter key: expected 32 hexadecimal digits")]
    InvalidCounter,
    /// An enum's number that does not exist.
    #[error("unknown sort order {0}")]
    UnknownOrder(i32),
}

impl FieldErrorKind {
    /// Attaches the field's path.
    pub fn at(self, field: impl Into<String>) -> FieldError {
        FieldError { field: field.into(), fault: self }
    }

    /// An unknown name, which is the caller's text.
    pub fn unknown_name(name: &str, expected: &'static str) -> Self {
        Self::UnknownName(sanitize(name), expected)
    }

    pub(super) fn key_missing(key: &str) -> Self {
        Self::KeyMissing(sanitize(key))
    }

    pub(super) fn key_unknown(key: &str) -> Self {
        Self::KeyUnknown(sanitize(key))
    }

    /// Checks the number of a field's items.
    ///
    /// # Errors
    /// [`Self::TooMany`].
    pub fn check_count(max: usize, found: usize) -> Result<(), Self> {
        if found > max { Err(Self::TooMany { found, max }) } else { Ok(()) }
    }

    pub(super) fn check_length(max: usize, found: usize) -> Result<(), Self> {
        if found > max { Err(Self::TooLong { found, max }) } else { Ok(()) }
    }
}

/// Truncates and cleans caller input for responses and logs.
fn sanitize(text: &str) -> String {
    let cut = &text[..text.floor_char_boundary(QUOTED_BYTES_MAX)];
    let mut quoted = cut.replace(tollgate_core::plan::is_unprintable, "\u{fffd}");
    if cut.len() < text.len() {
        quoted.push('…');
    }
    quoted
}
