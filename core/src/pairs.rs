//! The names and values of a query or of `Cookie` headers, parsed once for all rules that read them.
//!
//! A sender chooses how many there are, so a rule must not scan them all. They are sorted by the first
//! letters of their names, which every [lenient reading](crate::lenient_name) of a name keeps.

use std::ops::Range;

use memchr::memchr_iter;

use crate::cookie::cookies;
use crate::lenient_name::{fold_case, is_read_as};
use crate::query::{Syntax, decode, decode_into, parameters};

/// The letters of a name by which it is sorted.
const KEY_LETTERS: u32 = u64::BITS / u8::BITS;

/// The pairs of one request.
#[derive(Debug, Default)]
pub struct Pairs {
    /// The names and values, one after the other.
    text: String,
    /// By key, and then in the order in which they were sent.
    entries: Vec<Entry>,
    are_cookies: bool,
}

/// A name and its value, as some server finds them.
#[derive(Clone, Copy, Debug)]
pub struct Pair<'a> {
    /// The name as it is compared exactly: a parameter's is decoded, and a cookie's is as it was sent.
    pub name: &'a str,
    /// A parameter's decoded value, or a cookie's value as it was sent.
    pub value: &'a str,
    /// The index of its header line.
    pub line: usize,
    decoded_name: &'a str,
    split: Split,
}

/// The separators by which a pair is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Split {
    Always,
    Only(Syntax),
    /// Python also splits cookies at spaces.
    Spaces,
}

#[derive(Debug)]
struct Entry {
    key: u64,
    name: Range<u32>,
    decoded_name: Range<u32>,
    value: Range<u32>,
    line: u32,
    split: Split,
}

impl Pairs {
    /// Parses the text after a target's `?`.
    pub fn from_query(query: &str) -> Self {
        let mut all = Self { text: String::with_capacity(query.len()), ..Self::default() };
        all.entries.reserve(memchr_iter(b'&', query.as_bytes()).count() + 1);
        let has_semicolon = query.contains(';');
        for whole in parameters(query, Syntax::Strict) {
            all.add_parameter(whole.name, whole.value, Split::Always);
            if has_semicolon {
                for part in parameters(whole.text, Syntax::Lenient).skip(1) {
                    all.add_parameter(part.name, part.value, Split::Only(Syntax::Lenient));
                }
            }
        }
        all.sorted()
    }

    /// Parses the lines of a `Cookie` header.
    pub fn from_cookies<'a>(lines: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut all = Self { are_cookies: true, ..Self::default() };
        for (line, text) in (0..).zip(lines) {
            for cookie in cookies(text, Syntax::Strict) {
                let text = cookie.text.trim_ascii();
                let has_comma = text.contains(&b',');
                if has_comma {
                    all.add_cookies(text, Syntax::Strict, line, Split::Only(Syntax::Strict));
                    all.add_cookies(text, Syntax::Lenient, line, Split::Only(Syntax::Lenient));
                } else {
                    all.add_cookies(text, Syntax::Strict, line, Split::Always);
                }
                if text.iter().any(u8::is_ascii_whitespace) {
                    for word in text.split(u8::is_ascii_whitespace) {
                        all.add_cookies(word, Syntax::Strict, line, Split::Spaces);
                        if has_comma {
                            all.add_cookies(word, Syntax::Lenient, line, Split::Spaces);
                        }
                    }
                }
            }
        }
        all.sorted()
    }

    /// The values of exactly this name, in the order in which they were sent.
    pub fn values<'a>(&'a self, name: &str, syntax: Syntax) -> impl Iterator<Item = &'a str> {
        // A cookie's key is that of its decoded name, and a parameter's name is decoded already.
        let key = if self.are_cookies { sort_key(&decode(name)).0 } else { sort_key(name).0 };
        let same_key = self.between(key, key);
        same_key.filter(move |it| it.name == name && it.is_found_by(syntax)).map(|it| it.value)
    }

    /// The pairs that some server may read under this name, and others that [`Pair::is_read_as`] rules
    /// out. They are in no particular order.
    pub fn candidates(&self, name: &str) -> impl Iterator<Item = Pair<'_>> + Clone + use<'_> {
        let (first, letters) = sort_key(name);
        let rest = u64::MAX.checked_shr(u8::BITS * letters).unwrap_or(0);
        self.between(first, first | rest)
    }

    /// The values that some server with this syntax reads under this name, in no particular order.
    pub fn values_read_as<'a>(
        &'a self,
        name: &str,
        syntax: Syntax,
    ) -> impl Iterator<Item = &'a str> {
        let all = self.candidates(name);
        all.filter(move |it| it.is_found_by(syntax) && it.is_read_as(name)).map(|it| it.value)
    }

    fn between(&self, first: u64, last: u64) -> impl Iterator<Item = Pair<'_>> + Clone {
        let start = self.entries.partition_point(|entry| entry.key < first);
        let found = self.entries[start..].iter().take_while(move |entry| entry.key <= last);
        let text = |range: &Range<u32>| &self.text[range.start as usize..range.end as usize];
        found.map(move |entry| Pair {
            name: text(&entry.name),
            value: text(&entry.value),
            line: entry.line as usize,
            decoded_name: text(&entry.decoded_name),
            split: entry.split,
        })
    }

    fn add_parameter(&mut self, name: &str, value: &str, split: Split) {
        let name = self.append_decoded(name);
        let key = sort_key(&self.text[name.start as usize..]).0;
        let value = self.append_decoded(value);
        self.entries.push(Entry { key, decoded_name: name.clone(), name, value, line: 0, split });
    }

    fn add_cookies(&mut self, text: &[u8], syntax: Syntax, line: u32, split: Split) {
        for (name, value) in cookies(text, syntax).filter_map(|cookie| cookie.pair()) {
            let name = String::from_utf8_lossy(name);
            let decoded = decode(name.trim());
            let entry = Entry {
                key: sort_key(&decoded).0,
                name: self.append(&name),
                decoded_name: self.append(&decoded),
                value: self.append(&String::from_utf8_lossy(value)),
                line,
                split,
            };
            self.entries.push(entry);
        }
    }

    /// Heads and messages are far shorter than 4 GiB.
    fn append(&mut self, text: &str) -> Range<u32> {
        let start = self.text.len() as u32;
        self.text.push_str(text);
        start..self.text.len() as u32
    }

    #[inline]
    fn append_decoded(&mut self, text: &str) -> Range<u32> {
        let start = self.text.len() as u32;
        decode_into(text, &mut self.text);
        start..self.text.len() as u32
    }

    fn sorted(mut self) -> Self {
        self.entries.sort_by_key(|entry| entry.key);
        self
    }
}

