//! Reads the parts of a request that its charge depends on if the response reports no usage.
//!
//! The names are those of the vendors' Python SDKs, folded as in `request.rs`.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use tollgate_core::response::{Prompt, UsageFormat};

use crate::fields::BYTES_PER_TOKEN;
use crate::request::{Bounds, InvalidRequestError, fold, for_each_member};

/// Members of a request that ask for reasoning, stored input, media or the vendor's own tools.
const HIDDEN_OPTIONS: [&str; 20] = [
    "reasoning",
    "reasoningeffort",
    "thinking",
    "conversation",
    "previousresponseid",
    "previousinteractionid",
    "cachedcontent",
    "continuationtoken",
    "thread",
    "container",
    "agent",
    "audio",
    "image",
    "mcpservers",
    "websearchoptions",
    "responsemodalities",
    "resumption",
    "compaction",
    "promptvariables",
    "additionalmodelrequestfields",
];

/// The values that turn such an option off.
const OFF: [&str; 5] =
    ["null", "false", r#""none""#, r#"{"effort":"none"}"#, r#"{"type":"disabled"}"#];

/// Nested members whose length says nothing about their tokens.
const HIDDEN_PARTS: [&str; 24] = [
    "imageurl",
    "videourl",
    "audiourl",
    "inputaudio",
    "audio",
    "file",
    "fileid",
    "filedata",
    "fileurl",
    "inlinedata",
    "data",
    "uri",
    "encryptedcontent",
    "signature",
    "thoughtsignature",
    "thinkingconfig",
    "thinkinglevel",
    "responsemodalities",
    "googlesearch",
    "urlcontext",
    "codeexecution",
    "systemtool",
    "gcsuri",
    "bytesbase64encoded",
];

/// Nested members with the caller's own JSON, in which no name has a meaning.
const FREE_FORM: [&str; 6] =
    ["properties", "parameters", "inputschema", "input", "args", "response"];

/// Reads a request's prompt.
///
/// # Errors
/// [`InvalidRequestError`].
pub fn read_prompt(format: UsageFormat, body: &[u8]) -> Result<Prompt, InvalidRequestError> {
    let mut bounds = Bounds::default();
    let mut text = TextCounter::default();
    let mut is_background = false;
    for_each_member(body, |member| {
        bounds.add_outer(format, member);
        match (member.folded_name, member.value) {
            ("background", value) => is_background |= !is_off(value),
            ("model" | "metadata" | "streamoptions", _) => {}
            // A stored template.
            ("prompt", [b'{', ..]) => text.has_hidden_work = true,
            (name, value) if HIDDEN_OPTIONS.contains(&name) => {
                text.has_hidden_work |= !is_off(value);
            }
            (name, value @ [b'"' | b'[' | b'{', ..]) => {
                let place = if name == "tools" { Place::Tool } else { Place::Content };
                let bytes_before = text.bytes;
                let walk = Walk { text: &mut text, place };
                let read = walk.deserialize(&mut serde_json::Deserializer::from_slice(value));
                // An upstream may accept what stops this parser, such as half a surrogate pair.
                if read.is_err() {
                    text.bytes = bytes_before + value.len() as u64;
                    text.has_hidden_work = true;
                }
            }
            _ => {}
        }
    })?;
    let size = bounds.finish(body);
    let bounded = size.as_ref().filter(|size| size.is_cap_binding);
    Ok(Prompt {
        tokens: text.bytes.div_ceil(BYTES_PER_TOKEN),
        has_hidden_work: text.has_hidden_work || size.is_none(),
        is_background: is_background && format.has_background_mode(),
        output_cap: bounded.and_then(|size| Some(size.output_cap?.saturating_mul(size.choices))),
        model: size.map(|size| size.model).unwrap_or_default(),
    })
}

/// The prompt of a body that [`read_prompt`] rejects, if the upstream may still read it as JSON.
/// Google accepts trailing commas, single quotes and names without quotes.
pub fn guess_prompt(format: UsageFormat, body: &[u8]) -> Option<Prompt> {
    let is_lenient = matches!(format, UsageFormat::Gemini | UsageFormat::GeminiEmbeddings);
    let text = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    if !is_lenient || !text.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    let tokens = (text.len() as u64).div_ceil(BYTES_PER_TOKEN);
    Some(Prompt { tokens, has_hidden_work: true, ..Prompt::default() })
}

fn is_off(value: &[u8]) -> bool {
    OFF.iter().any(|off| value.iter().filter(|it| !it.is_ascii_whitespace()).eq(off.as_bytes()))
}

#[derive(Default)]
struct TextCounter {
    /// Names count too: they stand for the markers that a chat template adds.
    bytes: u64,
    has_hidden_work: bool,
    /// Whether the `source` of Anthropic's document has text. Its `type` may follow its `data`.
    is_text_source: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Content,
    ContentType,
    Tool,
    ToolType,
    Source,
    SourceType,
    FreeForm,
}

/// Counts one value. The parser bounds the depth.
struct Walk<'a> {
    text: &'a mut TextCounter,
    place: Place,
}

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON")
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.text.bytes += text.len() as u64;
        self.text.is_text_source |=
            self.place == Place::SourceType && matches!(text, "text" | "content");
        self.text.has_hidden_work |= match self.place {
            Place::ToolType => !matches!(text, "function" | "custom"),
            Place::ContentType => text == "item_reference" || text.starts_with("compact"),
            _ => false,
        };
        Ok(())
    }

    /// A prompt can be a list of token IDs.
    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        self.text.bytes += BYTES_PER_TOKEN;
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(Walk { text: self.text, place: self.place })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut is_reference = None;
        while let Some(name) = map.next_key::<String>()? {
            // A stored item needs only its `id`.
            if name != "type" {
                is_reference = Some(name == "id" && is_reference != Some(false));
            }
            self.text.bytes += name.len() as u64;
            let place = match (self.place, &*fold(&name)) {
                (Place::FreeForm, _) => Place::FreeForm,
                (_, name) if FREE_FORM.contains(&name) => Place::FreeForm,
                (_, "source") => {
                    let mut source = TextCounter::default();
                    map.next_value_seed(Walk { text: &mut source, place: Place::Source })?;
                    if source.is_text_source {
                        self.text.bytes += source.bytes;
                        self.text.has_hidden_work |= source.has_hidden_work;
                    } else {
                        self.text.has_hidden_work |= source.bytes > 0;
                    }
                    continue;
                }
                (Place::Source, "type") => Place::SourceType,
                (Place::Source, "data") => Place::Content,
                (_, name) if HIDDEN_PARTS.contains(&name) => {
                    self.text.has_hidden_work |= map.next_value::<Option<IgnoredAny>>()?.is_some();
                    continue;
                }
                (Place::Tool, "type") => Place::ToolType,
                (_, "type") => Place::ContentType,
                _ => Place::Content,
            };
            map.next_value_seed(Walk { text: self.text, place })?;
        }
        self.text.has_hidden_work |= is_reference == Some(true) && self.place == Place::Content;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unreadable_text_counts_by_its_length() {
        let text = "x".repeat(1_000 * BYTES_PER_TOKEN as usize);
        let body = format!(r#"{{"content":{{"parts":[{{"text":"\ud800{text}"}}]}}}}"#);
        let prompt = read_prompt(UsageFormat::GeminiEmbeddings, body.as_bytes()).unwrap();
        assert_eq!((prompt.tokens / 1_000, prompt.has_hidden_work), (1, true));
        let body = format!(r#"{{"contents":"{text}",}}"#);
        let prompt = guess_prompt(UsageFormat::Gemini, body.as_bytes()).unwrap();
        assert_eq!((prompt.tokens / 1_000, prompt.has_hidden_work), (1, true));
        assert!(guess_prompt(UsageFormat::Gemini, b"%PDF-1.7").is_none());
    }

    #[test]
    fn text_documents_count_as_prompt() {
        let text = "x".repeat(1_000 * BYTES_PER_TOKEN as usize);
        for (source, thousands, is_hidden) in [
            (json!({"data": text, "type": "text"}), 1, false),
            (json!({"type": "content", "content": [{"type": "text", "text": text}]}), 1, false),
            (json!({"type": "base64", "data": text}), 0, true),
        ] {
            let body = json!({"messages": [{"content": [{"type": "document", "source": source}]}]});
            let prompt = read_prompt(UsageFormat::Anthropic, body.to_string().as_bytes()).unwrap();
            assert_eq!((prompt.tokens / 1_000, prompt.has_hidden_work), (thousands, is_hidden));
        }
    }
}
