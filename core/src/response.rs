//! The parts of an upstream's response from which a request's cost is computed.
//!
//! The edge collects them as the response passes, and Envoy reports them when its stream ends.

crate::named_enum! {
    /// An API whose responses report how many tokens a request used. The names appear in
    /// configuration.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum UsageFormat {
        /// Chat completions and legacy completions.
        OpenAiChat = "openai_chat",
        /// The responses API.
        OpenAiResponses = "openai_responses",
        /// Embeddings.
        OpenAiEmbeddings = "openai_embeddings",
        /// Anthropic's messages.
        Anthropic = "anthropic",
        /// Gemini's `generateContent` and `streamGenerateContent`.
        Gemini = "gemini",
        /// Gemini's Interactions API.
        GeminiInteractions = "gemini_interactions",
        /// Gemini's `embedContent` and `batchEmbedContents`, and Vertex AI's `predict`.
        GeminiEmbeddings = "gemini_embeddings",
        /// Amazon Bedrock's `Converse` and `InvokeModel`, and their streams.
        Bedrock = "bedrock",
    }
}

impl UsageFormat {
    /// Whether a request can have the model work on after its response has ended.
    pub const fn has_background_mode(self) -> bool {
        matches!(self, Self::OpenAiResponses | Self::GeminiInteractions)
    }

    /// Whether the API returns embeddings, which have no output tokens.
    pub const fn is_embedding(self) -> bool {
        matches!(self, Self::OpenAiEmbeddings | Self::GeminiEmbeddings)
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
    /// Whether these are the upstream's final numbers. Otherwise they cover only what was seen.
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

/// The parts of a request to a language model from which missing usage is approximated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prompt {
    /// The approximate tokens of its text.
    pub tokens: u64,
    /// Whether the request causes work that no text shows, such as images or reasoning.
    pub has_hidden_work: bool,
    /// Whether it asks for a background response.
    pub is_background: bool,
    /// The most output tokens of all its answers, if it bounds them.
    pub output_cap: Option<u64>,
    /// The model's name; empty if unknown.
    pub model: String,
}

/// The output that an upstream has sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Output {
    /// No body, or only events without content.
    #[default]
    None,
    /// Generated text, which [`Usage::output`] covers.
    Text,
    /// Other bytes.
    Opaque,
}

/// How a request ended, with the values of its route's [`ResponseSelection`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResponseSummary {
    /// Whether an upstream may have processed the request.
    pub reached_upstream: bool,
    /// The upstream's status, or the proxy's if the upstream failed without one.
    pub status: Option<u16>,
    /// Whether the upstream timed out, broke off, or sent an error after a successful status.
    pub has_failed: bool,
    /// The kind of output so far.
    pub output: Output,
    /// The request's prompt, if the proxy has read it.
    pub prompt: Option<Prompt>,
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
