//! The decision API as JSON, below `/v1/` on the http listener.
//!
//! Each body mirrors a message of `proto/tollgate/v1` and goes through the same adapter as gRPC
//! ([`DecisionApi`]). Routing and documentation share one table of paths.

mod headers;
mod object;
pub mod request;
pub mod response;
mod subject;

use std::time::Duration;

use futures_util::FutureExt as _;
use http::header::{AUTHORIZATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tollgate_core::time::NANOS_PER_SECOND;
use tollgate_proto::limit_headers::Retry;
use tollgate_proto::v1;
use tollgate_telemetry::catch_panic::catch_panic_async;

pub use self::object::Object;
pub(crate) use self::object::Values;
use crate::decision_api::{CallContext, DecisionApi, DecisionApiError};
use crate::origin::Origin;
use crate::respond::{self, FullResponse};

/// Maximum length of a parse error, which echoes names and values from the body.
const ERROR_BYTES_MAX: usize = 512;

/// The operation of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Decides and charges one request.
    Check,
    /// Decides several requests.
    CheckBatch,
    /// Decides without charging.
    Peek,
    /// Holds hits.
    Reserve,
    /// Holds hits for longer.
    Extend,
    /// Spends held hits.
    Commit,
    /// Releases held hits.
    Cancel,
    /// Returns spent hits.
    Refund,
    /// Clears counters.
    Reset,
}

/// Every path, each of which takes a POST.
pub const PATHS: [(&str, Verb); 9] = [
    ("/v1/check", Verb::Check),
    ("/v1/check/batch", Verb::CheckBatch),
    ("/v1/peek", Verb::Peek),
    ("/v1/reserve", Verb::Reserve),
    ("/v1/extend", Verb::Extend),
    ("/v1/commit", Verb::Commit),
    ("/v1/cancel", Verb::Cancel),
    ("/v1/refund", Verb::Refund),
    ("/v1/reset", Verb::Reset),
];

/// The adapter's JSON form, without a connection.
#[derive(Clone, Copy)]
pub struct Json<'a>(pub &'a DecisionApi);

impl Json<'_> {
    /// Answers a POST of `body` to `path`; absent where there is no such path.
    pub async fn post(&self, path: &str, headers: &HeaderMap, body: &[u8]) -> Option<FullResponse> {
        let (_, verb) = PATHS.iter().find(|(route, _)| *route == path)?;
        Some(self.handle(*verb, headers, None, body).await)
    }

    /// Answers a whole body; a panic costs this call only.
    pub(crate) async fn handle(
        self,
        verb: Verb,
        headers: &HeaderMap,
        origin: Option<Origin>,
        body: &[u8],
    ) -> FullResponse {
        let reply = self.dispatch(verb, headers, origin, body);
        let result = reply.map(|result| result.unwrap_or_else(|failure| refuse(&failure)));
        catch_panic_async(result, || refuse(&DecisionApiError::Internal)).await
    }

    async fn dispatch(
        &self,
        verb: Verb,
        headers: &HeaderMap,
        origin: Option<Origin>,
        body: &[u8],
    ) -> Result<FullResponse, DecisionApiError> {
        let api = self.0;
        let (authorization, parent) = (headers.get(AUTHORIZATION), api.parent(headers));
        let call = CallContext { authorization, deadline: None, origin, parent: parent.as_ref() };
        match verb {
            Verb::Check => {
                let message = self.read::<request::Check>(body)?.into_wire();
                Ok(decision_response(&api.check(&self.validated(message)?, call).await?))
            }
            Verb::CheckBatch => {
                let message = self.read::<request::Batch>(body)?.into_wire();
                let reply = api.check_batch(&self.validated(message)?, call).await?;
                Ok(json_response(StatusCode::OK, &response::Batch::from_wire(&reply)))
            }
            Verb::Peek => {
                let message = self.read::<request::Peek>(body)?.into_wire();
                let reply = api.peek(&self.validated(message)?, call).await?;
                Ok(json_response(StatusCode::OK, &response::Check::from_wire(&reply)))
            }
            Verb::Reserve => {
                let message = self.read::<request::Reserve>(body)?.into_wire();
                Ok(reserve_response(&api.reserve(&self.validated(message)?, call).await?))
            }
            Verb::Extend => {
                let message = self.read::<request::Extend>(body)?.into_wire();
                let reply = api.extend(&self.validated(message)?, call).await?;
                Ok(json_response(StatusCode::OK, &response::Extend::from_wire(&reply)))
            }
            Verb::Commit => {
                let reply =
                    api.commit(&self.read::<request::Commit>(body)?.into_wire(), call).await?;
                Ok(json_response(StatusCode::OK, &response::Commit::from_wire(&reply)))
            }
            Verb::Cancel => {
                let reply =
                    api.cancel(&self.read::<request::Cancel>(body)?.into_wire(), call).await?;
                Ok(json_response(StatusCode::OK, &response::Cancel::from_wire(&reply)))
            }
            Verb::Refund => {
                let message = self.read::<request::Refund>(body)?.into_wire();
                let reply = api.refund(&self.validated(message)?, call).await?;
                Ok(json_response(StatusCode::OK, &response::Check::from_wire(&reply)))
            }
            Verb::Reset => {
                let message = self.read::<request::Reset>(body)?.into_wire();
                let reply = api.reset(&self.validated(message)?, call).await?;
                Ok(json_response(StatusCode::OK, &response::Reset { counters: reply.counters }))
            }
        }
    }

    /// Reads a body; one that is wrong is counted here, because the adapter never sees it.
    fn read<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, DecisionApiError> {
        parse(body).map_err(|error| self.0.count_error(error))
    }

    fn validated<T>(&self, message: Result<T, v1::FieldError>) -> Result<T, DecisionApiError> {
        message.map_err(|malformed| self.0.count_error(malformed.into()))
    }
}

