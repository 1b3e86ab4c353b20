//! Route transforms beyond headers: JSON bodies, statuses and error formats.
//!
//! Only routes with body transforms buffer bodies; all others stream.

mod describe;
mod error_format;
mod media_type;
mod query;
mod status_map;

use std::sync::Arc;

use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CONTENT_ENCODING, CONTENT_LENGTH, HeaderMap, IF_RANGE, RANGE,
};
use http::{HeaderName, HeaderValue, Method};
use tollgate_json::{EditError, Edits, Json, JsonError, quote, trim};
use tollgate_runtime::share::ShortageError;

pub use self::error_format::ErrorFormat;
pub(crate) use self::error_format::error_vars;
pub(crate) use self::media_type::{
    accept_json, canonical_json_type, essence, is_json, json_request_type,
};
pub use self::query::QueryEdits;
pub use self::status_map::StatusMap;
pub(crate) use self::status_map::has_body;
use crate::buffer::{BufferError, BufferedBody};
use crate::codes;
use crate::failure::{BODY_TOO_LONG, EdgeError};
use crate::headers::{accept_encoding, add_vary};
use crate::template::{JsonTemplate, Piece, TemplateVars};

pub(crate) const NOT_JSON: EdgeError =
    EdgeError::new(codes::NOT_JSON, "Content-Type must be application/json");

const DIGESTS: [HeaderName; 4] = [
    HeaderName::from_static("content-digest"),
    HeaderName::from_static("repr-digest"),
    HeaderName::from_static("digest"),
    HeaderName::from_static("content-md5"),
];

/// A route's request and response transforms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transform {
    /// Edits to request bodies.
    pub request: Option<BodyEdits>,
    /// Edits to non-error response bodies.
    pub response: Option<BodyEdits>,
    /// Upstream status remapping.
    pub statuses: StatusMap,
}

/// Changes to bodies of JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BodyEdits {
    /// The edits to apply.
    pub edits: Arc<Edits<JsonTemplate>>,
    /// Bytes of a body, at most, before it is changed and after.
    pub bytes_max: u64,
    /// Whether non-JSON bodies pass unchanged.
    pub passes_non_json: bool,
    /// Whether a body is rejected if its shape would evade an edit.
    pub checks_shape: bool,
}

/// [`BodyEdits`] with the values that they set for one request.
pub(crate) struct RenderedBodyEdits {
    rules: BodyEdits,
    values: Vec<Json<'static>>,
}

/// Why a body transform failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransformError {
    Buffer(BufferError),
    /// Invalid or too complex JSON.
    Json,
    /// JSON whose shape would evade an edit.
    Shape,
}

impl From<EditError> for TransformError {
    fn from(error: EditError) -> Self {
        match error {
            EditError::Budget(_) => Self::Json,
            EditError::Shape => Self::Shape,
        }
    }
}

impl From<BufferError> for TransformError {
    fn from(error: BufferError) -> Self {
        Self::Buffer(error)
    }
}

impl BodyEdits {
    /// The identity attributes that it uses.
    pub(crate) fn identity(&self) -> impl Iterator<Item = Arc<str>> {
        self.edits.set.iter().flat_map(|(_, value)| value.identity())
    }

    /// The text and the variables of the values that it sets.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.edits.set.iter().flat_map(|(_, value)| value.pieces())
    }

    /// Whether an edit inserts a value that identifies the caller.
    pub(crate) fn is_personal(&self) -> bool {
        self.edits.set.iter().any(|(_, value)| value.is_personal())
    }

    /// Whether an empty request body is edited as `{}`, so that a client cannot omit what `set`
    /// adds. `method` is the upstream's; some give a body no meaning (RFC 9110 §9.3).
    pub(crate) fn fills_empty(&self, method: &Method) -> bool {
        !self.edits.set.is_empty()
            && !matches!(*method, Method::GET | Method::HEAD | Method::DELETE | Method::OPTIONS)
    }

    /// The edits for one request, which no longer refer to it.
    pub(crate) fn render(&self, vars: &TemplateVars<'_>) -> RenderedBodyEdits {
        let values = self.edits.set.iter().map(|(_, value)| value.render(vars)).collect();
        RenderedBodyEdits { rules: self.clone(), values }
    }
}

impl RenderedBodyEdits {
    /// A body as it is after the changes.
    pub(crate) fn apply(self, buffered: BufferedBody) -> Result<BufferedBody, TransformError> {
        let Self { rules, values } = self;
        let json = str::from_utf8(&buffered.bytes).ok().map(Json::parse);
        let json = match json {
            Some(Ok(json)) => json,
            None | Some(Err(JsonError::Syntax(_))) if rules.passes_non_json => return Ok(buffered),
            _ => return Err(TransformError::Json),
        };
        if rules.edits.is_empty() && trim(&buffered.bytes).len() == buffered.bytes.len() {
            return Ok(buffered);
        }
        let mut values = values.into_iter();
        let next_value = |_: &JsonTemplate| values.next().unwrap_or(Json::null());
        let edited = if rules.checks_shape {
            rules.edits.enforce(json, next_value)?
        } else {
            rules.edits.apply(json, next_value).map_err(EditError::from)?
        };
        let text = edited.to_string();
        replace(buffered, text, rules.bytes_max)
    }

