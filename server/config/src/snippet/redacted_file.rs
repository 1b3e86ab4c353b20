//! Classifies every character of a file as shown or hidden, and cuts lines out of it.
//!
//! After a syntax error nobody can tell which key a value belongs to, so only punctuation and known
//! keys are shown.

use std::ops::Range;
use std::sync::LazyLock;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Span};
use tollgate_core::plan::is_unprintable;

use super::policy::{KnownKeys, Scope, is_harmless, is_suspect, is_suspect_key};
use super::{AnnotatedIssue, REDACTED, SourceLine};
use crate::report::{Issue, excerpt};

/// The characters of a line that are shown on each side of a position.
const CONTEXT_CHARS: usize = 100;

static KEYS: LazyLock<KnownKeys> = LazyLock::new(KnownKeys::new);

/// A file whose lines can be quoted.
pub(super) struct RedactedFile {
    chars: Vec<char>,
    /// One for each character.
    classes: Vec<Class>,
    /// The index at which each line starts.
    lines: Vec<usize>,
    /// In the order of the file.
    scalars: Vec<Scalar>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    /// Punctuation or white space outside of scalars.
    Syntax,
    Shown,
    Hidden,
    Comment,
}

struct Scalar {
    chars: Range<usize>,
    /// The text, if a message must not quote it.
    secret: Option<String>,
    /// Whether the text itself looks like a secret, whatever its place.
    is_suspect: bool,
}

/// A collection that has not ended.
struct Frame {
    scope: Scope,
    is_mapping: bool,
    /// The nearest key above the collection.
    parent: String,
    /// The key that was read last; in a list, `parent`.
    key: String,
    /// The scope of the next value, once its key has been read.
    value: Option<Scope>,
}

impl RedactedFile {
    pub(super) fn new(text: &str) -> Self {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let chars: Vec<_> = text.chars().collect();
        let breaks = chars.iter().enumerate().filter(|(_, c)| **c == '\n');
        let lines = [0].into_iter().chain(breaks.map(|(at, _)| at + 1)).collect();
        let classes = vec![Class::Syntax; chars.len()];
        let mut file = Self { chars, classes, lines, scalars: Vec::new() };
        if text.contains('\0') || file.classify_scalars(&text, &KEYS).is_none() {
            file.classes.fill(Class::Syntax);
            file.scalars.clear();
        }
        file.classify_rest(&KEYS);
        file
    }

    /// `None` if the issue has no position in this file.
    pub(super) fn annotate(&self, issue: &Issue) -> Option<AnnotatedIssue> {
        let mut line = self.line(issue.line as usize)?;
        let mut at = (line.start + (issue.column as usize).saturating_sub(1)).min(line.end);
        let (mut issue, mut quoted) = (issue.clone(), 0..0);
        if let Ok(index) = self.scalars.binary_search_by_key(&at, |scalar| scalar.chars.start) {
            // A section that the file lacks has the position of the first key, which is unrelated.
            let key: String = self.chars[self.scalars[index].chars.clone()].iter().collect();
            let key = key.trim_matches(['"', '\'']);
            let is_unrelated = index == 0 && !issue.path.is_empty() && !issue.path.contains(key);
            self.scalars[index].redact(&mut issue);
            if is_unrelated {
                return Some(AnnotatedIssue { issue, line: None });
            }
            // Hiding what the message quotes would protect nothing.
            if issue.message.contains(&format!("`{key}`")) {
                quoted = self.scalars[index].chars.clone();
            }
        }
        let classes = &self.classes[line.clone()];
        line.end = line.start + classes.partition_point(|class| *class != Class::Comment);
        at = at.min(line.end);
        Some(AnnotatedIssue { issue, line: Some(self.quote(line, at, &quoted)) })
    }

