//! Where each API reports its usage, after the types in the vendors' Python SDKs.
//!
//! Only whole pointers match, so a `usage` inside tool input or metadata never counts.

pub(crate) mod bedrock;

use tollgate_core::response::UsageFormat;

/// A model's name is cut to this length, because it reaches logs and expressions.
const MODEL_BYTES_MAX: usize = 128;

/// Bounds the depth to which a call's arguments are measured.
const CALL_POINTER_MAX: usize = 256;

/// The average for English text in the vendors' vocabularies.
pub(crate) const BYTES_PER_TOKEN: u64 = 4;

/// The meaning of a place in a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    /// An object or array with other fields in it.
    Parent,
    Count(Count),
    /// A count of Bedrock's own, which it reports only when the answer is over.
    HostCount(Count),
    /// The tokens of one input of a batch of embeddings.
    EmbeddingCount,
    /// An element of Anthropic's `usage.iterations`.
    Iteration,
    IterationType,
    IterationCount(Count),
    Model,
    /// The type of an event.
    Type,
    Status,
    Error,
    /// One of several alternative answers.
    Choice,
    ChoiceIndex,
    /// A count of one choice, as Moonshot streams it.
    ChoiceCount(Count),
    FinishReason,
    /// A piece of generated text.
    Delta,
    /// Generated text in an answer that is not streamed.
    Answer,
    /// The type of an item, block or step of the output.
    PartType,
    /// An object with reasoning in it.
    Reasoning,
    /// Encrypted reasoning, or its signature.
    Signature,
    /// A generated call or program, or any part of one.
    Call,
    /// Output whose length says nothing about its tokens.
    Media,
}

/// A number of tokens, as the vendor defines it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Count {
    Input,
    Output,
    CacheRead,
    CacheWrite,
    Reasoning,
    ToolInput,
    Total,
}

/// The reported numbers, by [`Count`].
pub(crate) type Counts = [Option<u64>; Count::Total as usize + 1];

impl Field {
    pub(crate) fn at(format: UsageFormat, pointer: &[u8]) -> Option<Self> {
        match format {
            _ if pointer == b"/error" => Some(Self::Error),
            UsageFormat::GeminiInteractions => interactions(pointer),
            UsageFormat::OpenAiChat | UsageFormat::OpenAiEmbeddings => chat(pointer),
            UsageFormat::OpenAiResponses => responses(pointer),
            UsageFormat::Anthropic => anthropic(pointer),
            UsageFormat::Gemini | UsageFormat::GeminiEmbeddings => gemini(pointer),
            UsageFormat::Bedrock => bedrock::field(pointer),
        }
    }
}

pub(crate) fn chat(pointer: &[u8]) -> Option<Field> {
    if let Some(inner) = in_element(pointer, b"/choices/") {
        return match inner {
            b"" => Some(Field::Choice),
            b"/finish_reason" => Some(Field::FinishReason),
            b"/text" => Some(Field::Delta),
            b"/usage" | b"/usage/prompt_tokens_details" | b"/usage/completion_tokens_details" => {
                Some(Field::Parent)
            }
            [b'/', b'd', ..] => chat_text(inner.strip_prefix(b"/delta")?, Field::Delta),
            [b'/', b'm', ..] => chat_text(inner.strip_prefix(b"/message")?, Field::Answer),
            _ => chat_count(inner.strip_prefix(b"/usage")?).map(Field::ChoiceCount),
        };
    }
    Some(match pointer {
        b"/choices" | b"/x_groq" => Field::Parent,
        b"/model" => Field::Model,
        b"/x_groq/error" => Field::Error,
        _ => match pointer.strip_prefix(b"/x_groq").unwrap_or(pointer).strip_prefix(b"/usage")? {
            b"" | b"/completion_tokens_details" => Field::Parent,
            details if in_input_details(details) == Some(b"") => Field::Parent,
            count => Field::Count(chat_count(count)?),
        },
    })
}

fn chat_count(pointer: &[u8]) -> Option<Count> {
    Some(match pointer {
        b"/prompt_tokens" => Count::Input,
        b"/completion_tokens" => Count::Output,
        b"/total_tokens" => Count::Total,
        // SGLang puts it into the usage itself.
        b"/completion_tokens_details/reasoning_tokens" | b"/reasoning_tokens" => Count::Reasoning,
        _ => cache_count(in_input_details(pointer).unwrap_or(pointer))?,
    })
}

/// The rest of a place in the usage's details of the input. A compatible server may use any of
/// these names with either of OpenAI's formats.
fn in_input_details(pointer: &[u8]) -> Option<&[u8]> {
    let names: [&[u8]; 3] =
        [b"/prompt_tokens_details", b"/input_tokens_details", b"/prompt_token_details"];
    names.into_iter().find_map(|name| pointer.strip_prefix(name))
}

