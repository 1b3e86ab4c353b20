//! Interprets a collector's response, by the OTLP specification's sections "OTLP/gRPC Response" and
//! "OTLP/HTTP Response".

use std::error::Error;
use std::io::Read as _;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use flate2::read::GzDecoder;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, LOCATION};
use http::{HeaderMap, StatusCode};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use percent_encoding::percent_decode_str;
use prost::Message as _;
use tollgate_core::time::Wall;
use tollgate_runtime::backoff;
use tonic_types::{RpcStatusExt as _, Status};

/// Bytes of a response, also after decompression, as the specification recommends.
pub(crate) const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Characters of a collector's message in the log.
const MESSAGE_CHARS_MAX: usize = 512;

/// gRPC's codes that the specification calls retryable: CANCELLED, DEADLINE_EXCEEDED, ABORTED,
/// OUT_OF_RANGE, UNAVAILABLE and DATA_LOSS.
const RETRYABLE_CODES: [u16; 6] = [1, 4, 10, 11, 14, 15];

/// This code is retryable only with `RetryInfo`.
const RESOURCE_EXHAUSTED: u16 = 8;

pub(crate) type BoxError = Box<dyn Error + Send + Sync>;

/// A whole response.
#[derive(Debug, Default)]
pub(crate) struct CollectorResponse {
    pub(crate) status: StatusCode,
    /// The headers and the trailers.
    pub(crate) fields: HeaderMap,
    pub(crate) body: Vec<u8>,
}

/// The outcome of a successful export, which must not be retried.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Accepted {
    /// Spans or data points that the collector rejected nevertheless.
    pub(crate) rejected: u64,
    /// The reason, or a warning; usually empty.
    pub(crate) message: String,
}

/// Why a message was not taken.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error("{0}")]
    Transport(#[from] BoxError),
    #[error("the collector did not respond within {0} ms")]
    Timeout(u128),
    #[error("the collector's response is larger than {RESPONSE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the collector responded with {status}{}{message}", if message.is_empty() { "" } else { ": " })]
    Status {
        status: String,
        message: String,
        /// The least pause before a retry, which may be zero; `None` forbids a retry.
        retry_after: Option<Duration>,
    },
}

impl ExportError {
    /// The least pause before the same message may be sent again; `None` if it may not.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Transport(_) | Self::Timeout(_) => Some(Duration::ZERO),
            Self::TooLarge => None,
            Self::Status { retry_after, .. } => *retry_after,
        }
    }
}

impl CollectorResponse {
    /// The location of a redirect that keeps the method and the body (RFC 9110 §15.4).
    pub(crate) fn redirect(&self) -> Option<&str> {
        self.field(LOCATION.as_str()).filter(|_| matches!(self.status.as_u16(), 307 | 308))
    }

    /// The outcome of an export over HTTP.
    pub(crate) fn http_result(&self, now: Wall) -> Result<Accepted, ExportError> {
        let is_gzip =
            self.field(CONTENT_ENCODING.as_str()).is_some_and(|it| it.eq_ignore_ascii_case("gzip"));
        let body = decompress(&self.body, is_gzip)?;
        if self.status.is_success() {
            return Ok(accepted(&body));
        }
        // Proxies and authenticators in front of a collector explain themselves in text.
        let kind = self.field(CONTENT_TYPE.as_str()).unwrap_or_default();
        let message = match Status::decode(&*body) {
            _ if self.status.is_redirection() => {
                "redirects are not followed; set the OTLP endpoint to the final URL".to_owned()
            }
            Ok(status) if !kind.starts_with("text/") => status.message,
            _ => String::from_utf8_lossy(&body).into_owned(),
        };
        let is_retryable = matches!(self.status.as_u16(), 429 | 502..=504);
        let retry_after =
            is_retryable.then(|| backoff::retry_after(&self.fields, Some(now)).unwrap_or_default());
        Err(ExportError::Status {
            status: self.status.to_string(),
            message: printable(&message),
            retry_after,
        })
    }

    /// The outcome of an export over gRPC.
    pub(crate) fn grpc_result(&self, now: Wall) -> Result<Accepted, ExportError> {
        let code = match self.field("grpc-status").and_then(|code| code.parse::<u16>().ok()) {
            Some(0) => {
                let (prefix, message) = self.body.split_at_checked(5).unwrap_or_default();
                return Ok(accepted(&decompress(message, prefix.first() == Some(&1))?));
            }
            Some(code) => code,
            // gRPC maps the retryable statuses of HTTP to UNAVAILABLE, and the others to codes that
            // are not retryable.
            None if !self.status.is_success() => return self.http_result(now),
            None => {
                let status = "no gRPC status".to_owned();
                let message = "check that the endpoint serves gRPC".to_owned();
                return Err(ExportError::Status { status, message, retry_after: None });
            }
        };
        let retry_after = match self.retry_info() {
            delay if RETRYABLE_CODES.contains(&code) => Some(delay.unwrap_or_default()),
            delay => delay.filter(|_| code == RESOURCE_EXHAUSTED),
        };
        let message = percent_decode_str(self.field("grpc-message").unwrap_or_default());
        let message = printable(&message.decode_utf8_lossy());
        Err(ExportError::Status { status: format!("gRPC status {code}"), message, retry_after })
    }

    /// The delay of the status's `RetryInfo`, if it has one.
    fn retry_info(&self) -> Option<Duration> {
        // Not with tonic's `Status`, which panics on invalid Base64.
        let details = self.field("grpc-status-details-bin")?.trim_end_matches('=');
        let status = Status::decode(&*STANDARD_NO_PAD.decode(details).ok()?).ok()?;
        Some(status.get_details_retry_info()?.retry_delay.unwrap_or_default())
    }

    fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name)?.to_str().ok()
    }
}

/// Reads `partial_success`, whose fields have the same numbers for all signals. Some servers send
/// another body with a success, which then counts as a full one.
fn accepted(body: &[u8]) -> Accepted {
    let response = ExportTraceServiceResponse::decode(body).unwrap_or_default();
    let partial = response.partial_success.unwrap_or_default();
    let rejected = u64::try_from(partial.rejected_spans).unwrap_or(0);
    Accepted { rejected, message: printable(&partial.error_message) }
}

/// A body that cannot be decompressed counts as empty: the status has told the outcome.
fn decompress(body: &[u8], is_gzip: bool) -> Result<Vec<u8>, ExportError> {
    if !is_gzip {
        return Ok(body.to_vec());
    }
    let mut plain = Vec::new();
    match GzDecoder::new(body).take(RESPONSE_BYTES_MAX as u64 + 1).read_to_end(&mut plain) {
        Ok(bytes) if bytes > RESPONSE_BYTES_MAX => Err(ExportError::TooLarge),
        Ok(_) => Ok(plain),
        Err(_) => Ok(Vec::new()),
    }
}

/// The start of a message, on one line.
fn printable(message: &str) -> String {
    let chars = message.trim().chars().take(MESSAGE_CHARS_MAX);
    chars.map(|char| if char.is_control() { ' ' } else { char }).collect()
}

#[cfg(test)]
#[path = "response_tests.rs"]
mod tests;