    /// The part of `line` around `at`. The characters in `quoted` are shown in any case.
    fn quote(&self, line: Range<usize>, at: usize, quoted: &Range<usize>) -> SourceLine {
        let start = at.saturating_sub(CONTEXT_CHARS).max(line.start);
        let end = (at + CONTEXT_CHARS).min(line.end);
        let mut text = String::from(if start > line.start { "..." } else { "" });
        let (mut next, mut span) = (start, None);
        for run in self.classes[start..end].chunk_by(|a, b| a == b && *a != Class::Syntax) {
            let (chars, before) = (next..next + run.len(), text.len());
            next = chars.end;
            if run[0] == Class::Hidden && chars != *quoted {
                text.push_str(REDACTED);
            } else {
                let printable =
                    |c: &char| if *c != '\t' && is_unprintable(*c) { '\u{fffd}' } else { *c };
                text.extend(self.chars[chars.clone()].iter().map(printable));
            }
            if chars.contains(&at) {
                span = Some(before..text.len());
            }
        }
        let span = span.unwrap_or(text.len()..text.len());
        text.truncate(text.trim_end().len().max(span.end));
        text.push_str(if end < line.end { "..." } else { "" });
        SourceLine { text, span }
    }

    /// The characters of a line, counted from 1, without its line break.
    fn line(&self, number: usize) -> Option<Range<usize>> {
        let start = *self.lines.get(number.checked_sub(1)?)?;
        Some(start..self.lines.get(number).map_or(self.chars.len(), |next| next - 1))
    }

    /// `None` on a syntax error.
    fn classify_scalars(&mut self, text: &str, keys: &KnownKeys) -> Option<()> {
        let mut frames: Vec<Frame> = Vec::new();
        let mut parser = Parser::new_from_str(text);
        while let Some(next) = parser.next_event() {
            let (event, span) = next.ok()?;
            let text = match &event {
                Event::Scalar(text, ..) => &**text,
                Event::Alias(_) | Event::SequenceStart(..) | Event::MappingStart(..) => "",
                Event::SequenceEnd | Event::MappingEnd => {
                    frames.pop();
                    continue;
                }
                Event::StreamEnd => break,
                _ => continue,
            };
            let (scope, is_key) = frames
                .last_mut()
                .map_or((Scope::Section, false), |frame| frame.advance(text, keys));
            match event {
                Event::Scalar(_, style, anchor, ref tag) => {
                    // An alias may use the value as a secret; a tag may be a password's start.
                    let scope = if anchor > 0 && scope.shows("a") { Scope::Unknown } else { scope };
                    let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
                    let is_simple = !is_block && tag.is_none() && (anchor == 0 || !text.is_empty());
                    let is_shown = if is_key { keys.shows(scope, text) } else { scope.shows(text) };
                    let is_suspect = if is_key { is_suspect_key(text) } else { is_suspect(text) };
                    let is_secret = is_suspect || !(is_shown || is_key || scope == Scope::Unknown);
                    let chars = self.extent(span, text);
                    // In `{secret: abc,def}`, the end of the value is a key without a colon.
                    let is_stray = is_key && self.next_visible(chars.end) != Some(':');
                    self.classify(chars.clone(), is_simple && is_shown && !is_stray);
                    let secret = is_secret.then(|| text.to_owned());
                    self.scalars.extend((!text.is_empty()).then_some(Scalar {
                        chars,
                        secret,
                        is_suspect,
                    }));
                }
                Event::Alias(_) => self.classify(self.extent(span, ""), true),
                _ => {
                    let scope = if is_key { Scope::Unknown } else { scope };
                    let is_mapping = matches!(event, Event::MappingStart(..));
                    frames.push(Frame::new(scope, is_mapping, frames.last()));
                }
            }
        }
        Some(())
    }

    /// The characters of a scalar with this text. The parser's span may include a comment.
    fn extent(&self, span: Span, text: &str) -> Range<usize> {
        let index = |marker: Marker| {
            let line = self.line(marker.line());
            line.map_or(self.chars.len(), |line| (line.start + marker.col()).min(line.end))
        };
        let (start, end) = (index(span.start), index(span.end));
        let mut hashes = (start..end).filter(|at| self.chars[*at] == '#');
        let comment = hashes.nth(text.matches('#').count());
        let end = comment.filter(|_| span.start.line() == span.end.line()).unwrap_or(end);
        start..(start..end).rfind(|at| !self.chars[*at].is_whitespace()).map_or(start, |at| at + 1)
    }

