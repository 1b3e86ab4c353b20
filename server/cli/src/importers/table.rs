//! API keys in a table: CSV, as people write it and spreadsheets save it.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use tollgate_config::{Issue, Issues, Report};

use super::keys::{KEYS_MAX, Key, Keys, Of, bounded, judge};

/// Bytes of a file.
const BYTES_MAX: u64 = 512 << 20;

/// Digits that a spreadsheet keeps of a number.
const DIGITS_KEPT: usize = 15;

/// Headings that a file may have, in any case and order.
const HEADINGS: [&str; 8] =
    ["key", "client", "name", "user", "tier", "roles", "scopes", "expires_seconds"];

/// The keys of a file of lines with values. Spreadsheets write some with `;` or tabs between the values, or
/// a mark at their beginning.
///
/// # Errors
/// Everything that is wrong, by line; never with a key.
pub(crate) fn csv_keys(file: &Path, takes_placeholders: bool) -> Result<Keys, Report> {
    let source = file.display().to_string();
    let text = read_text(file).map_err(|why| Issue::with_file(&source, why))?;
    let (delimiter, start) = form(&text);
    let mut places = Places::new(&text);
    let top = places.line(start as u64);
    let mut lines = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .flexible(true)
        .trim(csv::Trim::All)
        .from_reader(&text.as_bytes()[start..]);
    let headings = lines.headers().map(headings).unwrap_or_default();
    let mut issues = Issues::default();
    for why in judge_headings(&headings) {
        issues.push(Issue::with_file(&source, format!("line {top}: {why}")));
    }
    if let Some(report) = issues.into_report() {
        return Err(report);
    }
    let (mut keys, mut issues) = (Vec::new(), Issues::default());
    for record in lines.records() {
        let record = record.map_err(|error| Issue::with_file(&source, error.to_string()))?;
        // Below a table, spreadsheets save rows that were used once.
        if record.iter().all(str::is_empty) {
            continue;
        }
        let line = record.position().map_or(0, |at| places.line(start as u64 + at.byte()));
        let read = of_line(&headings, &record);
        match read.and_then(|key| judge(&key, takes_placeholders).map(|()| key)) {
            Ok(key) => keys.push(Key { line, ..key }),
            Err(why) => {
                issues.push_with(|| Issue::with_file(&source, format!("line {line}: {why}")));
            }
        }
        if keys.len() > KEYS_MAX {
            break;
        }
    }
    bounded(&source, &keys, &mut issues);
    let notes = doubt(&keys).into_iter().collect();
    issues.into_report().map_or(Ok(Keys { keys, notes }), Err)
}

/// The text of a file or a pipe, whose first mark may say that it is UTF-16, as some spreadsheets write it.
fn read_text(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    read.map_err(|error| format!("it cannot be read: {error}"))?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(format!("it is longer than {} MiB", BYTES_MAX >> 20));
    }
    let units = |of: fn([u8; 2]) -> u16| {
        let units = bytes[2..].chunks_exact(2).map(|pair| of([pair[0], pair[1]]));
        let text = char::decode_utf16(units).collect::<Result<String, _>>();
        text.map_err(|_| "it is no text in UTF-16, as its first mark says".to_owned())
    };
    match bytes.as_slice() {
        [0xff, 0xfe, ..] => units(u16::from_le_bytes),
        [0xfe, 0xff, ..] => units(u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest),
        all => utf8(all),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
        let before = &bytes[..error.valid_up_to()];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        format!("line {line}: this is no text in UTF-8: save the file as `CSV UTF-8`")
    })
}

/// What stands between values, and where the headings begin. Before them, a spreadsheet may say the one in a
/// line of its own: `sep=;`.
fn form(text: &str) -> (u8, usize) {
    const SAID: &str = "sep=";

    let begin = text.trim_start_matches(['\r', '\n']);
    let said = begin.strip_prefix(SAID).and_then(|rest| rest.bytes().next());
    if let Some(sign) = said.filter(|sign| b",;\t|".contains(sign)) {
        return (sign, text.len() - begin.len() + SAID.len() + 1);
    }
    let first = begin.split(['\r', '\n']).next().unwrap_or_default();
    let count = |sign: u8| first.bytes().filter(|byte| *byte == sign).count();
    (*b",;\t".iter().max_by_key(|sign| count(**sign)).unwrap_or(&b','), 0)
}

/// The headings, without columns at the end that have none.
fn headings(line: &csv::StringRecord) -> Vec<String> {
    let heading = |text: &str| text.to_ascii_lowercase().replace([' ', '-'], "_");
    let mut headings: Vec<_> = line.iter().map(heading).collect();
    while headings.last().is_some_and(String::is_empty) {
        headings.pop();
    }
    headings
}

/// What is wrong with them, in other words than theirs: where they are missing, keys stand in their place.
fn judge_headings(headings: &[String]) -> Vec<String> {
    let mut wrong = Vec::new();
    for (index, heading) in headings.iter().enumerate() {
        let column = index + 1;
        if !HEADINGS.contains(&heading.as_str()) {
            let known = HEADINGS.join(", ");
            wrong.push(format!("value {column} is no heading; there are {known}"));
        } else if headings[..index].contains(heading) {
            wrong.push(format!("value {column} is a heading that is there before"));
        }
    }
    for wanted in ["key", "client"] {
        if !headings.iter().any(|heading| heading == wanted) {
            wrong.push(format!("a heading `{wanted}` is missing"));
        }
    }
    wrong
}