/// A count of cached tokens in one of OpenAI's formats. Compatible servers and gateways put these
/// names into the usage itself or into its details, and some send several at once.
fn cache_count(pointer: &[u8]) -> Option<Count> {
    Some(match pointer.strip_prefix(b"/")? {
        b"cached_tokens" // OpenAI, OpenRouter, vLLM, Moonshot
        | b"prompt_cache_hit_tokens" // DeepSeek
        | b"cache_read_input_tokens" // LiteLLM, Portkey
        | b"cacheReadInputTokens" // Bedrock
        | b"cache_read_tokens"
        | b"cached_read_tokens"
        | b"num_cached_tokens" => Count::CacheRead,
        b"cache_write_tokens" // OpenAI, OpenRouter
        | b"cache_creation_input_tokens" // LiteLLM, Portkey
        | b"cache_creation_tokens" // LiteLLM
        | b"created_cache_tokens" // vLLM
        | b"cacheWriteInputTokens" // Bedrock
        | b"cache_write_input_tokens"
        | b"cached_creation_tokens"
        | b"cached_write_tokens" => Count::CacheWrite,
        _ => return None,
    })
}

/// A place in a choice's delta or message, whose generated text is the field `text`.
fn chat_text(pointer: &[u8], text: Field) -> Option<Field> {
    match in_element(pointer, b"/tool_calls/").unwrap_or(pointer) {
        b"" | b"/tool_calls" | b"/function" | b"/function_call" | b"/reasoning_details" => {
            Some(Field::Parent)
        }
        b"/content" | b"/reasoning_content" | b"/reasoning" | b"/refusal" => Some(text),
        b"/function/arguments" | b"/function_call/arguments" => Some(text),
        _ => match in_element(pointer, b"/reasoning_details/")? {
            b"" => Some(Field::Parent),
            b"/data" => Some(Field::Signature),
            _ => None,
        },
    }
}

fn responses(pointer: &[u8]) -> Option<Field> {
    if let Some(item) = in_element(pointer, b"/output/") {
        return answer_part(item);
    }
    Some(match pointer {
        b"/item" | b"/output" => Field::Parent,
        b"/item/type" => Field::PartType,
        b"/type" => Field::Type,
        b"/delta" => Field::Delta,
        _ => match pointer.strip_prefix(b"/response").unwrap_or(pointer) {
            b"" | b"/usage" => Field::Parent,
            b"/usage/output_tokens_details" => Field::Parent,
            b"/model" => Field::Model,
            b"/status" => Field::Status,
            b"/usage/input_tokens" => Field::Count(Count::Input),
            b"/usage/output_tokens" => Field::Count(Count::Output),
            b"/usage/output_tokens_details/reasoning_tokens" => Field::Count(Count::Reasoning),
            other => {
                let name = other.strip_prefix(b"/usage")?;
                match in_input_details(name).unwrap_or(name) {
                    b"" => Field::Parent,
                    name => Field::Count(cache_count(name)?),
                }
            }
        },
    })
}

/// A place in an item, block or step of an answer that is not streamed.
fn answer_part(pointer: &[u8]) -> Option<Field> {
    match in_element(pointer, b"/content/").unwrap_or(pointer) {
        b"" | b"/content" => Some(Field::Parent),
        b"/text" | b"/thinking" | b"/arguments" => Some(Field::Answer),
        _ => None,
    }
}

pub(crate) fn anthropic(pointer: &[u8]) -> Option<Field> {
    if pointer.starts_with(b"/content/") {
        return answer_part(pointer);
    }
    if let Some(inner) = in_element(pointer, b"/usage/iterations/") {
        return Some(match inner {
            b"" => Field::Iteration,
            b"/type" => Field::IterationType,
            _ => Field::IterationCount(anthropic_count(inner)?),
        });
    }
    Some(match pointer {
        b"/type" => Field::Type,
        b"/delta" | b"/usage/iterations" | b"/content" | b"/content_block" => Field::Parent,
        b"/content_block/type" => Field::PartType,
        b"/delta/text" | b"/delta/thinking" | b"/delta/partial_json" => Field::Delta,
        b"/stop_reason" | b"/delta/stop_reason" => Field::FinishReason,
        _ => match pointer.strip_prefix(b"/message").unwrap_or(pointer) {
            b"" | b"/usage" | b"/usage/output_tokens_details" => Field::Parent,
            b"/model" => Field::Model,
            other => Field::Count(anthropic_count(other.strip_prefix(b"/usage")?)?),
        },
    })
}

fn anthropic_count(pointer: &[u8]) -> Option<Count> {
    Some(match pointer {
        b"/input_tokens" => Count::Input,
        b"/output_tokens" => Count::Output,
        b"/cache_read_input_tokens" => Count::CacheRead,
        b"/cache_creation_input_tokens" => Count::CacheWrite,
        b"/output_tokens_details/thinking_tokens" => Count::Reasoning,
        _ => return None,
    })
}

