//! Reads a request's size, and makes a chat stream report its usage.
//!
//! The caller writes the request and gains from any disagreement between parsers. So every member
//! that some upstream could take for a name counts as that name.

use serde::Deserializer as _;
use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use tollgate_core::response::UsageFormat;

use crate::fields::{parse_count, parse_model};

/// Folded names of the members that bound the output.
const OUTPUT_CAPS: [&str; 7] = [
    "maxtokens",
    "maxcompletiontokens",
    "maxoutputtokens",
    "npredict",
    "maxnewtokens",
    "maxgenlen",
    "maxtokencount",
];

/// Fallbacks whose caps are read; real chains have a few.
const FALLBACKS_MAX: u64 = 64;

/// The request cannot be read, so a more tolerant upstream could stream without usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the request body must be a JSON object in UTF-8")]
pub struct InvalidRequestError;

/// The parts of a request from which its cost is estimated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestSize {
    /// The length of the body.
    pub bytes: u64,
    /// The largest bound on output tokens under any name.
    pub output_cap: Option<u64>,
    /// Whether the API's own member bounds the output, and no other member can lift that bound.
    pub is_cap_binding: bool,
    /// How many answers are generated; at least 1.
    pub choices: u64,
    /// The model's name, cut to 128 bytes; empty if unknown.
    pub model: String,
}