    /// Shows or hides a scalar. One that spans lines may have swallowed other keys, and a string
    /// inside one, as in a policy, may be a secret: both are always hidden.
    fn classify(&mut self, range: Range<usize>, is_shown: bool) {
        let (chars, classes) = (&self.chars[range.clone()], &mut self.classes[range]);
        let is_shown = is_shown && !chars.contains(&'\n');
        classes.fill(if is_shown { Class::Shown } else { Class::Hidden });
        let mut inner = 1..chars.len().saturating_sub(1);
        if let Some(quote) = inner.find(|at| matches!(chars[*at], '"' | '\'')) {
            classes[quote..].fill(Class::Hidden);
        }
    }

    /// Classifies the comments and words that are not part of a scalar.
    fn classify_rest(&mut self, keys: &KnownKeys) {
        let is_delimiter = |c: char| " \t\n,{}[]\"'".contains(c);
        let (mut start, count) = (0, self.chars.len());
        while start < count {
            let is_end =
                |at: &usize| self.classes[*at] != Class::Syntax || is_delimiter(self.chars[*at]);
            let mut end = (start..count).find(is_end).unwrap_or(count);
            let word: String = self.chars[start..end].iter().collect();
            let stem = word.strip_suffix(':').unwrap_or(&word);
            if word.starts_with('#') {
                end = (start..count).find(|at| self.chars[*at] == '\n').unwrap_or(count);
                self.classes[start..end].fill(Class::Comment);
            } else if !matches!(stem, "" | "-" | "---" | "?" | "|" | "|-" | ">" | ">-" | "$") {
                let has_colon = stem != word || self.chars[end..].starts_with(&['"', ':']);
                let is_anchor = word.starts_with('&')
                    && !self.scalars.is_empty()
                    && matches!(self.next_visible(end), Some('{' | '['));
                let is_shown = (has_colon && keys.contains(stem)) || is_anchor || is_harmless(stem);
                self.classify(start..end - (word.len() - stem.len()), is_shown);
            }
            start = end.max(start + 1);
        }
    }

    fn next_visible(&self, from: usize) -> Option<char> {
        self.chars[from..].iter().copied().find(|c| !c.is_whitespace())
    }
}

impl Frame {
    fn new(scope: Scope, is_mapping: bool, outer: Option<&Self>) -> Self {
        let parent = outer.map(|outer| outer.key.clone()).unwrap_or_default();
        let scope = if is_mapping { scope } else { scope.of_elements() };
        Self { scope, is_mapping, key: parent.clone(), parent, value: None }
    }

    /// Moves past a node with this text. Returns its scope, and whether it is a key.
    fn advance(&mut self, text: &str, keys: &KnownKeys) -> (Scope, bool) {
        if let Some(scope) = self.value.take() {
            return (scope, false);
        }
        if self.is_mapping {
            self.value = Some(keys.scope_below(self.scope, &self.parent, text));
            self.key = excerpt(text);
        }
        (self.scope, self.is_mapping)
    }
}

impl Scalar {
    /// Removes the scalar's text from an issue about it. A short text could match a word of the
    /// message, so unless it is suspect, it is replaced only as the value that was "found".
    fn redact(&self, issue: &mut Issue) {
        let Some(whole) = &self.secret else { return };
        let secret = &excerpt(whole);
        // A message may quote only a part, such as `{NAME:-default}` without its dollar sign.
        let is_secret_part = |part: &str| {
            is_suspect(&format!("${part}")) && whole.contains(part.trim_end_matches('…'))
        };
        if self.is_suspect {
            for text in [&mut issue.message, &mut issue.path].into_iter().chain(&mut issue.help) {
                let replaced = text.replace(secret, REDACTED);
                let parts = replaced
                    .split('`')
                    .map(|part| if is_secret_part(part) { REDACTED } else { part });
                *text = parts.collect::<Vec<_>>().join("`");
            }
        } else if let Some((expected, found)) = issue.message.split_once(", found ")
            && found.contains(secret)
        {
            issue.message = format!("{expected}, found {REDACTED}");
        }
    }
}
