//! Splits a log into records. A record is a line, or a JSON object that has several lines or shares
//! one with others.
//!
//! The brackets and commas of an array only separate its objects, like line ends do. So an array of
//! any size is read with the memory of one object, and one that is cut off loses only its last.

use std::borrow::Cow;
use std::io::Read;

use super::lines::{LINE_BYTES_MAX, Lines, ReadError};

/// The records of one stream.
pub(super) struct Records {
    lines: Lines,
    /// Where the unread part of the current line starts, if it has one.
    unread: Option<usize>,
    /// Whether an array has begun, after which a line may have several objects.
    has_array: bool,
    object: Vec<u8>,
    /// The line in which the last record starts, or in which reading has failed.
    pub(super) line: u64,
    /// The records so far, including empty ones.
    pub(super) count: u64,
}

/// Finds the end of a JSON object whose text arrives in parts. It does not validate the text.
#[derive(Default)]
struct ObjectScanner {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Records {
    pub(super) fn new(stream: Box<dyn Read>) -> Result<Self, ReadError> {
        let lines = Lines::new(stream)?;
        Ok(Self { lines, unread: None, has_array: false, object: Vec::new(), line: 0, count: 0 })
    }

    /// The next record without white space around it. It is empty for a line without content.
    /// Bytes that are not UTF-8 become U+FFFD.
    pub(super) fn next(&mut self) -> Result<Option<Cow<'_, str>>, ReadError> {
        self.count += 1;
        let has_text = if self.unread.is_some() { Ok(true) } else { self.lines.advance() };
        self.line = self.lines.number;
        if !has_text? {
            return Ok(None);
        }
        let start = self.unread.take().unwrap_or_default();
        let is_too_long = start == 0 && self.lines.is_too_long();
        let rest = &self.lines.text()[start..];
        let is_separator = |byte: &&u8| byte.is_ascii_whitespace() || b"[],".contains(byte);
        let (separators, content) = rest.split_at(rest.iter().take_while(is_separator).count());
        let is_object = content.starts_with(b"{");
        if is_object || content.is_empty() {
            self.has_array |= separators.contains(&b'[');
        }
        // Most logs have one object in each line, and then there is no need to search for its end.
        let is_whole_line = start == 0 && separators.is_empty() && !self.has_array && !is_too_long;
        let is_one_object = is_whole_line && content.trim_ascii_end().ends_with(b"}");
        let is_blank = content.is_empty();
        if is_object && !is_one_object {
            self.read_object(start + separators.len())?;
            return Ok(Some(decode(&self.object)));
        }
        if is_too_long {
            return Err(ReadError::TooLong);
        }
        if is_blank {
            return Ok(Some(Cow::Borrowed("")));
        }
        Ok(Some(decode(&self.lines.text()[start..])))
    }

    /// Copies the object that begins at `start` of the current line. A broken one ends as early as
    /// possible, so that it does not swallow the lines after it.
    fn read_object(&mut self, mut start: usize) -> Result<(), ReadError> {
        self.object.clear();
        let mut scanner = ObjectScanner::default();
        loop {
            let rest = &self.lines.text()[start..];
            let length = scanner.find_end(rest);
            self.object.extend_from_slice(&rest[..length.unwrap_or(rest.len())]);
            if self.object.len() > LINE_BYTES_MAX {
                return Err(ReadError::TooLong);
            }
            if let Some(length) = length {
                self.unread = Some(start + length);
                return Ok(());
            }
            let is_line_over = !self.lines.is_unfinished;
            if is_line_over && scanner.is_in_string {
                return Ok(());
            }
            if !self.lines.advance()? {
                return Ok(());
            }
            start = 0;
            if is_line_over {
                // Programs indent the inside of an object.
                let first = self.lines.text().first();
                if !matches!(first, None | Some(b' ' | b'\t' | b'"' | b'}' | b']' | b',')) {
                    self.unread = Some(0);
                    return Ok(());
                }
                self.object.push(b'\n');
            }
        }
    }
}

impl ObjectScanner {
    /// The number of bytes up to and including the object's last brace, if that is in `text`.
    fn find_end(&mut self, text: &[u8]) -> Option<usize> {
        for (at, byte) in text.iter().enumerate() {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' => self.depth += 1,
                b'}' if self.depth <= 1 => return Some(at + 1),
                b'}' => self.depth -= 1,
                _ => {}
            }
        }
        None
    }
}

fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let bytes = bytes.trim_ascii();
    // This check is faster than the conversion.
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}