/// A chat request with `stream_options.include_usage` set. `None` if the body is empty, does not
/// ask for a stream, or asks for usage unambiguously.
///
/// # Errors
/// [`InvalidRequestError`].
pub fn ask_for_usage(body: &[u8]) -> Result<Option<Vec<u8>>, InvalidRequestError> {
    if body.is_empty() {
        return Ok(None);
    }
    let (mut streams, mut is_exact, mut options) = (false, false, None);
    for_each_member(body, |member| match member.folded_name {
        "stream" => streams |= !matches!(member.value, b"false" | b"null"),
        "streamoptions" => {
            is_exact = options.is_none() && member.name == br#""stream_options""#;
            options = Some(member.value);
        }
        _ => {}
    })?;
    let options = options.filter(|options| options.starts_with(b"{")).unwrap_or(b"{}");
    if !streams || is_exact && includes_usage(options)? {
        return Ok(None);
    }
    let mut edited = Vec::with_capacity(body.len() + 64);
    open_copy(body, "streamoptions", &mut edited)?;
    edited.extend_from_slice(br#""stream_options":"#);
    open_copy(options, "includeusage", &mut edited)?;
    edited.extend_from_slice(br#""include_usage":true}}"#);
    Ok(Some(edited))
}

fn includes_usage(options: &[u8]) -> Result<bool, InvalidRequestError> {
    let (mut has_exact_name, mut are_all_true) = (false, true);
    for_each_member(options, |member| {
        has_exact_name |= member.name == br#""include_usage""#;
        are_all_true &= member.folded_name != "includeusage" || member.value == b"true";
    })?;
    Ok(has_exact_name && are_all_true)
}

/// Copies an object without the members of one name, and leaves it open for a further member.
fn open_copy(object: &[u8], omitted: &str, copy: &mut Vec<u8>) -> Result<(), InvalidRequestError> {
    copy.push(b'{');
    for_each_member(object, |member| {
        if member.folded_name != omitted {
            for part in [member.name, b":", member.value, b","] {
                copy.extend_from_slice(part);
            }
        }
    })
}

/// Measures a request. `None` if it is unreadable, or names several models.
pub fn request_size(format: UsageFormat, body: &[u8]) -> Option<RequestSize> {
    let mut bounds = Bounds::default();
    if !body.is_empty() {
        for_each_member(body, |member| bounds.add_outer(format, member)).ok()?;
    }
    bounds.finish(body)
}

/// Collects a [`RequestSize`].
#[derive(Default)]
pub(crate) struct Bounds {
    caps: [Option<u64>; OUTPUT_CAPS.len()],
    was_null: [bool; OUTPUT_CAPS.len()],
    has_own_cap: bool,
    /// A legacy completion ignores every cap but `max_tokens`.
    is_legacy: bool,
    has_legacy_cap: bool,
    has_config: bool,
    is_unbounded: bool,
    choices: u64,
    /// The prompts of a legacy completion, or the attempts of a request with fallbacks.
    runs: u64,
    model: Option<String>,
    has_second_model: bool,
}

impl Bounds {
    /// Notes a member of the request itself.
    pub(crate) fn add_outer(&mut self, format: UsageFormat, member: &Member<'_, '_>) {
        match (member.folded_name, format) {
            // These APIs take the model from the path.
            (
                "model",
                UsageFormat::Gemini | UsageFormat::GeminiEmbeddings | UsageFormat::Bedrock,
            ) => {}
            ("model", _) => {
                let model = parse_model(member.value).unwrap_or_default();
                self.has_second_model |= self.model.as_ref().is_some_and(|it| *it != model);
                self.model = Some(model);
            }
            ("generationconfig", _) | ("inferenceconfig", UsageFormat::Bedrock) => {
                self.is_unbounded |= std::mem::replace(&mut self.has_config, true);
                self.add_settings(format, member);
            }
            ("additionalmodelrequestfields" | "textgenerationconfig", UsageFormat::Bedrock) => {
                self.add_settings(format, member);
            }
            ("fallbacks", UsageFormat::Anthropic) if member.value != b"null" => {
                self.add_fallbacks(member.value);
            }
            // This only fills the prompt cache. Other APIs take zero for no bound, or refuse it.
            ("maxtokens", UsageFormat::Anthropic)
                if member.name == br#""max_tokens""# && member.value == b"0" =>
            {
                self.has_own_cap = true;
                self.add_cap(member, Some(0));
            }
            ("prompt", UsageFormat::OpenAiChat) => {
                self.is_legacy = true;
                // A list of numbers is one prompt.
                if let [b'[', rest @ ..] = member.value
                    && matches!(rest.trim_ascii_start(), [b'"' | b'[', ..])
                {
                    self.runs = self.runs.max(array_length(member.value));
                }
            }
            _ => {
                let is_own = is_own_cap(format, b"", member);
                self.has_own_cap |= is_own;
                self.has_legacy_cap |= is_own && member.folded_name == "maxtokens";
                self.add(member);
            }
        }
    }

    pub(crate) fn finish(self, body: &[u8]) -> Option<RequestSize> {
        (!self.has_second_model).then(|| RequestSize {
            bytes: body.len() as u64,
            output_cap: self.caps.into_iter().flatten().max(),
            is_cap_binding: self.has_own_cap
                && !self.is_unbounded
                && (self.has_legacy_cap || !self.is_legacy),
            choices: self.choices.max(1).saturating_mul(self.runs.max(1)),
            model: self.model.unwrap_or_default(),
        })
    }

    /// Notes the members of an object with settings of the output.
    fn add_settings(&mut self, format: UsageFormat, settings: &Member<'_, '_>) {
        let read = for_each_member(settings.value, |inner| {
            self.has_own_cap |= is_own_cap(format, settings.name, inner);
            self.add(inner);
        });
        self.is_unbounded |= read.is_err() && settings.value != b"null";
    }

    /// Each fallback is a further attempt, and can have a cap of its own.
    fn add_fallbacks(&mut self, list: &[u8]) {
        let length = array_length(list);
        self.runs = self.runs.max(1 + length);
        if length > FALLBACKS_MAX {
            self.is_unbounded = true;
            return;
        }
        for fallback in serde_json::from_slice::<Vec<&RawValue>>(list).unwrap_or_default() {
            let read = for_each_member(fallback.get().as_bytes(), |inner| self.add(inner));
            self.is_unbounded |= read.is_err();
        }
    }

    fn add(&mut self, member: &Member<'_, '_>) {
        if matches!(member.folded_name, "n" | "ncmpl" | "bestof" | "candidatecount") {
            self.choices = self.choices.max(parse_count(member.value).unwrap_or(1));
        } else if OUTPUT_CAPS.contains(&member.folded_name) {
            self.add_cap(member, parse_count(member.value).filter(|cap| *cap > 0));
        }
    }

    /// `cap` is the member's value, if that is a bound.
    fn add_cap(&mut self, member: &Member<'_, '_>, cap: Option<u64>) {
        let Some(at) = OUTPUT_CAPS.iter().position(|name| *name == member.folded_name) else {
            return;
        };
        match cap {
            Some(_) => self.caps[at] = self.caps[at].max(cap),
            None if member.value == b"null" => self.was_null[at] = true,
            None => self.is_unbounded = true,
        }
        // `null` means absent, and may override a number of the same name.
        self.is_unbounded |= self.was_null[at] && self.caps[at].is_some();
    }
}

/// Whether a member of the object `parent` is an output cap, spelled as the API defines it.
fn is_own_cap(format: UsageFormat, parent: &[u8], member: &Member<'_, '_>) -> bool {
    let is_named = match (format, parent) {
        (UsageFormat::OpenAiChat, b"") => {
            matches!(member.name, br#""max_tokens""# | br#""max_completion_tokens""#)
        }
        (UsageFormat::Anthropic, b"") => member.name == br#""max_tokens""#,
        (UsageFormat::OpenAiResponses, b"")
        | (UsageFormat::GeminiInteractions, br#""generation_config""#) => {
            member.name == br#""max_output_tokens""#
        }
        (UsageFormat::Gemini, br#""generationConfig""# | br#""generation_config""#) => {
            matches!(member.name, br#""maxOutputTokens""# | br#""max_output_tokens""#)
        }
        // The names of `InvokeModel` depend on the model, and `Converse` would ignore them.
        (UsageFormat::Bedrock, br#""inferenceConfig""#) => member.name == br#""maxTokens""#,
        _ => false,
    };
    // llama.cpp ignores a member of another type.
    is_named && matches!(member.value, [b'1'..=b'9', ..])
}

/// The number of elements; 1 for a value that is no array.
fn array_length(value: &[u8]) -> u64 {
    serde_json::from_slice::<Vec<IgnoredAny>>(value).map_or(1, |all| all.len() as u64)
}

/// A member, with its name and value as they were written.
pub(crate) struct Member<'a, 'b> {
    name: &'a [u8],
    pub(crate) value: &'a [u8],
    pub(crate) folded_name: &'b str,
}

pub(crate) fn for_each_member<'a>(
    object: &'a [u8],
    visit: impl FnMut(&Member<'a, '_>),
) -> Result<(), InvalidRequestError> {
    let object = object.strip_prefix("\u{feff}".as_bytes()).unwrap_or(object);
    let mut parser = serde_json::Deserializer::from_slice(object);
    let read = parser.deserialize_map(Members(visit));
    read.and_then(|()| parser.end()).map_err(|_| InvalidRequestError)
}

struct Members<F>(F);

impl<'a, F: FnMut(&Member<'a, '_>)> Visitor<'a> for Members<F> {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some((name, value)) = map.next_entry::<&RawValue, &RawValue>()? {
            let decoded: String = serde_json::from_str(name.get()).map_err(A::Error::custom)?;
            let (name, value) = (name.get().as_bytes(), value.get().as_bytes());
            self.0(&Member { name, value, folded_name: &fold(&decoded) });
        }
        Ok(())
    }
}

/// Go ignores case, even of `ſ` and the Kelvin sign; protobuf accepts snake and camel case; C stops
/// at NUL.
pub(crate) fn fold(name: &str) -> String {
    let letters = name.chars().take_while(|c| *c != '\0').filter(|c| !matches!(c, '_' | '-'));
    if name.is_ascii() {
        return letters.map(|c| c.to_ascii_lowercase()).collect();
    }
    letters.flat_map(char::to_uppercase).filter_map(|c| c.to_lowercase().next()).collect()
}
