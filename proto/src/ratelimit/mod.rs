//! Rate-limit messages to core types and back.
//!
//! Reading validates everything that the core takes for granted: sizes, counts, and enum numbers
//! that exist. A message that fails here costs its own call and nothing else.

mod headers;
mod metadata;
mod raw;
mod read;
mod view;
mod write;

pub use crate::RequestBounds;
pub use headers::{ExtraHeaders, HeaderNames, add_extra_headers, add_headers, encode_headers};
pub use metadata::dynamic_metadata;
pub use raw::{RawCodec, RawRequest, escape_invalid, quota_mode_of};
pub use read::{RequestError, call_mode, descriptors, entries};
pub use view::RequestView;
pub use write::{encode_quota_mode, encode_response, response};
