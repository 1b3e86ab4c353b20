//! Reads access logs, and yields their requests in the order of time.
//!
//! A server writes a line when its request ends, so lines step back in time. They are sorted within
//! a buffer of bounded size, and several logs are merged.

mod entry;
mod json;
mod lines;
mod records;
mod responses;
#[cfg(test)]
mod tests;
mod text;
mod wrappers;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::io::Read;

use tollgate_core::time::Wall;

pub use self::entry::{Entry, SkipError};
pub use self::json::FieldName;
use self::json::JsonParser;
use self::lines::ReadError;
use self::records::Records;
pub(crate) use self::responses::LastResponses;

/// Lines within which a late one finds its place.
pub(crate) const BUFFERED_LINES_MAX: usize = 50_000;

/// Bytes of those lines.
const BUFFERED_BYTES_MAX: usize = 64 << 20;

/// Lines at the start of a log of which one must be a request.
const UNUSABLE_LINES_MAX: u64 = 100_000;

/// One log.
pub struct Source {
    /// The name for messages.
    pub name: String,
    /// The log's plain or compressed bytes.
    pub stream: Box<dyn Read>,
}

/// A log cannot be read on.
#[derive(Debug, thiserror::Error)]
#[error("{place}: {message}")]
pub struct LogError {
    /// The file, and the line if there is one.
    place: String,
    message: String,
}

/// A line of one of the logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinePosition {
    log: usize,
    line: u64,
    /// Tells apart the objects of an array that share a line.
    record: u64,
}

/// Statistics of the lines read so far.
#[derive(Debug, Default)]
pub struct LogStats {
    /// The lines that are not empty. In an array, each object counts as one.
    pub lines: u64,
    /// The requests by their format.
    pub formats: BTreeMap<&'static str, u64>,
    /// The requests that are earlier than the one before them in their log.
    pub unordered: u64,
    /// The number of skipped lines, and the first of them.
    pub skipped: BTreeMap<SkipError, (u64, LinePosition)>,
}

/// The requests of several logs.
pub struct LogReader {
    logs: Vec<Log>,
    /// The logs that have not ended, by how far they have come.
    open: BinaryHeap<Reverse<(Wall, usize)>>,
    json: JsonParser,
    /// The buffered requests that arrived in order, and the others.
    in_order: VecDeque<Buffered>,
    stragglers: BTreeMap<(Wall, LinePosition), Buffered>,
    buffered_bytes: usize,
    /// The time of the request that was returned last.
    now: Wall,
    stats: LogStats,
}

struct Log {
    name: String,
    records: Records,
    /// The time of its latest request.
    last: Option<Wall>,
}

struct Buffered {
    entry: Entry,
    position: LinePosition,
    bytes: usize,
}

impl LogReader {
    /// Recognizes compressed logs by their first bytes.
    ///
    /// # Errors
    /// One of them cannot be read.
    pub fn new(sources: Vec<Source>, fields: &[FieldName]) -> Result<Self, LogError> {
        let open = |Source { name, stream }| match Records::new(stream) {
            Ok(records) => Ok(Log { name, records, last: None }),
            Err(error) => Err(LogError { place: name, message: error.to_string() }),
        };
        let logs = sources.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
        Ok(Self {
            open: (0..logs.len()).map(|index| Reverse((Wall::default(), index))).collect(),
            logs,
            json: JsonParser::new(fields),
            in_order: VecDeque::new(),
            stragglers: BTreeMap::new(),
            buffered_bytes: 0,
            now: Wall::default(),
            stats: LogStats::default(),
        })
    }

