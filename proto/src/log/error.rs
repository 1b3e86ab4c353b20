//! Decoding errors for log entries, replies and snapshot chunks.

/// The input is invalid or exceeds a bound.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedError {
    /// Invalid protobuf, or wrong field types.
    #[error(transparent)]
    Undecodable(#[from] prost::DecodeError),
    /// A required field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// An enum value unknown to this version.
    #[error("{found} is no {what}")]
    Unknown {
        /// What was looked for.
        what: &'static str,
        /// The number.
        found: i32,
    },
    /// An invalid bucket.
    #[error(transparent)]
    Bucket(#[from] tollgate_core::bucket::InvalidBucketError),
    /// More than is allowed.
    #[error("{found} {what} are more than {max}")]
    TooMany {
        /// Of what.
        what: &'static str,
        /// How many there are.
        found: usize,
        /// How many there may be.
        max: usize,
    },
    /// A number out of range for its field.
    #[error("{found} is no {what}")]
    OutOfRange {
        /// What it should be.
        what: &'static str,
        /// The number.
        found: u64,
    },
}

impl MalformedError {
    pub(super) fn check_max(max: usize, what: &'static str, found: usize) -> Result<(), Self> {
        if found > max { Err(Self::TooMany { what, found, max }) } else { Ok(()) }
    }
}
