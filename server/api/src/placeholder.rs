//! Placeholders that a script or a person was to replace: whoever reads the file that they come from knows them.

use std::borrow::Cow;

/// What opens and closes a place that a template engine fills in.
const BRACES: [(&str, &str); 11] = [
    ("{{", "}}"),
    ("${", "}"),
    ("$(", ")"),
    ("$[", "]"),
    ("#{", "}"),
    ("%{", "}"),
    ("%(", ")s"),
    ("<%", "%>"),
    ("@@", "@@"),
    ("((", "))"),
    ("[[", "]]"),
];

/// What encloses a text as a whole that is to be replaced.
const WHOLE: [(&str, &str); 7] =
    [("<", ">"), ("{", "}"), ("[", "]"), ("__", "__"), ("%", "%"), ("@", "@"), ("#", "#")];

/// How texts begin that say where a secret is, or hold it in cipher.
const ELSEWHERE: [&str; 8] = [
    "process.env.",
    "vault:",
    "arn:aws:",
    "ENC[",
    "ENC(",
    "{cipher}",
    "@Microsoft.KeyVault(",
    "/run/secrets/",
];

/// What secrets are called.
const SECRETS: [&str; 8] =
    ["key", "keys", "apikey", "secret", "token", "password", "passwd", "value"];

/// Words that mean nothing, or ask for another text, whatever stands beside them.
const MARKS: [&str; 9] = [
    "changeit",
    "changeme",
    "replaceme",
    "fixme",
    "placeholder",
    "redacted",
    "undefined",
    "foobar",
    "notset",
];

/// Words that do so among known ones.
const FILLERS: [&str; 17] = [
    "change", "replace", "paste", "your", "insert", "enter", "fill", "put", "todo", "example",
    "sample", "dummy", "hidden", "masked", "null", "none", "tbd",
];

/// Words that stand beside those.
const OTHERS: [&str; 27] = [
    "me", "it", "this", "here", "in", "with", "to", "be", "a", "an", "the", "my", "own", "real",
    "actual", "new", "api", "app", "key", "keys", "apikey", "secret", "token", "password", "value",
    "please", "before",
];

/// Characters of a placeholder that are shown.
const SHOWN_MAX: usize = 60;

/// A part of a text that was to be replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placeholder<'a> {
    /// It, without a value that it may bring for the case that there is no other; nothing if it may be secret.
    pub(crate) shown: Option<Cow<'a, str>>,
}

impl<'a> Placeholder<'a> {
    /// The first one of a template in a text.
    pub fn of_template(text: &'a str) -> Option<Self> {
        let is_variable = |name: &str| name.len() >= 4 && is_in_capitals(name);
        Self::find(text.trim(), is_variable)
    }

    /// The same in a secret, in which capitals may stand behind a `$` by chance.
    pub fn in_secret(text: &'a str) -> Option<Self> {
        Self::find(text.trim(), is_variable)
    }

    /// The same in a text that is to be a key: words that were to be replaced are none, either.
    pub(crate) fn of_secret(text: &'a str) -> Option<Self> {
        let filler = || {
            let first = text.bytes().next();
            let is_repeated = text.len() > 2 && text.bytes().all(|byte| Some(byte) == first);
            let shown = (!is_repeated).then_some(Cow::Borrowed(text));
            (is_repeated || is_filler(text)).then_some(Self { shown })
        };
        let request = || {
            let is_elsewhere = ELSEWHERE.iter().any(|begin| text.starts_with(begin));
            (is_elsewhere || is_request(text)).then(|| Self { shown: shown(text) })
        };
        Self::in_secret(text).or_else(filler).or_else(request)
    }

    fn find(text: &'a str, is_variable: impl Fn(&str) -> bool) -> Option<Self> {
        let part = BRACES.iter().find_map(|(open, close)| enclosed(text, open, close));
        let part = part.or_else(|| WHOLE.iter().find_map(|(open, close)| whole(text, open, close)));
        let part =
            part.or_else(|| WHOLE.iter().find_map(|(open, close)| between(text, open, close)));
        let part = part.or_else(|| variable(text, is_variable)).or_else(|| reference(text))?;
        Some(Self { shown: shown(part) })
    }
}

/// What a field has: its name stands before it.
impl std::fmt::Display for Placeholder<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.shown {
            Some(shown) => write!(f, "has the placeholder `{shown}`, which was not replaced"),
            None => f.write_str("has a placeholder that was not replaced"),
        }
    }
}