    /// The earliest request that is left.
    ///
    /// # Errors
    /// A log cannot be read, has an oversized line, or begins with too many that are no requests.
    pub fn next_entry(&mut self) -> Result<Option<(Entry, LinePosition)>, LogError> {
        while self.in_order.len() + self.stragglers.len() < BUFFERED_LINES_MAX
            && self.buffered_bytes < BUFFERED_BYTES_MAX
            && let Some(Reverse((_, index))) = self.open.pop()
        {
            self.read_request(index)?;
        }
        let straggler = self.stragglers.first_key_value().map(|(key, _)| *key);
        let is_first =
            |it: &mut Buffered| straggler.is_none_or(|key| (it.entry.time, it.position) < key);
        let next = self.in_order.pop_front_if(is_first);
        let Some(next) = next.or_else(|| Some(self.stragglers.pop_first()?.1)) else {
            return Ok(None);
        };
        self.buffered_bytes -= next.bytes;
        self.now = next.entry.time;
        Ok(Some((next.entry, next.position)))
    }

    /// Statistics of the lines read so far.
    pub const fn stats(&self) -> &LogStats {
        &self.stats
    }

    /// The given fields that no line has had so far.
    pub(crate) fn missing_fields(&self) -> impl Iterator<Item = &str> {
        self.json.missing_fields()
    }

    /// Why the lines so far have given no request, and what to do about it.
    pub(crate) fn explain_no_requests(&self) -> String {
        match self.stats.skipped.iter().max_by_key(|(_, (lines, _))| *lines) {
            Some((reason, (_, first))) => format!(
                "no line is a request that can be replayed; {}: {reason}; {}",
                self.describe(*first),
                reason.remedy()
            ),
            None => "the log is empty".to_owned(),
        }
    }

    /// `FILE:LINE`.
    pub fn describe(&self, position: LinePosition) -> String {
        format!("{}:{}", self.logs[position.log].name, position.line)
    }

    /// Buffers the next request of a log, and keeps the log open if it had one.
    fn read_request(&mut self, index: usize) -> Result<(), LogError> {
        loop {
            let log = &mut self.logs[index];
            let parsed = match log.records.next() {
                Ok(None) => return Ok(()),
                Ok(Some(record)) if record.is_empty() => Ok(None),
                Ok(Some(record)) => {
                    Ok(Some((wrappers::parse(&record, &mut self.json), record.len())))
                }
                Err(error) => Err(error),
            };
            let position =
                LinePosition { log: index, line: log.records.line, record: log.records.count };
            let is_hopeless = log.last.is_none() && position.record >= UNUSABLE_LINES_MAX;
            match parsed {
                Ok(Some((Ok(entry), bytes))) => {
                    self.accept(Buffered { entry, position, bytes });
                    return Ok(());
                }
                Ok(Some((Err(reason), _))) => self.skip(reason, position),
                Ok(None) => {}
                Err(ReadError::Cut) => {
                    self.skip(SkipError::Cut, position);
                    return Ok(());
                }
                Err(error) => {
                    return Err(LogError {
                        place: self.describe(position),
                        message: error.to_string(),
                    });
                }
            }
            if is_hopeless {
                let message = format!("up to here, {}", self.explain_no_requests());
                return Err(LogError { place: self.describe(position), message });
            }
        }
    }

    fn accept(&mut self, buffered: Buffered) {
        let Buffered { position, entry: Entry { time, format, .. }, .. } = buffered;
        let before = self.logs[position.log].last.replace(time).unwrap_or(time);
        // One line with a time far ahead must not hold back its log.
        self.open.push(Reverse((time.min(before), position.log)));
        if time < self.now {
            return self.skip(SkipError::Late, position);
        }
        self.stats.lines += 1;
        self.stats.unordered += u64::from(time < before);
        *self.stats.formats.entry(format).or_default() += 1;
        self.buffered_bytes += buffered.bytes;
        if self
            .in_order
            .back()
            .is_none_or(|last| (last.entry.time, last.position) < (time, position))
        {
            self.in_order.push_back(buffered);
        } else {
            self.stragglers.insert((time, position), buffered);
        }
    }

    fn skip(&mut self, reason: SkipError, position: LinePosition) {
        self.stats.lines += 1;
        self.stats.skipped.entry(reason).or_insert((0, position)).0 += 1;
    }
}
