//! The decision API, package `tollgate.v1`, as generated from `proto/tollgate/v1`, and its messages
//! to core types and back.
//!
//! Reading validates everything that the core takes for granted and says which field is wrong. A
//! message that fails here costs its own call and nothing else.

mod authorize_response;
mod authorize_view;
mod duration;
mod error;
mod lease;
mod read;
mod view;
mod write;

pub use authorize_view::{AttemptView, AuthorizeView};
pub use duration::{duration, to_duration};
pub use error::{FieldError, FieldErrorKind, RequestError};
pub use generated::*;
pub use lease::{LEASED_SUBJECT_BYTES_MAX, RENEWALS_MAX, renewals};
pub use read::{
    BATCH_MAX, ParsedSubject, batch, default_hold, hold_for, idempotency_key, max_wait,
    reservation, timeout,
};
pub use view::{CheckView, encode_stream_response};
pub use write::{batch_error, counted_limit, response, status, statuses};

#[expect(missing_docs, clippy::too_many_lines, reason = "the .proto files hold the words")]
mod generated {
    include!("../generated/tollgate.v1.rs");
}
