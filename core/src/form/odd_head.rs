//! The head of a part whose name servers read differently, such as `name="5\" disk"`.
//!
//! Senders escape names in many ways, and servers undo that in as many. All of them keep a name's
//! letters and digits in order, so those show which fields the part cannot be.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::lenient_name::fold_case;
use crate::query::decode;

/// A head is read several times for each field, so its size is bounded.
const BYTES_MAX: usize = 8 << 10;

/// What can precede a name: a parameter's `=`, a quote, the `'` of RFC 8187, a comment's end, and
/// the `:` of `Content-ID`, which Rack takes in place of a name.
const BEFORE_NAME: [char; 5] = ['=', '"', '\'', ')', ':'];

/// The start of an encoded word of RFC 2047, as .NET writes names beyond ASCII.
const WORD_START: &str = "utf-8?b?";

/// A head in each of its decodings.
#[derive(Debug)]
pub struct OddHead {
    readings: Vec<String>,
}

impl OddHead {
    /// `None` if the head uses an encoding that can hide letters.
    pub(super) fn parse(head: &str) -> Option<Self> {
        if head.len() > BYTES_MAX || has_hidden_name(&head.to_ascii_lowercase()) {
            return None;
        }
        let mut readings = Vec::new();
        for text in [head.to_owned(), head.replace('\\', ""), decode_words(head)?] {
            readings.push(decode(&text).into_owned());
            readings.push(text);
        }
        readings.sort_unstable();
        readings.dedup();
        Some(Self { readings })
    }

    /// Whether some server may find this field's name in the head.
    pub(super) fn may_name(&self, field: &str) -> bool {
        let wanted: String = fold_case(field).filter(|it| it.is_alphanumeric()).collect();
        self.readings.iter().any(|reading| has_name_that_starts_with(reading, &wanted))
    }
}

fn has_name_that_starts_with(text: &str, wanted: &str) -> bool {
    let mut letters = String::new();
    let mut starts = Vec::new();
    // Folding stops at NUL, but a later name still counts.
    for sign in text.split('\0').flat_map(fold_case) {
        if sign.is_alphanumeric() {
            letters.push(sign);
        } else if BEFORE_NAME.contains(&sign) {
            starts.push(letters.len());
        }
    }
    starts.into_iter().any(|start| letters[start..].starts_with(wanted))
}

/// Whether a `name*` of RFC 2231 comes in pieces, or has another charset than UTF-8.
fn has_hidden_name(lower: &str) -> bool {
    lower.match_indices("name").any(|(start, name)| {
        let rest = lower[start + name.len()..].trim_start();
        let is_extended = rest.starts_with('*') && !lower[..start].ends_with("file");
        is_extended && !rest.starts_with("*=utf-8'")
    })
}

/// Decodes each `=?utf-8?B?…?=`; `None` if the text has another kind of encoded word.
fn decode_words(text: &str) -> Option<String> {
    let mut decoded = String::new();
    let mut rest = text;
    while let Some((before, word)) = rest.split_once("=?") {
        let (start, word) = word.split_at_checked(WORD_START.len())?;
        if !start.eq_ignore_ascii_case(WORD_START) {
            return None;
        }
        let (encoded, after) = word.split_once("?=")?;
        decoded.push_str(before);
        decoded.push_str(str::from_utf8(&STANDARD.decode(encoded).ok()?).ok()?);
        rest = after;
    }
    decoded.push_str(rest);
    Some(decoded)
}
