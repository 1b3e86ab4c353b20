//! The error of a provider or key source that cannot answer at the moment.

use tollgate_core::error_code::ErrorCode;

/// Why a provider cannot decide; a reason code for logs and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(pub ErrorCode);
