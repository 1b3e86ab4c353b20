//! Where Bedrock reports its usage, and where its models put their text.
//!
//! `Converse` has one form for all models, after botocore's `bedrock-runtime`. `InvokeModel` passes
//! on the model's own JSON. Bedrock then puts its counts into headers, or into a stream's last event.

use super::{Count, Field, anthropic, chat, in_element};

/// The counts of an `InvokeModel` that is not streamed.
pub(crate) const HEADERS: [(&str, Count); 4] = [
    ("x-amzn-bedrock-input-token-count", Count::Input),
    ("x-amzn-bedrock-output-token-count", Count::Output),
    ("x-amzn-bedrock-cache-read-input-token-count", Count::CacheRead),
    ("x-amzn-bedrock-cache-write-input-token-count", Count::CacheWrite),
];

pub(crate) fn field(pointer: &[u8]) -> Option<Field> {
    if pointer.starts_with(b"/choices") {
        return chat(pointer);
    }
    count(pointer)
        .or_else(|| converse(pointer))
        .or_else(|| anthropic(pointer))
        .or_else(|| other_model(pointer))
}

fn count(pointer: &[u8]) -> Option<Field> {
    let parents: [&[u8]; 3] = [b"/usage", b"/metadata/usage", b"/amazon-bedrock-invocationMetrics"];
    let count = match parents.into_iter().find_map(|parent| pointer.strip_prefix(parent))? {
        b"" => return Some(Field::Parent),
        b"/inputTokens" | b"/inputTokenCount" => Count::Input,
        b"/outputTokens" | b"/outputTokenCount" => Count::Output,
        b"/cacheReadInputTokens" | b"/cacheReadInputTokenCount" => Count::CacheRead,
        b"/cacheWriteInputTokens" | b"/cacheWriteInputTokenCount" => Count::CacheWrite,
        _ => return None,
    };
    Some(Field::HostCount(count))
}

/// Amazon's own models send the events of `Converse` too, each under the name of its type.
fn converse(pointer: &[u8]) -> Option<Field> {
    if let Some(block) = in_element(pointer, b"/output/message/content/") {
        return match block {
            b"" => Some(Field::Parent),
            b"/text" => Some(Field::Answer),
            _ => None,
        };
    }
    Some(match pointer.strip_prefix(b"/contentBlockDelta").unwrap_or(pointer) {
        b"" | b"/delta" | b"/delta/toolUse" | b"/metadata" => Field::Parent,
        b"/output" | b"/output/message" | b"/output/message/content" => Field::Parent,
        // These only show that the event is understood.
        b"/role" | b"/contentBlockIndex" => Field::Parent,
        b"/messageStart" | b"/contentBlockStart" | b"/contentBlockStop" | b"/messageStop" => {
            Field::Parent
        }
        b"/stopReason" | b"/messageStop/stopReason" => Field::FinishReason,
        b"/delta/text" | b"/delta/toolUse/input" | b"/delta/reasoningContent/text" => Field::Delta,
        b"/delta/reasoningContent" => Field::Reasoning,
        b"/delta/image" | b"/delta/toolResult" => Field::Media,
        _ => return None,
    })
}

/// The text of Llama, Titan, Cohere and Mistral.
fn other_model(pointer: &[u8]) -> Option<Field> {
    match in_element(pointer, b"/outputs/").unwrap_or(pointer) {
        b"" | b"/outputs" => Some(Field::Parent),
        b"/generation" | b"/outputText" | b"/text" => Some(Field::Delta),
        _ => None,
    }
}