    /// Like [`Self::apply`], but the result is always JSON: a text that passes unedited becomes a
    /// string.
    pub(crate) fn apply_as_json(
        self,
        buffered: BufferedBody,
    ) -> Result<BufferedBody, TransformError> {
        if self.rules.passes_non_json {
            let text = str::from_utf8(&buffered.bytes).map_err(|_| TransformError::Json)?;
            if let Err(JsonError::Syntax(_)) = Json::parse(text) {
                let quoted = quote(text);
                return replace(buffered, quoted, self.rules.bytes_max);
            }
        }
        self.apply(buffered)
    }
}

fn replace(
    buffered: BufferedBody,
    text: String,
    bytes_max: u64,
) -> Result<BufferedBody, TransformError> {
    if text.len() as u64 > bytes_max {
        return Err(BufferError::TooLong.into());
    }
    Ok(buffered.replace(text.into_bytes())?)
}

/// The response to a request whose body cannot be buffered.
impl From<BufferError> for EdgeError {
    fn from(error: BufferError) -> Self {
        TransformError::Buffer(error).to_request_error()
    }
}

impl TransformError {
    /// The client error for a failed request transform.
    pub(crate) fn to_request_error(self) -> EdgeError {
        let (code, message) = match self {
            Self::Json => (
                codes::JSON,
                "the request body is not valid JSON, is nested too deeply or has too many elements",
            ),
            Self::Shape => {
                let message = "the JSON body does not have the structure that this route expects";
                (codes::JSON_SHAPE, message)
            }
            Self::Buffer(BufferError::TooLong) => return BODY_TOO_LONG,
            Self::Buffer(BufferError::Full) => return ShortageError.into(),
            Self::Buffer(BufferError::Encoding) => {
                (codes::ENCODING, "Content-Encoding must be gzip, deflate or absent")
            }
            Self::Buffer(BufferError::Truncated | BufferError::Timeout) => {
                (codes::BODY, "the request body is incomplete or malformed")
            }
        };
        EdgeError::new(code, message)
    }

    /// Whether the body's sender is at fault.
    pub(crate) fn is_upstream_fault(self) -> bool {
        self != Self::Buffer(BufferError::Full)
    }

    /// The client error for a failed response transform.
    pub(crate) fn to_response_error(self) -> EdgeError {
        let (code, message) = match self {
            Self::Json | Self::Shape => (
                codes::ANSWER_NOT_JSON,
                "the upstream response is not valid JSON, is nested too deeply or has too many \
                 elements",
            ),
            Self::Buffer(BufferError::TooLong) => {
                let message = "the upstream response is too large";
                (codes::ANSWER_TOO_LONG, message)
            }
            // No `Retry-After`, because a repeat would run and be billed again.
            Self::Buffer(BufferError::Full) => (
                codes::SHORTAGE,
                "the upstream has handled the request, but this caller's share of the gateway's \
                 memory has no room for the response; send fewer requests at once",
            ),
            Self::Buffer(BufferError::Encoding) => {
                let message = "the upstream response has an unsupported Content-Encoding";
                (codes::ANSWER_ENCODING, message)
            }
            Self::Buffer(BufferError::Truncated) => {
                (codes::UPSTREAM_BROKEN, "the upstream response is incomplete")
            }
            Self::Buffer(BufferError::Timeout) => {
                (codes::UPSTREAM_LATE, "the upstream request timed out")
            }
        };
        EdgeError::new(code, message)
    }
}

/// Requests a complete response in an encoding that the edge can decode.
pub(crate) fn request_readable(headers: &mut HeaderMap) {
    headers.remove(RANGE);
    headers.remove(IF_RANGE);
    let gzip_ok = accepts_gzip(headers);
    headers.remove(ACCEPT_ENCODING);
    if gzip_ok {
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
    }
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    accept_encoding::weight(headers, "gzip").is_some_and(|weight| weight > 0.0)
}

/// Declares a response body that the edge has compressed because the client accepts gzip.
pub(crate) fn mark_gzip(headers: &mut HeaderMap) {
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    add_vary(headers, ACCEPT_ENCODING.as_str());
}

/// Removes headers that described the original body.
pub fn strip_body_headers(headers: &mut HeaderMap) {
    for name in [CONTENT_LENGTH, CONTENT_ENCODING, ACCEPT_RANGES].iter().chain(&DIGESTS) {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_follows_client_accept_encoding() {
        for (list, expected) in [
            ("gzip", true),
            ("br;q=1.0, GZIP ; q=0.5", true),
            ("gzip;q=0, br", false),
            ("identity", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static(list))]);
            assert_eq!(accepts_gzip(&headers), expected, "{list}");
        }
    }
}
