//! Shows a request to a language model to its meter, and makes a chat stream report its usage.
//!
//! It ignores the media type, as many servers do. Its caller reads the body.

use http::HeaderMap;
use tollgate_core::response::{Prompt, UsageFormat};

use crate::buffer::{BufferedBody, Encoding, decompress};
use crate::codes;
use crate::failure::EdgeError;
use crate::meter::Meter;
use crate::transform::{TransformError, strip_body_headers};

const UNCAPPED: EdgeError =
    EdgeError::new(codes::UNMETERED_REQUEST, "a background request must set `max_output_tokens`");
const UNMETERED_UPGRADE: EdgeError = EdgeError::new(
    codes::UNMETERED_REQUEST,
    "cannot count the tokens of a WebSocket; use HTTP requests",
);

/// Reads the prompt of one request.
#[derive(Clone, Copy, Debug)]
pub struct PromptReader {
    format: UsageFormat,
    asks: bool,
    /// A member of the body could switch the usage off, or the prompt may be all that shows it. So
    /// an unreadable body is refused.
    is_strict: bool,
}

/// A request's decoded body, and what was found in it.
struct ParsedRequest {
    body: BufferedBody,
    prompt: Option<Prompt>,
    /// Whether the body was changed to ask for the usage.
    asks_for_usage: bool,
}

impl PromptReader {
    /// The longest body that is buffered only to approximate its prompt.
    pub const OPTIONAL_BYTES_MAX: u64 = 1 << 20;

    /// With `may_ask`, it sets `include_usage`. `is_enforced` is false for limits in shadow mode.
    pub fn new(format: UsageFormat, may_ask: bool, is_enforced: bool) -> Self {
        let asks = may_ask && format == UsageFormat::OpenAiChat;
        let needs_prompt =
            asks || format.has_background_mode() || format == UsageFormat::GeminiEmbeddings;
        Self { format, asks, is_strict: needs_prompt && is_enforced }
    }

    /// Whether to read the body of a request. `is_cheap` is asked about one that could do without.
    ///
    /// # Errors
    /// The response to a request whose tokens cannot be counted.
    pub fn needs_body(
        self,
        headers: &HeaderMap,
        is_upgrade: bool,
        is_cheap: impl FnOnce() -> bool,
    ) -> Result<bool, EdgeError> {
        if self.is_strict && self.format.has_background_mode() && is_upgrade {
            return Err(UNMETERED_UPGRADE);
        }
        match Encoding::from_headers(headers) {
            Err(error) if self.is_strict => Err(error.into()),
            Err(_) => Ok(false),
            Ok(_) if self.asks || self.is_strict => Ok(true),
            Ok(encoding) => Ok(encoding == Encoding::Identity && is_cheap()),
        }
    }

    /// Reads a body of at most `bytes_max`, and returns whether it has changed it.
    ///
    /// # Errors
    /// As for [`Self::needs_body`].
    pub async fn read(
        self,
        body: &mut BufferedBody,
        bytes_max: u64,
        headers: &mut HeaderMap,
        meter: &Meter,
    ) -> Result<bool, EdgeError> {
        if body.bytes.is_empty() {
            return Ok(false);
        }
        let encoding = Encoding::from_headers(headers)?;
        let parse = move |sent| self.parse(decompress(sent, encoding, bytes_max)?);
        let parsed = body.take().process(encoding, parse).await?;
        *body = parsed.body;
        if let Some(prompt) = parsed.prompt {
            meter.set_prompt(prompt);
        }
        if parsed.asks_for_usage {
            meter.hide_usage_event();
        }
        let is_changed = parsed.asks_for_usage || encoding != Encoding::Identity;
        if is_changed {
            strip_body_headers(headers);
        }
        Ok(is_changed)
    }

    fn parse(self, body: BufferedBody) -> Result<ParsedRequest, EdgeError> {
        let read = tollgate_usage::read_prompt(self.format, &body.bytes).and_then(|prompt| {
            Ok((prompt, if self.asks { tollgate_usage::ask_for_usage(&body.bytes)? } else { None }))
        });
        match read {
            Ok((it, _)) if self.is_strict && it.is_background && it.output_cap.is_none() => {
                Err(UNCAPPED)
            }
            Ok((prompt, Some(edited))) => {
                let body = body.replace(edited)?;
                Ok(ParsedRequest { body, prompt: Some(prompt), asks_for_usage: true })
            }
            Ok((prompt, None)) => {
                Ok(ParsedRequest { body, prompt: Some(prompt), asks_for_usage: false })
            }
            Err(_) if !self.is_strict => {
                let prompt = tollgate_usage::guess_prompt(self.format, &body.bytes);
                Ok(ParsedRequest { body, prompt, asks_for_usage: false })
            }
            // No server reads a multipart upload as JSON. Embeddings have no uploads.
            Err(_) if body.bytes.starts_with(b"--") && !self.format.is_embedding() => {
                Ok(ParsedRequest { body, prompt: None, asks_for_usage: false })
            }
            Err(_) => Err(TransformError::Json.to_request_error()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enforced_gemini_embeddings_need_every_body() {
        for is_enforced in [true, false] {
            let reader = PromptReader::new(UsageFormat::GeminiEmbeddings, true, is_enforced);
            assert_eq!(
                reader.needs_body(&HeaderMap::new(), false, || false).ok(),
                Some(is_enforced)
            );
        }
    }
}