impl Pair<'_> {
    /// Whether a server with this syntax finds it.
    pub fn is_found_by(&self, syntax: Syntax) -> bool {
        self.split == Split::Always || self.split == Split::Only(syntax)
    }

    /// Whether some server reads it under this name.
    pub fn is_read_as(&self, name: &str) -> bool {
        is_read_as(self.decoded_name, name)
    }
}

/// The first ASCII letters and digits of a name in one case, and their number.
fn sort_key(name: &str) -> (u64, u32) {
    let mut key = 0;
    let mut letters = 0;
    let mut add = |letter: u8| {
        if letter.is_ascii_alphanumeric() && letters < KEY_LETTERS {
            letters += 1;
            key |= u64::from(letter.to_ascii_uppercase()) << (u64::BITS - u8::BITS * letters);
        }
    };
    if name.is_ascii() {
        name.bytes().take_while(|byte| *byte != 0).for_each(&mut add);
    } else {
        fold_case(name).filter_map(|letter| u8::try_from(letter).ok()).for_each(&mut add);
    }
    (key, letters)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{cookie, query};

    const PIECES: &str =
        "(user_id|USER|id|user|%75ser|k|\u{212A}|[._ +;,&=\\[\\]]|=1|=%32|%00|é){0,14}";
    const NAMES: [&str; 7] = ["user_id", "user", "user[id]", "user.id", "k", "_", "%75ser"];

    fn sorted<T: Into<String>>(values: impl Iterator<Item = T>) -> Vec<String> {
        let mut values: Vec<String> = values.map(Into::into).collect();
        values.sort();
        values
    }

    proptest! {
        #[test]
        fn query_has_the_values_of_a_scan(text in PIECES) {
            let pairs = Pairs::from_query(&text);
            for name in NAMES {
                let scanned = Vec::from_iter(query::values(&text, name).map(decode));
                prop_assert_eq!(Vec::from_iter(pairs.values(name, Syntax::Strict)), scanned);
                let scanned = sorted(query::values_read_as(&text, name));
                prop_assert_eq!(sorted(pairs.values_read_as(name, Syntax::Lenient)), scanned);
            }
        }

        #[test]
        fn cookies_have_the_values_of_a_scan(text in PIECES) {
            let pairs = Pairs::from_cookies([text.as_bytes()].into_iter());
            for name in NAMES {
                for syntax in [Syntax::Strict, Syntax::Lenient] {
                    prop_assert_eq!(pairs.values(name, syntax).next(), cookie::first(&text, name, syntax));
                    let all = cookies(text.as_bytes(), syntax).filter_map(|cookie| cookie.pair());
                    let all = all.map(|(name, value)| [name, value].map(String::from_utf8_lossy));
                    let named = all.filter(|[sent, _]| is_read_as(&decode(sent.trim()), name));
                    let scanned = sorted(named.map(|[_, value]| value));
                    prop_assert_eq!(sorted(pairs.values_read_as(name, syntax)), scanned);
                }
            }
        }
    }
}
