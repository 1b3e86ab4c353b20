//! Finds a request that hides its prompt or its usage from the meter by the means of Google's front
//! end ("System parameters" and "HTTP and gRPC Transcoding").

use tollgate_core::query::{self, Syntax};
use tollgate_core::response::UsageFormat;

use super::{ResponseCost, UsageSource};
use crate::AuthRequest;

/// The system parameters that leave the method, the headers and the body as they were sent. Others,
/// such as `$httpMethod` and `$httpHeaders`, replace them.
const PLAIN_SYSTEM_PARAMETERS: [&str; 10] = [
    "$.xgafv",
    "$alt",
    "$apiversion",
    "$fields",
    "$key",
    "$outputdefaults",
    "$prettyprint",
    "$trace",
    "$unique",
    "$userproject",
];

/// The outermost members of a body that hold a prompt, or that change what it costs.
const PROMPT_MEMBERS: [&str; 12] = [
    "agent",
    "background",
    "cachedcontent",
    "content",
    "contents",
    "input",
    "instances",
    "previousinteractionid",
    "systeminstruction",
    "text",
    "texts",
    "title",
];

/// The fields that include the counts of Vertex AI's `predict`.
const PREDICTION_COUNTS: [&str; 3] =
    ["predictions", "predictions.embeddings", "predictions.embeddings.statistics"];

/// Whether Google could run the request with another method, or with other headers.
pub(super) fn is_rewritten_by_query(request: &AuthRequest<'_>) -> bool {
    let mut parameters = query::parameters(request.query(), Syntax::Lenient);
    parameters.any(|parameter| rewrites_request(&fold(parameter.name)))
}

/// Explains why `cost` could not count the request's tokens, if that is so.
pub(super) fn find_hidden_usage(cost: &ResponseCost, request: &AuthRequest<'_>) -> Option<String> {
    let usage: &[&str] = match cost.usage {
        Some(UsageSource::Format(UsageFormat::Gemini | UsageFormat::GeminiEmbeddings)) => {
            &["usageMetadata", "usage_metadata"]
        }
        Some(UsageSource::Format(UsageFormat::GeminiInteractions)) => &["usage"],
        _ => return None,
    };
    for parameter in query::parameters(request.query(), Syntax::Lenient) {
        if hides_tokens(&fold(parameter.name), &query::decode(parameter.value)) {
            return Some(format!(
                "cannot count the tokens of a request with the query parameter `{:.64}`; remove \
                 it, send the whole request in the body, and ask for JSON or events",
                parameter.name
            ));
        }
    }
    let omits = |mask: &str| !selects_usage(mask, usage);
    let mut in_headers = request.headers.all("x-goog-fieldmask");
    let mut in_query = ["fields", "$fields"]
        .iter()
        .flat_map(|name| request.parameters().values_read_as(name, Syntax::Lenient));
    if in_headers.any(|mask| omits(&String::from_utf8_lossy(mask))) || in_query.any(omits) {
        return Some(format!(
            "a field mask must select the whole usage, from which the request is charged; add \
             `{}`, or `predictions.embeddings.statistics` for `predict`",
            usage[0]
        ));
    }
    None
}

/// Decodes a parameter's name. Protobuf accepts both snake case and camel case.
fn fold(name: &str) -> String {
    query::decode(name).replace('_', "").to_ascii_lowercase()
}

fn rewrites_request(folded_name: &str) -> bool {
    folded_name.starts_with('$') && !PLAIN_SYSTEM_PARAMETERS.contains(&folded_name)
}

/// Whether a parameter sets a member of the body, or makes the response unreadable. Other
/// parameters pass, because a route can have its own, such as one for its keys.
fn hides_tokens(folded_name: &str, value: &str) -> bool {
    match folded_name {
        // Google's clients send `json;enum-encoding=int`.
        "alt" | "$alt" => !matches!(value.split(';').next(), Some("json" | "sse")),
        "callback" => true,
        name if name.starts_with('$') => rewrites_request(name),
        name => name.contains('.') || PROMPT_MEMBERS.contains(&name),
    }
}

