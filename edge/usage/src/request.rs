//! Reads a request's size, and makes a chat stream report its usage.
//!
//! The caller writes the request and gains from any disagreement between parsers. So every member
//! that some upstream could take for a name counts as that name.

use serde::Deserializer as _;
use serde::de::{Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::fields::{parse_count, parse_model};

/// Folded names of the members that bound the output.
const OUTPUT_CAPS: [&str; 4] = ["maxtokens", "maxcompletiontokens", "maxoutputtokens", "npredict"];

/// The request cannot be read, so a more tolerant upstream could stream without usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the request body must be a JSON object in UTF-8")]
pub struct InvalidRequestError;

/// The parts of a request from which its cost is estimated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestSize {
    /// The length of the body.
    pub bytes: u64,
    /// The largest bound on output tokens; `None` without one, or if any is not a positive number.
    pub output_cap: Option<u64>,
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

/// Measures a request in any of the formats.
pub fn request_size(body: &[u8]) -> RequestSize {
    let (mut bounds, mut model) = (Bounds::default(), None);
    let read = for_each_member(body, |member| match member.folded_name {
        "model" if model.is_none() || member.name == br#""model""# => {
            model = parse_model(member.value);
        }
        "generationconfig" if member.value != b"null" => {
            let read = for_each_member(member.value, |inner| bounds.add(inner));
            bounds.is_unbounded |= read.is_err();
        }
        _ => bounds.add(member),
    });
    let is_bounded = read.is_ok() && !bounds.is_unbounded;
    RequestSize {
        bytes: body.len() as u64,
        output_cap: bounds.caps.into_iter().flatten().max().filter(|_| is_bounded),
        choices: bounds.choices.max(1),
        model: model.unwrap_or_default(),
    }
}

#[derive(Default)]
struct Bounds {
    caps: [Option<u64>; OUTPUT_CAPS.len()],
    was_null: [bool; OUTPUT_CAPS.len()],
    is_unbounded: bool,
    choices: u64,
}

impl Bounds {
    fn add(&mut self, member: &Member<'_, '_>) {
        if matches!(member.folded_name, "n" | "ncmpl" | "bestof" | "candidatecount") {
            self.choices = self.choices.max(parse_count(member.value).unwrap_or(1));
        } else if let Some(at) = OUTPUT_CAPS.iter().position(|name| *name == member.folded_name) {
            match parse_count(member.value) {
                cap @ Some(1..) => self.caps[at] = self.caps[at].max(cap),
                _ if member.value == b"null" => self.was_null[at] = true,
                _ => self.is_unbounded = true,
            }
            // `null` means absent, and may override a number of the same name.
            self.is_unbounded |= self.was_null[at] && self.caps[at].is_some();
        }
    }
}

/// A member, with its name and value as they were written.
struct Member<'a, 'b> {
    name: &'a [u8],
    value: &'a [u8],
    folded_name: &'b str,
}

fn for_each_member<'a>(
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
fn fold(name: &str) -> String {
    let letters = name.chars().take_while(|c| *c != '\0').filter(|c| !matches!(c, '_' | '-'));
    letters.flat_map(char::to_uppercase).filter_map(|c| c.to_lowercase().next()).collect()
}