fn of_line(headings: &[String], record: &csv::StringRecord) -> Result<Key, String> {
    let (mut key, mut of, mut wrong) = (String::new(), Of::default(), None);
    for (heading, value) in headings.iter().zip(record) {
        // So a spreadsheet is told that a number is a text.
        let text = value.strip_prefix("=\"").and_then(|value| value.strip_suffix('"'));
        let value = text.unwrap_or(value);
        let between = |sign: char| sign.is_whitespace() || ",;".contains(sign);
        let words =
            || value.split(between).filter(|word| !word.is_empty()).map(str::to_owned).collect();
        match heading.as_str() {
            // Nothing of it is told: it may be other lines with their keys.
            _ if value.contains(['\n', '\r']) => {
                wrong = Some(format!("`{heading}` has a line break: is a quote not closed?"));
            }
            "expires_seconds" if value.is_empty() => {}
            "expires_seconds" => match seconds(value) {
                Some(seconds) => of.expires_seconds = seconds,
                None => wrong = Some("`expires_seconds` is no number".to_owned()),
            },
            _ if is_shortened(value) => {
                wrong = Some(format!(
                    "`{heading}` is a number that a spreadsheet has shortened: make the column text there"
                ));
            }
            "key" => value.clone_into(&mut key),
            "client" => value.clone_into(&mut of.client),
            "name" => value.clone_into(&mut of.name),
            "user" => value.clone_into(&mut of.user),
            "tier" => value.clone_into(&mut of.tier),
            "roles" => of.roles = words(),
            _ => of.scopes = words(),
        }
    }
    let has_others = record.iter().skip(headings.len()).any(|value| !value.is_empty());
    let why = if record.len() < headings.len() || has_others {
        "has another number of values than the first line".to_owned()
    } else if let Some(wrong) = wrong {
        wrong
    } else if key.is_empty() {
        "has no `key`".to_owned()
    } else if of.client.is_empty() {
        "has no `client`: whose key is it?".to_owned()
    } else {
        return Ok(Key { line: 0, key, of });
    };
    Err(of.told(&why))
}

/// A whole number, which spreadsheets may write as `86400.0` or `8.64E+04`.
fn seconds(text: &str) -> Option<u64> {
    /// Beyond it, such a number is not exact.
    const EXACT_MAX: f64 = 9e15;

    let number = || text.parse().ok().filter(|number: &f64| number.fract() == 0.0);
    let whole = || number().filter(|number| (0.0..EXACT_MAX).contains(number));
    text.parse().ok().or_else(|| whole().map(|number| number as u64))
}

/// Whether a text is a long number as a spreadsheet shows it: `1.23457E+15`.
fn is_shortened(text: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.split_once("E+").is_some_and(|(number, power)| {
        is_number(power) && is_number(&number.replacen(['.', ','], "", 1))
    })
}

/// What a spreadsheet may have done to keys that are numbers: zeros before them go, and digits behind the
/// fifteenth become zeros.
fn doubt(keys: &[Key]) -> Option<String> {
    let is_number = |key: &&str| key.bytes().all(|byte| byte.is_ascii_digit());
    let numbers = || keys.iter().map(|key| key.key.as_str()).filter(is_number);
    let first = numbers().next()?.len();
    let is_cut =
        numbers().any(|key| key.len() != first) && !numbers().any(|key| key.starts_with('0'));
    let mut long = numbers().filter(|key| key.len() > DIGITS_KEPT).peekable();
    let is_rounded = long.peek().is_some()
        && long.all(|key| key.bytes().skip(DIGITS_KEPT).all(|digit| digit == b'0'));
    (is_cut || is_rounded).then(|| {
        "some keys are numbers that a spreadsheet may have changed: compare them with the original, and \
         make the column text there"
            .to_owned()
    })
}

/// Lines of a text's records. The reader passes over blank lines, and says where they began.
struct Places<'a> {
    text: &'a [u8],
    /// Where the last record begins, and on which line.
    last: (usize, u64),
}

impl<'a> Places<'a> {
    fn new(text: &'a str) -> Self {
        Self { text: text.as_bytes(), last: (0, 1) }
    }

    /// The line of the first record from a byte on, which is not before the last one.
    fn line(&mut self, from: u64) -> u64 {
        let (start, line) = self.last;
        let from = usize::try_from(from).unwrap_or(usize::MAX).clamp(start, self.text.len());
        let is_end = |byte: &&u8| b"\r\n".contains(*byte);
        let begin = from + self.text[from..].iter().take_while(is_end).count();
        let passed = &self.text[start..begin];
        // Lines end with `\n`, `\r\n`, or `\r` alone.
        let pairs = passed.windows(2).filter(|two| *two == b"\r\n").count();
        let ends = passed.iter().filter(is_end).count() - pairs;
        self.last = (begin, line + ends as u64);
        self.last.1
    }
}

#[cfg(test)]
#[path = "table_tests.rs"]
mod tests;