/// Reads a body that must be one JSON object.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, DecisionApiError> {
    serde_json::from_slice(body).map(|Object(read)| read).map_err(|error| {
        DecisionApiError::Unreadable { message: error_message(&error), field: error_field(&error) }
    })
}

/// A decision: 200, or 429 with the headers that tell when to come back.
fn decision_response(reply: &v1::CheckResponse) -> FullResponse {
    with_headers(json_response(status(reply), &response::Check::from_wire(reply)), reply)
}

fn reserve_response(reply: &v1::ReserveResponse) -> FullResponse {
    let body = response::Reserve::from_wire(reply);
    match &reply.decision {
        Some(decision) => with_headers(json_response(status(decision), &body), decision),
        None => refuse(&DecisionApiError::Internal),
    }
}

fn status(reply: &v1::CheckResponse) -> StatusCode {
    match reply.verdict() {
        v1::Verdict::Allowed => StatusCode::OK,
        v1::Verdict::Denied => StatusCode::TOO_MANY_REQUESTS,
        v1::Verdict::Unspecified => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

fn with_headers(mut reply: FullResponse, decision: &v1::CheckResponse) -> FullResponse {
    headers::add(reply.headers_mut(), decision);
    reply
}

pub(crate) fn json_response(status: StatusCode, body: &impl Serialize) -> FullResponse {
    match serde_json::to_vec(body) {
        Ok(body) => respond::json(status, body),
        Err(_) => respond::internal(),
    }
}

pub(crate) fn refuse(failure: &DecisionApiError) -> FullResponse {
    let field = failure.field().map(json_field);
    let message = match (failure, &field) {
        // The sentence begins with the field as JSON calls it.
        (DecisionApiError::Refused(v1::RequestError::Malformed(malformed)), Some(field)) => {
            format!("{field}: {}", malformed.fault)
        }
        (DecisionApiError::Relayed { error, field: Some(original) }, Some(field)) => {
            error.message.replacen(&**original, field, 1)
        }
        _ => failure.to_string(),
    };
    let reason: &str = match failure {
        DecisionApiError::Relayed { error, .. } => &error.reason.to_ascii_lowercase(),
        own => own.reason(),
    };
    let mut body = serde_json::json!({ "error": reason, "message": message });
    if let Some(field) = field {
        body["field"] = field.into();
    }
    let mut reply = respond::json(failure.http_status(), body.to_string());
    let headers = reply.headers_mut();
    if matches!(failure, DecisionApiError::Unauthenticated(_))
        || failure.http_status() == StatusCode::UNAUTHORIZED
    {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    if let Some(wait) = failure.retry_after() {
        headers.extend(Retry::After(wait).seconds().map(|wait| (RETRY_AFTER, wait.into())));
    }
    reply
}

/// Durations have their unit in their names here.
fn json_field(field: &str) -> String {
    let is_duration = ["window", "timeout", "hold_for"]
        .iter()
        .any(|name| field == *name || field.ends_with(&format!(".{name}")));
    if is_duration { format!("{field}_seconds") } else { field.to_owned() }
}

/// The error text, truncated before its position if it is long.
fn error_message(error: &serde_json::Error) -> String {
    let mut text = error.to_string();
    if text.len() > ERROR_BYTES_MAX {
        let position = format!("… at line {} column {}", error.line(), error.column());
        text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX - position.len()));
        text.push_str(&position);
    }
    text.replace(tollgate_core::plan::is_unprintable, "\u{fffd}")
}

/// The member that serde names, if it names one.
fn error_field(error: &serde_json::Error) -> Option<String> {
    let text = error_message(error);
    let names = ["unknown field `", "missing field `", "duplicate field `"];
    let rest = names.iter().find_map(|prefix| text.strip_prefix(prefix))?;
    Some(rest.split('`').next()?.to_owned())
}

/// Seconds with a fraction, exact to the nanosecond as far as a double is.
pub(crate) fn seconds(duration: &prost_types::Duration) -> f64 {
    duration.seconds as f64 + f64::from(duration.nanos) / NANOS_PER_SECOND as f64
}

fn wire_duration(seconds: f64, field: &str) -> Result<prost_types::Duration, v1::FieldError> {
    let duration = Duration::try_from_secs_f64(seconds);
    duration.map(v1::to_duration).map_err(|_| v1::FieldErrorKind::InvalidDuration.at(field))
}