/// A part in braces that begins with a name. What is no expression has to be one: other braces stand in random
/// texts by chance, with a letter or two between them.
fn enclosed<'a>(text: &'a str, open: &str, close: &str) -> Option<&'a str> {
    text.match_indices(open).find_map(|(start, _)| {
        let inner = &text[start + open.len()..];
        let inner = &inner[..inner.find(close)?];
        let name = inner.trim_start_matches([' ', '{', '-', '.', '"', '\'', '=']);
        let is_name = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_');
        let end = start + open.len() + inner.len() + close.len();
        let is_likely = ["{{", "${", "<%"].contains(&open)
            || (start, end) == (0, text.len())
            || name.len() > 2 && name.chars().all(is_of_name);
        // decK writes `${{ … }}`.
        let start = text[..start].strip_suffix('$').map_or(start, str::len);
        (is_name && is_likely && name.len() > 1).then(|| &text[start..end])
    })
}

/// The text itself, if all of it is enclosed. A hexadecimal number is none of a name: GUIDs have braces, too.
fn whole<'a>(text: &'a str, open: &str, close: &str) -> Option<&'a str> {
    let inner = text.strip_prefix(open)?.strip_suffix(close)?;
    let is_name = inner.starts_with(|first: char| first.is_ascii_alphabetic());
    let is_number = inner.contains(|letter: char| letter.is_ascii_digit())
        && inner.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    (is_name && !is_number && inner.chars().all(is_of_name)).then_some(text)
}

/// A part that encloses the name of a variable for a secret.
fn between<'a>(text: &'a str, open: &str, close: &str) -> Option<&'a str> {
    text.match_indices(open).find_map(|(start, _)| {
        let behind = &text[start + open.len()..];
        let name = &behind[..behind.find(close)?];
        is_of_secret(name).then(|| &text[start..start + open.len() + name.len() + close.len()])
    })
}

/// A variable of a shell: the whole text, or a part that is written as one.
fn variable(text: &str, is_variable: impl Fn(&str) -> bool) -> Option<&str> {
    /// PowerShell's `$env:NAME`.
    const SCOPE: &str = "env:";

    let name = |text: &str| {
        let is_of_it = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let end = text.find(|letter| !is_of_it(letter)).unwrap_or(text.len());
        if text.starts_with(|first: char| first.is_ascii_digit()) { 0 } else { end }
    };
    text.match_indices('$').find_map(|(start, _)| {
        let behind = &text[start + 1..];
        let scope = behind.get(..SCOPE.len()).filter(|scope| scope.eq_ignore_ascii_case(SCOPE));
        let scope = scope.map_or(0, str::len);
        let end = scope + name(&behind[scope..]);
        let is_whole = start == 0 && end == behind.len();
        let is_part = scope > 0 || is_variable(&behind[..end]);
        (end > scope && (is_whole || is_part)).then(|| &text[start..=start + end])
    })
}

/// Whether the name behind a `$` is one of a variable. In random texts, capitals stand there by chance.
fn is_variable(name: &str) -> bool {
    let is_plain = |part: &str| part.len() > 1 && part.bytes().all(|one| one.is_ascii_uppercase());
    is_of_secret(name) || name.contains('_') && name.split('_').all(is_plain)
}

/// Whether a name is one of a variable for a secret: `API_KEY`, `TOKEN_2`.
fn is_of_secret(name: &str) -> bool {
    let name = name.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '_');
    let last = name.rsplit('_').next().unwrap_or_default();
    is_in_capitals(name) && SECRETS.iter().any(|secret| secret.eq_ignore_ascii_case(last))
}

fn is_in_capitals(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_')
}

/// Whether a letter may stand in what braces enclose.
fn is_of_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || " _-./:#|@'\"()[]".contains(letter)
}

/// A place where the value is kept: `vault://…`, `op://…`.
fn reference(text: &str) -> Option<&str> {
    let (scheme, _) = text.split_once("://")?;
    let is_scheme = !scheme.is_empty()
        && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'+');
    is_scheme.then_some(text)
}

