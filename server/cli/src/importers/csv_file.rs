//! API keys in a table: CSV, as people write it and spreadsheets save it.

use std::collections::BTreeSet;
use std::io::{Read as _, Take};
use std::path::Path;

use tollgate_admin_api::keys::parse_secret;
use tollgate_config::{Issue, Issues, Report, did_you_mean, excerpt};

use super::keys::{KEYS_MAX, KeyEntry, KeyFile, KeyMetadata};
use super::missing::{is_missing, may_be_missing};
use super::restriction::{Restriction, Validity, networks};
use super::text_file::read_text;

/// Bytes of a file.
const BYTES_MAX: u64 = 512 << 20;

/// Bytes of a row. A parsed row can take many times its size.
const ROW_BYTES_MAX: usize = 1 << 20;

/// Invalid rows after which the rest of a file is not read. A report shows fewer.
const INVALID_ROWS_MAX: usize = 1_000;

/// Digits that a spreadsheet keeps of a number.
const SIGNIFICANT_DIGITS: usize = 15;

/// Headings of the columns that are imported, in any case and order.
const HEADINGS: [&str; 9] =
    ["key", "sha256", "client", "name", "user", "tier", "roles", "scopes", "expires_seconds"];

/// Headings that other systems give a key's hash, without saying which hash it is.
const HASH_HEADINGS: [&str; 5] = ["hash", "key_hash", "hashed_key", "token_hash", "api_key_hash"];

/// Reads the keys of a CSV file. Spreadsheets may use `;` or tabs as the delimiter, and add a BOM.
/// `now` is the Unix time.
///
/// # Errors
/// Everything that is wrong, by line; never with a key.
pub(crate) fn csv_keys(file: &Path, allow_placeholders: bool, now: u64) -> Result<KeyFile, Report> {
    let source = file.display().to_string();
    let text = read_text(file, BYTES_MAX).map_err(|reason| Issue::with_file(&source, reason))?;
    let (delimiter, start) = detect_delimiter(&text[..text.floor_char_boundary(ROW_BYTES_MAX)]);
    let mut counter = LineCounter::new(&text);
    let top = counter.line(start as u64);
    let mut lines = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .trim(csv::Trim::All)
        .from_reader(text.as_bytes()[start..].take(0));
    let at_line = |line, reason| Issue::with_file(&source, format!("line {line}: {reason}"));
    let mut record = csv::StringRecord::new();
    read_row(&mut lines, &mut record).map_err(|reason| at_line(top, reason))?;
    let mut headings = headings(&record);
    let guess = guess_hash_column(&mut headings);
    let mut issues = Issues::default();
    for reason in validate_headings(&headings) {
        issues.push(at_line(top, reason));
    }
    if let Some(report) = issues.into_report() {
        return Err(report);
    }
    let (mut imported, mut issues) = (KeyFile::default(), Issues::default());
    imported.notes.extend(guess.map(|note| format!("line {top}: {note}")));
    let others = other_columns(&headings);
    imported.notes.extend(others.iter().map(|column| format!("line {top}: {}", column.note())));
    let mut invalid = 0;
    while imported.keys.len() <= KEYS_MAX {
        let line = counter.line(start as u64 + lines.position().byte());
        if !read_row(&mut lines, &mut record).map_err(|reason| at_line(line, reason))? {
            break;
        }
        // Below a table, spreadsheets save rows that were used once.
        if record.iter().all(str::is_empty) {
            continue;
        }
        let added = parse_row(&headings, &record).and_then(|key| {
            let key = restrict(KeyEntry { line, ..key }, &others, &record, now, &mut imported)?;
            key.into_iter().try_for_each(|key| imported.add(key, allow_placeholders))
        });
        if let Err(reason) = added {
            issues.push_with(|| at_line(line, reason));
            invalid += 1;
        }
        if invalid == INVALID_ROWS_MAX {
            issues.mark_partial();
            break;
        }
    }
    imported.notes.extend(mangled_keys_note(&imported.keys));
    imported.finish(&source, issues)
}

/// Reads the next row into `record`; false at the end of the file.
fn read_row(
    lines: &mut csv::Reader<Take<&[u8]>>,
    record: &mut csv::StringRecord,
) -> Result<bool, String> {
    lines.get_mut().set_limit(ROW_BYTES_MAX as u64 + 1);
    let read = lines.read_record(record);
    if lines.get_ref().limit() == 0 {
        return Err(format!(
            "the row is longer than {} MiB; check that the file is CSV and has no unclosed quote",
            ROW_BYTES_MAX >> 20
        ));
    }
    read.map_err(|error| error.to_string())
}

/// A column that is none of [`HEADINGS`].
struct OtherColumn<'a> {
    index: usize,
    heading: &'a str,
    restriction: Option<Restriction>,
}

