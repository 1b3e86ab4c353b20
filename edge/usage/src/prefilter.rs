//! Tells ordinary events from those worth tokenizing, by searching for names.
//!
//! A quote inside a JSON string is escaped, so `name":` can only be the end of a member's name, and
//! generated text cannot imitate it. The search ignores depth; it never yields a value.

use std::sync::LazyLock;

use memchr::memmem::Finder;
use tollgate_core::response::{ResponseSelection, UsageFormat};

type Names = LazyLock<Vec<Finder<'static>>>;

static USAGE: Names = Names::new(|| finders(&["usage"]));
static GEMINI_USAGE: Names = Names::new(|| finders(&["usageMetadata", "Reason", "index"]));
static CHOICES: Names = Names::new(|| finders(&["choices"]));
static FINISH: Names = Names::new(|| finders(&["finish_reason"]));
static ERROR_OR_REASONING: Names =
    Names::new(|| finders(&["\"error", "failed", "\"reasoning", "thinking", ".encrypted"]));
static DELTA: Names = Names::new(|| finders(&["\"delta"]));
static BLOCK_TEXT: Names = Names::new(|| finders(&["text", "thinking", "partial_json"]));
static CHAT_TEXT: Names =
    Names::new(|| finders(&["content", "arguments", "reasoning", "\"text", "refusal"]));

#[derive(Clone, Debug)]
pub(crate) struct Prefilter {
    format: Option<UsageFormat>,
    usage_names: &'static [Finder<'static>],
    /// A name from each pointer; `None` if some pointer has none to search for.
    pointer_names: Option<Vec<Finder<'static>>>,
}

impl Prefilter {
    pub(crate) fn new(selection: &ResponseSelection) -> Self {
        // Digits may be an index, and encoders may escape other characters.
        let is_plain = |name: &&str| {
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
                && !name.bytes().all(|byte| byte.is_ascii_digit())
        };
        let names = selection.pointers.iter().map(|pointer| pointer.rsplit('/').find(is_plain));
        let pointer_names = names.map(|name| name.map(finder)).collect();
        let usage_names = match selection.usage {
            None => &[],
            Some(UsageFormat::Gemini | UsageFormat::GeminiEmbeddings) => GEMINI_USAGE.as_slice(),
            Some(_) => USAGE.as_slice(),
        };
        Self { format: selection.usage, usage_names, pointer_names }
    }

    /// Whether an event may have usage or a selected value.
    pub(crate) fn may_match(&self, data: &[u8]) -> bool {
        find_value(self.usage_names, data, is_set).is_some() || self.may_have_member(data)
    }

    /// If an event has only text and running counts, its length from the usage on.
    pub(crate) fn running_usage_bytes(&self, data: &[u8]) -> Option<usize> {
        let (usage, other_names) = self.usage_names.split_at_checked(1)?;
        let tail = find_value(usage, data, |_| true)?;
        let goes_on = match self.format? {
            UsageFormat::Gemini => {
                find_value(other_names, data, |value| !value.starts_with(b"0")).is_none()
            }
            UsageFormat::OpenAiChat => {
                find_value(&CHOICES, data, |value| value.starts_with(b"[{")).is_some()
                    && find_value(&FINISH, data, is_set).is_none()
            }
            _ => false,
        };
        (goes_on && !self.may_have_member(data) && self.delta_bytes(data) > 0).then_some(tail.len())
    }

    fn may_have_member(&self, data: &[u8]) -> bool {
        self.pointer_names.as_ref().is_none_or(|names| find_value(names, data, is_set).is_some())
    }

    /// Whether an event may report an error, reasoning, or other output than text.
    pub(crate) fn may_have_error_or_hidden_work(&self, data: &[u8]) -> bool {
        matches!(self.format, Some(UsageFormat::Gemini | UsageFormat::GeminiInteractions))
            || self.format.is_some()
                && ERROR_OR_REASONING.iter().any(|word| word.find(data).is_some())
    }

    /// Whether an event of a chat stream has a finish reason.
    pub(crate) fn has_finish_reason(&self, data: &[u8]) -> bool {
        self.format == Some(UsageFormat::OpenAiChat) && find_value(&FINISH, data, is_set).is_some()
    }

    /// The length of an event's generated text.
    pub(crate) fn delta_bytes(&self, data: &[u8]) -> usize {
        let is_text = |value: &[u8]| matches!(value, [b'"', first, ..] if *first != b'"');
        let text = match self.format {
            None | Some(UsageFormat::OpenAiEmbeddings | UsageFormat::GeminiEmbeddings) => None,
            Some(UsageFormat::OpenAiChat | UsageFormat::GeminiInteractions) => {
                find_value(&CHAT_TEXT, data, is_text)
            }
            Some(UsageFormat::OpenAiResponses) => find_value(&DELTA, data, is_text),
            Some(UsageFormat::Gemini | UsageFormat::Bedrock) => {
                find_value(&BLOCK_TEXT, data, is_text)
            }
            Some(UsageFormat::Anthropic) => find_value(&DELTA, data, |_| true)
                .and_then(|delta| find_value(&BLOCK_TEXT, delta, is_text)),
        };
        text.map_or(0, |value| string_bytes(value.trim_ascii_start()))
    }
}

/// The length of the JSON string at the start of `value`, without its quotes.
fn string_bytes(value: &[u8]) -> usize {
    let mut at = 1;
    while let Some(byte) = value.get(at).filter(|byte| **byte != b'"') {
        at += if *byte == b'\\' { 2 } else { 1 };
    }
    at - 1
}

fn is_set(value: &[u8]) -> bool {
    !value.starts_with(b"n")
}

fn finder(name: &str) -> Finder<'static> {
    Finder::new(&format!("{name}\"")).into_owned()
}

fn finders(names: &[&str]) -> Vec<Finder<'static>> {
    names.iter().copied().map(finder).collect()
}

/// The data from an accepted value on, whose member's name ends in one of `names`.
#[inline]
fn find_value<'a>(
    names: &[Finder<'_>],
    data: &'a [u8],
    accepts: impl Fn(&[u8]) -> bool,
) -> Option<&'a [u8]> {
    for name in names {
        let mut rest = data;
        while let Some(at) = name.find(rest) {
            rest = &rest[at + name.needle().len()..];
            if let [b':', value @ ..] = rest.trim_ascii_start()
                && accepts(value.trim_ascii_start())
            {
                return Some(value);
            }
        }
    }
    None
}
