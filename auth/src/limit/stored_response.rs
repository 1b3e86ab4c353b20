//! Finds the requests to a language model's API that generate nothing.
//!
//! Fetching, updating or cancelling a stored response returns it with the usage of its creation,
//! which is charged already. Counting a prompt's tokens reports no usage, and would pay the estimate.
//! In doubt a request is charged, because the caller writes it.

use tollgate_core::method_override;
use tollgate_core::request_body::UPGRADE_KEY;
use tollgate_core::response::UsageFormat;

use super::google_request::is_rewritten_by_query;
use super::{LimitInput, ResponseCost, UsageSource};

/// Whether `cost` reads the usage of a language model, and the request cannot cause any.
pub(super) fn generates_nothing(cost: &ResponseCost, input: &LimitInput<'_>) -> bool {
    let Some(UsageSource::Format(format)) = cost.usage else { return false };
    let request = input.request;
    // A service's own handler may call a model for any method, and reports that usage itself.
    if request.is_from_code() {
        return false;
    }
    let is_free = match request.method {
        "GET" | "HEAD" | "OPTIONS" | "DELETE" => true,
        "POST" => {
            let path = request.target.split_once('?').map_or(request.target, |(path, _)| path);
            is_free_post(format, path)
        }
        _ => false,
    };
    // A WebSocket begins as a GET, and an upstream may run a GET as the method that it names.
    let is_disguise = |name: &str| name == "upgrade" || method_override::is_header(name);
    is_free
        && request.context_value(UPGRADE_KEY).is_none()
        && !request.headers.iter().any(|(name, _)| is_disguise(name))
        && method_override::in_query(request.query()).next().is_none()
        // Google also serves the APIs of other vendors.
        && !is_rewritten_by_query(request)
}

/// Whether a `POST` to this path counts tokens, cancels a response, or edits the metadata of a chat
/// completion.
fn is_free_post(format: UsageFormat, path: &str) -> bool {
    let path = path.strip_suffix('/').unwrap_or(path);
    if matches!(format, UsageFormat::Gemini | UsageFormat::GeminiEmbeddings) {
        return path.strip_suffix(":countTokens").is_some_and(is_plain_path);
    }
    let mut segments = path.rsplit('/');
    let last = [segments.next(), segments.next(), segments.next()];
    let is_free = match (format, last) {
        (UsageFormat::OpenAiResponses, [Some("cancel"), Some(id), Some("responses")])
        | (UsageFormat::GeminiInteractions, [Some("cancel"), Some(id), Some("interactions")]) => {
            !id.is_empty()
        }
        (UsageFormat::OpenAiChat, [Some(id), Some("completions"), Some("chat")]) => {
            id.starts_with("chatcmpl-")
        }
        (UsageFormat::OpenAiResponses, [Some("input_tokens"), Some("responses"), _])
        | (UsageFormat::Anthropic, [Some("count_tokens"), Some("messages"), _]) => true,
        // The ID of a model ends in a colon and its version.
        (UsageFormat::Bedrock, [Some("count-tokens"), Some(_), Some("model")]) => {
            return is_plain_path(&path.replace("%3A", "-").replace(':', "-"));
        }
        _ => false,
    };
    is_free && is_plain_path(path)
}

/// With any other character, such as `;` or `%`, an upstream could read another path. The names of
/// models have dots.
fn is_plain_path(path: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/_-.".contains(&byte);
    path.bytes().all(is_plain) && !path.contains("/.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_paths_are_free() {
        use UsageFormat::{Anthropic, Gemini, GeminiInteractions, OpenAiChat, OpenAiResponses};
        for (format, path, expected) in [
            (OpenAiResponses, "/v1/responses/resp_1/cancel", true),
            (GeminiInteractions, "/v1beta/interactions/v1_Ab-c/cancel", true),
            (OpenAiChat, "/v1/chat/completions/chatcmpl-1", true),
            (OpenAiResponses, "/v1/responses/resp_1/cancel/", true),
            (OpenAiResponses, "/v1/responses/input_tokens", true),
            (Anthropic, "/v1/messages/count_tokens", true),
            (Gemini, "/v1beta/models/gemini-2.5-pro:countTokens", true),
            (Gemini, "/v1beta/models/a:generateContent/b:countTokens", false),
            (Anthropic, "/v1/messages", false),
            (UsageFormat::Bedrock, "/model/amazon.nova-pro-v1%3A0/count-tokens", true),
            (UsageFormat::Bedrock, "/model/a%2Fconverse%3F/count-tokens", false),
            (UsageFormat::Bedrock, "/model/count-tokens/converse", false),
            (OpenAiResponses, "/v1/responses", false),
            (OpenAiResponses, "/v1/responses/compact", false),
            (OpenAiResponses, "/v1/responses//cancel", false),
            (OpenAiResponses, "/v1/responses/../cancel", false),
            (OpenAiResponses, "/v1/responses;/responses/1/cancel", false),
            (OpenAiChat, "/v1/chat/completions/", false),
            (OpenAiChat, "/v1/responses/resp_1/cancel", false),
        ] {
            assert_eq!(is_free_post(format, path), expected, "{path}");
        }
    }
}
