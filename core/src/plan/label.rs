//! The readable form of a bucket's key, which is stored beside it.

use arrayvec::ArrayString;

use crate::address::{self, IP_KEY};
use crate::descriptor::Entry;
use crate::limit::{NAMED_DOMAIN, NamedLimitRef, OTHER_VALUE};

/// Maximum length of a stored label, in bytes, without the client that follows an incomplete one.
pub const LABEL_BYTES_MAX: usize = 256;

/// Maximum length of that client. With it, a label fits the 1,024 bytes that every version's log takes.
const CLIENT_BYTES_MAX: usize = 512;

/// Replaces the domain in the labels of inline limits.
pub const INLINE_LABEL: &str = "(inline)";

/// The readable form of a key; rendered only when a bucket is created.
#[derive(Clone, Copy, Debug)]
pub struct Label<'a> {
    /// The domain.
    pub domain: &'a str,
    /// The entries as the caller sent them.
    pub entries: &'a [Entry<'a>],
    /// The named limit that owns the bucket. If set, its descriptor is rendered instead.
    pub named: Option<&'a NamedLimitRef>,
}

/// Precedes each entry in a label.
const ENTRY: char = '\u{1e}';
/// Separates an entry's key and value.
const VALUE: char = '\u{1f}';
/// Terminates an incomplete label.
const TRUNCATED: char = '\u{18}';

impl<'a> Label<'a> {
    /// Whether the counter is a named limit's.
    #[inline]
    pub(super) fn is_named(&self) -> bool {
        self.named.is_some() || self.domain == NAMED_DOMAIN
    }

    /// Gives `use_entry` one of the entries as it is counted. The rules of a rate-limit file count
    /// every value as it is sent, as envoyproxy/ratelimit does.
    #[inline]
    pub(super) fn with_counted(&self, entry: Entry<'_>, use_entry: impl FnOnce(Entry<'_>)) {
        if entry.key == IP_KEY && self.is_named() {
            address::with_counted(entry, use_entry);
        } else {
            use_entry(entry);
        }
    }

    /// Adds entries until the text is full; returns how many it added.
    fn push_entries(&self, text: &mut String, entries: impl Iterator<Item = Entry<'a>>) -> usize {
        let mut count = 0;
        for entry in entries {
            if text.len() >= LABEL_BYTES_MAX {
                break;
            }
            text.push(ENTRY);
            text.push_str(entry.key);
            text.push(VALUE);
            self.with_counted(entry, |entry| text.push_str(entry.value));
            count += 1;
        }
        count
    }

    /// Renders at most [`LABEL_BYTES_MAX`] bytes for [`Label::parse`]. A label that is longer or
    /// contains separators is truncated or marked, and then yields only [its client](Self::kept_client).
    pub fn to_text(&self) -> Box<str> {
        let mut text = String::with_capacity(64);
        let entries = match self.named {
            None => {
                text.push_str(self.domain);
                self.push_entries(&mut text, self.entries.iter().copied())
            }
            Some(named) => {
                text.push_str(NAMED_DOMAIN);
                self.push_entries(&mut text, named.entries(self.entries))
            }
        };
        let separators = text.bytes().filter(|byte| matches!(byte, 0x18 | 0x1e | 0x1f)).count();
        let is_complete = text.len() < LABEL_BYTES_MAX && separators == 2 * entries;
        if !is_complete {
            text.truncate(text.floor_char_boundary(LABEL_BYTES_MAX - TRUNCATED.len_utf8()));
            text.push(TRUNCATED);
            self.keep_client(&mut text);
        }
        text.into_boxed_str()
    }

    /// Appends a named limit's client, whose bill needs it, at an offset that no other value reaches.
    #[cold]
    fn keep_client(&self, text: &mut String) {
        let is_client = |entry: &Entry<'_>| entry.key == "client";
        let client = match self.named {
            Some(named) => named.entries(self.entries).find(is_client),
            None if self.domain == NAMED_DOMAIN => self.entries.iter().copied().find(is_client),
            None => None,
        };
        if let Some(Entry { value, .. }) = client {
            text.extend(std::iter::repeat_n(TRUNCATED, LABEL_BYTES_MAX - text.len()));
            text.push_str(&value[..value.floor_char_boundary(CLIENT_BYTES_MAX)]);
            text.push(TRUNCATED);
        }
    }

    /// The client of a named limit's incomplete label. That of an earlier version has the client only
    /// if it is the first value.
    pub fn kept_client(text: &'a str) -> Option<Entry<'a>> {
        match text.get(LABEL_BYTES_MAX..).and_then(|rest| rest.strip_suffix(TRUNCATED)) {
            Some(value) => Some(Entry { key: "client", value }),
            None => Self::parse_start(text)?.1.get(1).copied().filter(|it| it.key == "client"),
        }
    }

    /// The label of a named limit's counter by two keys, with [`OTHER_VALUE`] as the second value;
    /// `None` if the first value is incomplete.
    pub fn with_other_value(text: &'a str) -> Option<Box<str>> {
        let (at, _) = without_client(text).match_indices(VALUE).nth(2)?;
        let other = format!("{}{OTHER_VALUE}", &text[..=at]);
        // A client that contains separators must not read as another.
        let first = Label::parse(&other)?.1.get(1).copied();
        let kept = text.get(LABEL_BYTES_MAX..).and_then(|_| Self::kept_client(text));
        (other.len() < LABEL_BYTES_MAX && kept.is_none_or(|it| Some(it) == first))
            .then(|| other.into())
    }

    /// The text of [`Self::to_text`] without a kept client, and without an allocation.
    pub fn to_inline(&self) -> ArrayString<LABEL_BYTES_MAX> {
        match self.named {
            None => inline_label(self, self.domain, self.entries.iter().copied()),
            Some(named) => inline_label(self, NAMED_DOMAIN, named.entries(self.entries)),
        }
    }

    /// Parses a complete label into domain and entries.
    pub fn parse(text: &'a str) -> Option<(&'a str, Vec<Entry<'a>>)> {
        if Self::is_truncated(text) {
            return None;
        }
        let mut parts = text.split(ENTRY);
        let domain = parts.next()?;
        let entry = |part: &'a str| {
            let (key, value) = part.split_once(VALUE)?;
            Some(Entry { key, value })
        };
        Some((domain, parts.map(entry).collect::<Option<Vec<_>>>()?))
    }

    /// Parses the entries that precede the cut of a label that was too long.
    pub(crate) fn parse_start(text: &'a str) -> Option<(&'a str, Vec<Entry<'a>>)> {
        let text = without_client(text);
        // A shorter one is marked because a value contains separators.
        let is_cut = text.len() + size_of::<char>() > LABEL_BYTES_MAX;
        Self::parse(text.rsplit_once(ENTRY).filter(|_| is_cut)?.0)
    }

    /// The domain and the first entry, also of an incomplete label.
    pub fn first_entry(text: &'a str) -> Option<(&'a str, Entry<'a>)> {
        let mut parts = text.split([ENTRY, TRUNCATED]);
        let (domain, (key, value)) = (parts.next()?, parts.next()?.split_once(VALUE)?);
        Some((domain, Entry { key, value }))
    }

    /// Whether a label was cut off, and so may lack values.
    pub fn is_truncated(text: &str) -> bool {
        text.ends_with(TRUNCATED)
    }

    /// The label's domain, or a prefix of it if truncated.
    pub fn domain_of(text: &str) -> &str {
        text.split([ENTRY, TRUNCATED]).next().unwrap_or_default()
    }

    /// Whether a label belongs to `domain`. A truncated domain matches by prefix.
    pub fn is_in_domain(text: &str, domain: &str) -> bool {
        let prefix_len = domain.floor_char_boundary(LABEL_BYTES_MAX - TRUNCATED.len_utf8());
        let rest = text.strip_prefix(&domain[..prefix_len]);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([ENTRY, TRUNCATED]))
    }

    /// A label's text for people: `domain key=value key=value`, with `…` where something is cut.
    pub fn printable(text: &str) -> String {
        let render = |c: char| match c {
            ENTRY => ' ',
            VALUE => '=',
            TRUNCATED => '…',
            c if is_unprintable(c) => char::REPLACEMENT_CHARACTER,
            c => c,
        };
        without_client(text).chars().map(render).collect()
    }
}