fn gemini(pointer: &[u8]) -> Option<Field> {
    if let Some(inner) = in_element(pointer, b"/candidates/") {
        return Some(match inner {
            b"" => Field::Choice,
            b"/index" => Field::ChoiceIndex,
            b"/finishReason" => Field::FinishReason,
            b"/content" | b"/content/parts" => Field::Parent,
            _ => match in_element(inner, b"/content/parts/")? {
                b"" => Field::Parent,
                b"/text" => Field::Delta,
                b"/thoughtSignature" => Field::Signature,
                b"/inlineData" | b"/fileData" => Field::Media,
                part if part.len() > CALL_POINTER_MAX => Field::Media,
                part if part.starts_with(b"/functionCall")
                    || part.starts_with(b"/executableCode") =>
                {
                    Field::Call
                }
                _ => return None,
            },
        });
    }
    let prediction = in_element(pointer, b"/predictions/");
    if let Some(inner) = prediction.or_else(|| in_element(pointer, b"/embeddings/")) {
        return match inner.strip_prefix(b"/embeddings").unwrap_or(inner) {
            b"" | b"/statistics" => Some(Field::Parent),
            b"/statistics/token_count" | b"/statistics/tokenCount" => Some(Field::EmbeddingCount),
            _ => None,
        };
    }
    Some(match pointer {
        b"/candidates" | b"/promptFeedback" | b"/predictions" | b"/embeddings" => Field::Parent,
        b"/promptFeedback/blockReason" => Field::FinishReason,
        b"/modelVersion" => Field::Model,
        _ => match pointer.strip_prefix(b"/usageMetadata")? {
            b"" => Field::Parent,
            b"/promptTokenCount" => Field::Count(Count::Input),
            b"/candidatesTokenCount" => Field::Count(Count::Output),
            b"/cachedContentTokenCount" => Field::Count(Count::CacheRead),
            b"/thoughtsTokenCount" => Field::Count(Count::Reasoning),
            b"/toolUsePromptTokenCount" => Field::Count(Count::ToolInput),
            _ => return None,
        },
    })
}

fn interactions(pointer: &[u8]) -> Option<Field> {
    if let Some(step) = in_element(pointer, b"/steps/") {
        return answer_part(step);
    }
    Some(match pointer {
        b"/event_type" => Field::Type,
        b"/delta" | b"/delta/content" | b"/metadata" | b"/step" | b"/steps" => Field::Parent,
        b"/step/type" => Field::PartType,
        b"/delta/signature" => Field::Signature,
        b"/delta/text" | b"/delta/arguments" | b"/delta/content/text" => Field::Delta,
        b"/delta/data" | b"/delta/uri" => Field::Media,
        _ => match pointer.strip_prefix(b"/interaction").unwrap_or(pointer) {
            b"" => Field::Parent,
            b"/model" => Field::Model,
            b"/status" => Field::Status,
            other => match other
                .strip_prefix(b"/usage")
                .or(other.strip_prefix(b"/metadata/total_usage"))?
            {
                b"" => Field::Parent,
                b"/total_input_tokens" => Field::Count(Count::Input),
                b"/total_output_tokens" => Field::Count(Count::Output),
                b"/total_cached_tokens" => Field::Count(Count::CacheRead),
                b"/total_thought_tokens" => Field::Count(Count::Reasoning),
                b"/total_tool_use_tokens" => Field::Count(Count::ToolInput),
                b"/total_tokens" => Field::Count(Count::Total),
                _ => return None,
            },
        },
    })
}

/// The rest of a pointer that leads through an element of `array`.
pub(crate) fn in_element<'a>(pointer: &'a [u8], array: &[u8]) -> Option<&'a [u8]> {
    let rest = pointer.strip_prefix(array)?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (digits > 0).then(|| &rest[digits..])
}

pub(crate) fn add_counts(left: &Counts, right: &Counts) -> Counts {
    std::array::from_fn(|at| left[at].into_iter().chain(right[at]).reduce(u64::saturating_add))
}

pub(crate) fn max_counts(left: &Counts, right: &Counts) -> Counts {
    std::array::from_fn(|at| left[at].max(right[at]))
}

/// Adds the counts of a choice. All choices share one prompt, and each has its own output.
pub(crate) fn add_choice(all: &mut Counts, choice: &Counts) {
    let sums = add_counts(all, choice);
    *all = max_counts(all, choice);
    for own in [Count::Output, Count::Reasoning] {
        all[own as usize] = sums[own as usize];
    }
}

/// Whether any of `which` is above zero.
pub(crate) fn has_any(counts: &Counts, which: &[Count]) -> bool {
    which.iter().any(|count| counts[*count as usize] > Some(0))
}

/// A number that is not negative, also in quotes. Fractions round up, and large numbers saturate.
pub(crate) fn parse_count(text: &[u8]) -> Option<u64> {
    let text = str::from_utf8(text).ok()?.trim_matches('"');
    text.parse().ok().or_else(|| {
        let number: f64 = text.trim().parse().ok()?;
        (number >= 0.0 && number.is_finite()).then(|| number.ceil() as u64)
    })
}

/// A model's name, from a JSON string.
pub(crate) fn parse_model(text: &[u8]) -> Option<String> {
    let name: String = serde_json::from_slice(text).ok()?;
    Some(name[..name.floor_char_boundary(MODEL_BYTES_MAX)].to_owned())
}
