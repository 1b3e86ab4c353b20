//! The error of a provider or key source that cannot answer at the moment.

/// What is missing to say anything; a word for logs and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(pub &'static str);