/// What may be shown of a part: its names, up to a value for the case that there is none.
fn shown(part: &str) -> Option<Cow<'_, str>> {
    let is_shell = part.starts_with("${") && !part.starts_with("${{");
    let ends = |letter: char| "|?=+,".contains(letter) || is_shell && "-:".contains(letter);
    let end = part.find(ends).unwrap_or(part.len());
    let names = &part[..end];
    let is_plain = names.len() <= SHOWN_MAX
        && names.is_ascii()
        && names.split(|letter: char| !letter.is_ascii_alphanumeric()).all(is_word);
    let text =
        if end == part.len() { names.into() } else { format!("{}…", names.trim_end()).into() };
    is_plain.then_some(text)
}

/// Whether letters and digits are a word. A value that somebody has made has digits among its letters, or no end.
fn is_word(text: &str) -> bool {
    let letters = text.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let is_short = text.len() <= 24 && text.len() - letters.len() <= 4;
    is_short && !letters.contains(|letter: char| letter.is_ascii_digit())
}

/// Whether a text asks for another one, or is a variable's name, with words among it that nobody can list: those of a
/// partner or a product. What somebody has made is in none.
fn is_request(text: &str) -> bool {
    /// Names have some letters and digits in no order, too: `k8s`, `b2b`.
    const ODD_BYTES_MAX: usize = 6;

    let spaced = spaced(text);
    let odd: usize = spaced.split(' ').filter(|word| !is_word(word)).map(str::len).sum();
    let words =
        spaced.split(' ').map(|word| word.trim_end_matches(|end: char| end.is_ascii_digit()));
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    let has = |known: &[&str]| words.iter().any(|word| known.contains(word));
    let is_phrase = words.windows(2).any(|two| {
        ["change", "replace"].contains(&two[0]) && ["me", "it", "this", "with"].contains(&two[1])
    });
    let is_masked = words.iter().any(|word| word.len() > 4 && word.bytes().all(|one| one == b'x'));
    let first =
        words.first().is_some_and(|word| ["insert", "enter", "replace", "fill"].contains(word));
    let is_for_secret = first || has(&["your"]) || words.last() == Some(&"here");
    let mut names = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let is_variable = names.any(|name| name.trim_matches('_').contains('_') && is_of_secret(name));
    let asks =
        has(&MARKS) || is_phrase || is_masked || is_variable || is_for_secret && has(&SECRETS);
    asks && odd <= ODD_BYTES_MAX
}

/// The words of a text in small letters, with spaces between them: `yourApiKey` has three.
fn spaced(text: &str) -> String {
    let mut spaced = String::with_capacity(text.len() + 8);
    let mut is_small = false;
    for letter in text.chars() {
        if is_small && letter.is_ascii_uppercase() {
            spaced.push(' ');
        }
        is_small = letter.is_ascii_lowercase();
        spaced.push(if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { ' ' });
    }
    spaced
}

/// Whether a text consists of words that ask for another one, with digits behind them at most.
fn is_filler(text: &str) -> bool {
    let text = text.trim_matches(|letter: char| !letter.is_ascii_alphanumeric());
    let text = text.to_ascii_lowercase();
    let words =
        text.split(|letter: char| !letter.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    let words: Vec<_> = words.collect();
    let letters: usize = words.iter().map(|word| word.len()).sum();
    // Among many digits, words may stand by chance.
    let has_few_others = text.len() - letters <= letters;
    let is_asking = words.iter().any(|word| is_made_of(word, true));
    has_few_others && is_asking && words.iter().all(|word| is_made_of(word, false))
}

/// Whether known words, one behind the other, make this one; with `is_asking`, one of them asks for another text.
fn is_made_of(word: &str, is_asking: bool) -> bool {
    // For each end, whether words lead there, and whether one of them asks.
    let mut ends = vec![(false, false); word.len() + 1];
    ends[0].0 = true;
    for start in 0..word.len() {
        let (is_reached, has_asked) = ends[start];
        let asking = MARKS.iter().chain(&FILLERS).map(|word| (word, true));
        let known = asking.chain(OTHERS.iter().map(|word| (word, false)));
        for (known, asks) in
            known.filter(|(known, _)| is_reached && word[start..].starts_with(**known))
        {
            let end = &mut ends[start + known.len()];
            *end = (true, end.1 || has_asked || asks);
        }
        if is_reached && word[start..].bytes().all(|byte| byte == b'x') && word.len() - start >= 3 {
            return true;
        }
    }
    ends.last().is_some_and(|(is_reached, has_asked)| *is_reached && (*has_asked || !is_asking))
}

#[cfg(test)]
#[path = "placeholder_tests.rs"]
mod tests;