impl OtherColumn<'_> {
    fn note(&self) -> String {
        let effect = match self.restriction {
            Some(Restriction::Expiry) => "is imported as each key's expiry time".to_owned(),
            Some(Restriction::Addresses) => "is imported as each key's networks".to_owned(),
            Some(Restriction::UsesLeft) => {
                "is only used to skip keys without uses; give the others credits to limit them"
                    .to_owned()
            }
            Some(_) => "is only used to skip inactive keys".to_owned(),
            None => match did_you_mean(self.heading, HEADINGS) {
                Some(help) => format!("is ignored; {help}"),
                None => "is ignored".to_owned(),
            },
        };
        match self.heading {
            "" => format!("column {} has no heading and {effect}", self.index + 1),
            heading => format!("column `{}` {effect}", excerpt(heading)),
        }
    }
}

fn other_columns(headings: &[String]) -> Vec<OtherColumn<'_>> {
    let all = headings.iter().map(String::as_str).enumerate();
    all.filter(|(_, heading)| !HEADINGS.contains(heading))
        .map(|(index, heading)| OtherColumn {
            index,
            heading,
            restriction: Restriction::of(heading),
        })
        .collect()
}

/// Applies a row's other columns to its key; `None` if they make it inactive.
fn restrict(
    mut key: KeyEntry,
    others: &[OtherColumn<'_>],
    record: &csv::StringRecord,
    now: u64,
    imported: &mut KeyFile,
) -> Result<Option<KeyEntry>, String> {
    let mut inactive = None;
    for OtherColumn { index, heading, restriction } in others {
        let (value, heading) = (record.get(*index).unwrap_or_default(), excerpt(heading));
        if value.contains(['\n', '\r']) {
            let note =
                format!("column `{heading}` spans several lines; check for an unclosed quote");
            imported.notes.push(key.note(&note));
        }
        if *restriction == Some(Restriction::Enabling) && may_be_missing(value) {
            let note = format!("`{value}` in `{heading}` is read as empty, so the key is active");
            imported.note_once(key.line, note);
        }
        match restriction.map_or(Ok(Validity::Active), |it| it.validity(value, now)) {
            Ok(Validity::Active) => {}
            Ok(Validity::ActiveFor(seconds)) => key.expire_within(seconds),
            Ok(Validity::Blocked) if *restriction == Some(Restriction::Addresses) => {
                match networks(value).filter(|_| key.metadata.allow_from.is_empty()) {
                    Some(networks) => key.metadata.allow_from = networks,
                    None => {
                        inactive = Some(format!(
                            "column `{heading}` must be the row's only list of addresses and networks"
                        ));
                    }
                }
            }
            Ok(Validity::Blocked) => {
                inactive = Some(format!("column `{heading}` marks the key as inactive"));
            }
            Ok(Validity::Expired) => {
                inactive = Some(format!("the expiry time in column `{heading}` has passed"));
            }
            Err(reason) => return Err(key.metadata.with_client(&format!("`{heading}` {reason}"))),
        }
    }
    let Some(reason) = inactive else { return Ok(Some(key)) };
    imported.skip(&key, &reason);
    Ok(None)
}

/// The delimiter and the offset of the headings. A spreadsheet may declare the delimiter on a line
/// before them: `sep=;`.
fn detect_delimiter(text: &str) -> (u8, usize) {
    const SEP_PREFIX: &str = "sep=";

    let begin = text.trim_start_matches(['\r', '\n']);
    let declared = begin.strip_prefix(SEP_PREFIX).and_then(|rest| rest.bytes().next());
    if let Some(sign) = declared.filter(|sign| b",;\t|".contains(sign)) {
        return (sign, text.len() - begin.len() + SEP_PREFIX.len() + 1);
    }
    let first = begin.split(['\r', '\n']).next().unwrap_or_default();
    let count = |sign: u8| first.bytes().filter(|byte| *byte == sign).count();
    (*b",;\t".iter().max_by_key(|sign| count(**sign)).unwrap_or(&b','), 0)
}

/// The headings, without columns at the end that have none.
fn headings(line: &csv::StringRecord) -> Vec<String> {
    let heading = |text: &str| text.trim().to_ascii_lowercase().replace([' ', '-'], "_");
    let mut headings: Vec<_> = line.iter().map(heading).collect();
    while headings.last().is_some_and(String::is_empty) {
        headings.pop();
    }
    headings
}

/// Takes a column of hashes as `sha256` if the file has no better source of keys. Returns a note.
fn guess_hash_column(headings: &mut [String]) -> Option<String> {
    if headings.iter().any(|heading| heading == "key" || heading == "sha256") {
        return None;
    }
    let heading = headings.iter_mut().find(|it| HASH_HEADINGS.contains(&it.as_str()))?;
    let note = format!(
        "guessing that column `{heading}` has the SHA-256 of each whole key; try one key after the \
         import, because a salted hash matches none, or name the column `sha256` if you are sure"
    );
    "sha256".clone_into(heading);
    Some(note)
}

/// Errors in the headings, without quoting unknown ones: if the header row is missing, they are keys.
fn validate_headings(headings: &[String]) -> Vec<String> {
    let mut errors = Vec::new();
    let mut seen = BTreeSet::new();
    for (index, heading) in headings.iter().enumerate() {
        if HEADINGS.contains(&heading.as_str()) && !seen.insert(heading) {
            errors.push(format!("duplicate heading `{heading}` in column {}", index + 1));
        }
    }
    let has = |name: &str| headings.iter().any(|heading| heading == name);
    let valid = HEADINGS.join(", ");
    if !has("key") && !has("sha256") {
        errors.push(format!("missing column `key` or `sha256`; supported columns: {valid}"));
    }
    if !has("client") {
        errors.push(format!("missing column `client`; supported columns: {valid}"));
    }
    errors
}

fn parse_row(headings: &[String], record: &csv::StringRecord) -> Result<KeyEntry, String> {
    let mut key = "";
    let mut sha256 = "";
    let mut metadata = KeyMetadata::default();
    let mut error = None;
    for (heading, value) in headings.iter().zip(record) {
        // Spreadsheets use this form to keep a number as text.
        let text = value.strip_prefix("=\"").and_then(|value| value.strip_suffix('"'));
        let value = text.unwrap_or(value);
        let between = |sign: char| sign.is_whitespace() || ",;".contains(sign);
        let words =
            || value.split(between).filter(|word| !word.is_empty()).map(str::to_owned).collect();
        match heading.as_str() {
            other if !HEADINGS.contains(&other) => {}
            // Do not quote the value: it may hold other lines and their keys.
            _ if value.contains(['\n', '\r']) => {
                error =
                    Some(format!("`{heading}` contains a line break; check for an unclosed quote"));
            }
            "expires_seconds" if value.is_empty() || may_be_missing(value) => {}
            "expires_seconds" => match seconds(value) {
                Some(seconds) => metadata.expires_seconds = seconds,
                None => error = Some("`expires_seconds` must be a whole number".to_owned()),
            },
            _ if is_scientific(value) => {
                error = Some(format!(
                    "`{heading}` is in scientific notation, so digits were lost; format the \
                     column as text in the spreadsheet and export it again"
                ));
            }
            "key" => key = value,
            "sha256" if is_missing(value) => {}
            "sha256" => sha256 = value,
            "client" => value.clone_into(&mut metadata.client),
            "name" => value.clone_into(&mut metadata.name),
            "user" => value.clone_into(&mut metadata.user),
            "tier" => value.clone_into(&mut metadata.tier),
            "roles" => metadata.roles = words(),
            _ => metadata.scopes = words(),
        }
    }
    if is_missing(key) && !sha256.is_empty() {
        key = "";
    }
    let has_others = record.iter().skip(headings.len()).any(|value| !value.is_empty());
    let reason = if record.len() < headings.len() || has_others {
        format!("expected {} columns as in the header row, found {}", headings.len(), record.len())
    } else if let Some(error) = error {
        error
    } else {
        match parse_secret(key, sha256) {
            Err(reason) => reason,
            Ok(_) if metadata.client.is_empty() => "`client` must not be empty".to_owned(),
            Ok(key) => return Ok(KeyEntry { line: 0, key, metadata }),
        }
    };
    Err(metadata.with_client(&reason))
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
fn is_scientific(text: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.split_once("E+").is_some_and(|(number, power)| {
        is_number(power) && is_number(&number.replacen(['.', ','], "", 1))
    })
}

/// Warns if a spreadsheet may have altered numeric keys: it drops leading zeros, and zeroes digits
/// after the fifteenth.
fn mangled_keys_note(keys: &[KeyEntry]) -> Option<String> {
    let is_number = |key: &&str| !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_digit());
    let numbers = || keys.iter().map(KeyEntry::text).filter(is_number);
    let first = numbers().next()?.len();
    let is_cut =
        numbers().any(|key| key.len() != first) && !numbers().any(|key| key.starts_with('0'));
    let mut long = numbers().filter(|key| key.len() > SIGNIFICANT_DIGITS).peekable();
    let is_rounded = long.peek().is_some()
        && long.all(|key| key.bytes().skip(SIGNIFICANT_DIGITS).all(|digit| digit == b'0'));
    (is_cut || is_rounded).then(|| {
        "a spreadsheet may have rounded numeric keys or removed their leading zeros; compare them \
         with the originals, and format the `key` column as text"
            .to_owned()
    })
}

/// Finds the line numbers of records. The CSV reader skips blank lines but reports the offset where
/// they began.
struct LineCounter<'a> {
    text: &'a [u8],
    /// Where the last record begins, and on which line.
    last: (usize, u64),
}

impl<'a> LineCounter<'a> {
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
#[path = "csv_file_tests.rs"]
mod tests;