/// Whether a field mask keeps the counts of everything that it selects. The mask decides which
/// counts those are, because a route can rewrite the path that names the operation.
fn selects_usage(mask: &str, usage: &[&str]) -> bool {
    let fields = outer_fields(mask);
    let has_any = |names: &[&str]| fields.iter().any(|field| names.contains(&field.as_str()));
    let has_usage = has_any(usage);
    let has_prediction_counts = has_any(&PREDICTION_COUNTS);
    let keeps_counts = |field: &String| {
        if field.starts_with("predictions") {
            return has_prediction_counts;
        }
        // A wildcard or an odd spelling could select a part of the predictions.
        has_usage && field.starts_with(|first: char| first.is_ascii_lowercase())
    };
    has_any(&["*"]) || fields.iter().all(keeps_counts)
}

/// Splits a mask at the commas outside of parentheses. `a/b` is another spelling of `a.b`.
fn outer_fields(mask: &str) -> Vec<String> {
    let mut depth = 0_usize;
    let is_separator = |character| {
        match character {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ => {}
        }
        character == ',' && depth == 0
    };
    mask.split(is_separator).map(|field| field.trim().replace('/', ".")).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tollgate_core::time::Wall;

    use super::*;
    use crate::limit::stored_response::generates_nothing;
    use crate::limit::{EstimateSource, LimitInput};
    use crate::{Expression, Identity, ResultType};

    fn cost(format: UsageFormat) -> ResponseCost {
        ResponseCost {
            expression: Arc::new(Expression::compile("usage.total", ResultType::Cost).unwrap()),
            usage: Some(UsageSource::Format(format)),
            estimate: EstimateSource::Route,
        }
    }

    fn is_refused(format: UsageFormat, query: &str) -> bool {
        let target = format!("/v1/models/m:call?{query}");
        let request = AuthRequest { method: "POST", target: &target, ..AuthRequest::default() };
        find_hidden_usage(&cost(format), &request).is_some()
    }

    #[test]
    fn parameters_cannot_hide_tokens() {
        use UsageFormat::{Gemini, GeminiEmbeddings, GeminiInteractions};
        for (query, expected) in [
            ("", false),
            ("alt=sse&key=k&api_key=k&prettyPrint=false&$.xgafv=2", false),
            ("%24alt=json%3Benum-encoding%3Dint", false),
            ("$httpMethod=POST", true),
            ("%24httpHeaders=X-Goog-FieldMask:a", true),
            ("content.parts.text=a", true),
            ("content%2Eparts%2Etext=a", true),
            ("cached_content=a", true),
            ("title=a", true),
            ("alt=proto", true),
            ("callback=f", true),
        ] {
            for format in [Gemini, GeminiEmbeddings, GeminiInteractions] {
                assert_eq!(is_refused(format, query), expected, "{query}");
            }
            assert!(!is_refused(UsageFormat::OpenAiChat, query), "{query}");
        }
    }

    #[test]
    fn masks_must_keep_the_counts() {
        for (mask, expected) in [
            ("*", false),
            ("candidates(index,content),usageMetadata", false),
            ("predictions", false),
            ("predictions.embeddings.values,predictions/embeddings/statistics", false),
            ("", true),
            ("candidates(index,*,content)", true),
            ("embedding,predictions", true),
            ("embedding,usageMetadata.promptTokenDetails", true),
            ("predictions.embeddings.values,usageMetadata", true),
            ("predictions(embeddings(values)),usageMetadata", true),
            ("*/embeddings/values,usageMetadata", true),
            ("*/values,predictions", true),
        ] {
            for format in [UsageFormat::Gemini, UsageFormat::GeminiEmbeddings] {
                assert_eq!(is_refused(format, &format!("fields={mask}")), expected, "{mask}");
            }
        }
    }

    #[test]
    fn rewritten_get_is_not_free() {
        for (target, expected) in
            [("/m?$alt=json", true), ("/m?$httpMethod=POST", false), ("/m?%24httpHeaders=a", false)]
        {
            let request = &AuthRequest { method: "GET", target, ..AuthRequest::default() };
            let identity = &Identity::default();
            let input = LimitInput { request, identity, route: "r", now: Wall::default() };
            for format in UsageFormat::ALL {
                assert_eq!(generates_nothing(&cost(format), &input), expected, "{target}");
            }
        }
    }
}