/// Whether a terminal may interpret the character: controls, line separators and bidirectional
/// formatting.
pub fn is_unprintable(c: char) -> bool {
    let is_bidi = matches!(c,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') || is_bidi
}

/// Removes a kept client and its padding.
fn without_client(text: &str) -> &str {
    match text.get(..LABEL_BYTES_MAX) {
        Some(head) if head.ends_with(TRUNCATED) => &head[..=head.trim_end_matches(TRUNCATED).len()],
        _ => text,
    }
}

fn inline_label<'e>(
    label: &Label<'_>,
    domain: &str,
    entries: impl Iterator<Item = Entry<'e>>,
) -> ArrayString<LABEL_BYTES_MAX> {
    let mut text = ArrayString::new();
    let mut is_complete = true;
    let mut is_full = false;
    let mut push = |separator: Option<char>, part: &str| {
        // The last byte is kept for the mark.
        let room = (LABEL_BYTES_MAX - 1 - text.len()).checked_sub(usize::from(separator.is_some()));
        let (Some(room), false) = (room, is_full) else {
            is_complete = false;
            return;
        };
        if let Some(separator) = separator {
            text.push(separator);
        }
        text.push_str(&part[..part.floor_char_boundary(room)]);
        is_full = part.len() > room;
        is_complete &= !is_full && !part.contains([ENTRY, VALUE, TRUNCATED]);
    };
    push(None, domain);
    for entry in entries {
        push(Some(ENTRY), entry.key);
        label.with_counted(entry, |entry| push(Some(VALUE), entry.value));
    }
    if !is_complete {
        text.push(TRUNCATED);
    }
    text
}
