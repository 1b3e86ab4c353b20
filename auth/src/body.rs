//! Reads the [entries](tollgate_core::request_body) in which a request's body reaches a decision.

use serde::de::DeserializeOwned;
use tollgate_core::request_body::{BodyFault, NO_BODY_KEY};

use crate::{AuthRequest, Denial, reasons};

/// Why an entry has no values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BodyError {
    /// The proxy has not read the body.
    Unavailable,
    /// The reader has refused the body.
    Fault(BodyFault),
    /// The value is too long, or of a kind that the rule cannot read.
    Value,
}

/// The values of the entry with this key.
pub(crate) fn entry<T: DeserializeOwned>(
    request: &AuthRequest<'_>,
    key: &str,
) -> Result<Vec<T>, BodyError> {
    let Some(text) = request.context_value(key) else {
        return request
            .context_value(NO_BODY_KEY)
            .map(|_| Vec::new())
            .ok_or(BodyError::Unavailable);
    };
    serde_json::from_str(text).map_err(|_| {
        let fault = BodyFault::ALL.into_iter().find(|it| it.name() == text.trim_matches('"'));
        fault.map_or(BodyError::Value, BodyError::Fault)
    })
}

impl BodyError {
    /// The denial of a request whose rules need the value at `place`.
    #[cold]
    pub(crate) fn to_denial(self, place: &str) -> Denial {
        let (reason, cause) = match self {
            Self::Unavailable => (
                reasons::VALUE_UNAVAILABLE,
                "the proxy did not supply the request body; ext_authz needs `with_request_body` \
                 with `pack_as_bytes`, and `tollgate.sends_body` or a Content-Length; a caller of \
                 `Authorize` sends `body` in `values`",
            ),
            Self::Fault(BodyFault::TooLarge) => {
                (reasons::BODY_TOO_LARGE, "the request body is too large")
            }
            Self::Fault(BodyFault::MediaType) => (
                reasons::UNSUPPORTED_BODY,
                "the body has an unsupported Content-Type; send application/json in UTF-8",
            ),
            Self::Fault(BodyFault::Encoding) => {
                (reasons::UNSUPPORTED_BODY, "send the body without a Content-Encoding")
            }
            Self::Fault(BodyFault::Method) => {
                (reasons::INVALID_VALUE, "a GET or HEAD request must have no body")
            }
            Self::Fault(BodyFault::Syntax) => {
                (reasons::INVALID_VALUE, "the body is malformed, too complex, or not UTF-8")
            }
            Self::Fault(BodyFault::Batch) => {
                (reasons::INVALID_VALUE, "the body must be one JSON object, and no batch")
            }
            Self::Fault(BodyFault::Ambiguous) => {
                (reasons::AMBIGUOUS_VALUE, "send each name once, spelled exactly, and in an object")
            }
            Self::Value => (
                reasons::INVALID_VALUE,
                "expected a string of at most 4 KiB without NUL, a number below 2^53, a boolean \
                 or null",
            ),
        };
        Denial::with_message(reason, &format!("cannot read {place}: {cause}"))
    }
}
