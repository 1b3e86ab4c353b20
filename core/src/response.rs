//! The parts of an upstream's response from which a request's cost is computed.
//!
//! The edge collects them as the response passes, and Envoy reports them when its stream ends.

/// An API whose responses report how many tokens a request used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsageFormat {
    /// Chat completions and legacy completions.
    OpenAiChat,
    /// The responses API.
    OpenAiResponses,
    /// Embeddings.
    OpenAiEmbeddings,
    /// Anthropic's messages.
    Anthropic,
    /// Gemini's `generateContent` and `streamGenerateContent`.
    Gemini,
}

impl UsageFormat {
    /// Every format.
    pub const ALL: [Self; 5] = [
        Self::OpenAiChat,
        Self::OpenAiResponses,
        Self::OpenAiEmbeddings,
        Self::Anthropic,
        Self::Gemini,
    ];

    /// The name in configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::OpenAiChat => "openai_chat",
            Self::OpenAiResponses => "openai_responses",
            Self::OpenAiEmbeddings => "openai_embeddings",
            Self::Anthropic => "anthropic",
            Self::Gemini => "gemini",
        }
    }
}

/// The tokens of one request. A field has the same meaning in every [`UsageFormat`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// All input tokens, including those read from or written to a cache.
    pub input: u64,
    /// All output tokens, including reasoning.
    pub output: u64,
    /// The part of `input` that was read from a cache.
    pub cache_read: u64,
    /// The part of `input` that was written to a cache.
    pub cache_write: u64,
    /// The part of `output` that was reasoning.
    pub reasoning: u64,
    /// The model's name; empty if unknown.
    pub model: String,
    /// Whether these are the upstream's final numbers. Otherwise they are lower bounds.
    pub is_final: bool,
}

/// The parts of a response that a route's costs read, besides its status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResponseSelection {
    /// Names of headers, in lower case.
    pub headers: Vec<Box<str>>,
    /// Names of trailers, in lower case.
    pub trailers: Vec<Box<str>>,
    /// JSON pointers (RFC 6901) into the body, or into each event of a stream.
    pub pointers: Vec<Box<str>>,
    /// The format of the body's usage.
    pub usage: Option<UsageFormat>,
}

impl ResponseSelection {
    /// Whether the body must be scanned.
    pub fn reads_body(&self) -> bool {
        self.usage.is_some() || !self.pointers.is_empty()
    }
}

/// How a request ended, with the values of its route's [`ResponseSelection`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResponseSummary {
    /// Whether an upstream may have processed the request.
    pub reached_upstream: bool,
    /// The upstream's status, if it responded.
    pub status: Option<u16>,
    /// Whether the upstream's response was read to its end.
    pub is_complete: bool,
    /// Whether the stream sent `[DONE]`. OpenAI's SDK hangs up there, before the body's end.
    pub is_done: bool,
    /// The name and value of each selected header line.
    pub headers: Vec<(Box<str>, String)>,
    /// The name and value of each selected trailer line.
    pub trailers: Vec<(Box<str>, String)>,
    /// Each pointer that found a number, string or boolean, and the last such value as JSON.
    pub members: Vec<(Box<str>, String)>,
    /// The usage that was seen, if any.
    pub usage: Option<Usage>,
}

impl ResponseSummary {
    /// Whether all of the body's content was seen; its trailers may still be missing.
    pub const fn has_whole_body(&self) -> bool {
        self.is_complete || self.is_done
    }
}
