//! Splits a plain or compressed stream into lines of bounded length.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;

/// Far more than any server accepts as the head of a request.
pub(super) const LINE_BYTES_MAX: usize = 1 << 20;

const BUFFER_BYTES: usize = 64 << 10;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

const GZIP: &[u8] = b"\x1f\x8b";

/// The first bytes of other files, and how to make them readable.
const UNREADABLE: [(&[u8], &str); 6] = [
    (b"\xff\xfe", "is encoded in UTF-16; convert it with `iconv -f utf-16 -t utf-8`"),
    (b"\xfe\xff", "is encoded in UTF-16; convert it with `iconv -f utf-16 -t utf-8`"),
    (b"\x28\xb5\x2f\xfd", "is compressed with zstd; pipe it through `zstdcat`"),
    (b"\xfd7zX", "is compressed with xz; pipe it through `xzcat`"),
    (b"BZh9", "is compressed with bzip2; pipe it through `bzcat`"),
    (b"PK\x03\x04", "is a ZIP archive; pipe it through `unzip -p`"),
];

/// Why a stream yields no further line.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("cannot read the log: {0}")]
    Io(#[from] io::Error),
    #[error("the log {0}")]
    Unreadable(&'static str),
    #[error(
        "the line or JSON object is longer than {} MiB, so it is no request; remove it, or if it \
         holds the list of requests, extract that with `jq`",
        LINE_BYTES_MAX >> 20
    )]
    TooLong,
    #[error("the compressed data is cut off or damaged")]
    Cut,
}

/// The lines of one stream, which may end with LF, CRLF or CR. A line that is too long comes in
/// parts, because it may be an array of JSON.
pub(super) struct Lines {
    reader: Box<dyn BufRead>,
    is_compressed: bool,
    line: Vec<u8>,
    /// Where its text starts.
    start: usize,
    is_after_cr: bool,
    /// Whether the line goes on in the next part.
    pub(super) is_unfinished: bool,
    /// The number of the line that was read last, or has failed.
    pub(super) number: u64,
}

impl Lines {
    pub(super) fn new(mut stream: Box<dyn Read>) -> Result<Self, ReadError> {
        // A pipe may deliver a single byte at first.
        let mut start = Vec::new();
        stream.by_ref().take(4).read_to_end(&mut start)?;
        if let Some((_, advice)) = UNREADABLE.iter().find(|(magic, _)| start.starts_with(magic)) {
            return Err(ReadError::Unreadable(advice));
        }
        let is_compressed = start.starts_with(GZIP);
        let plain = BufReader::with_capacity(BUFFER_BYTES, Cursor::new(start).chain(stream));
        let reader: Box<dyn BufRead> = match is_compressed {
            true => Box::new(BufReader::with_capacity(BUFFER_BYTES, MultiGzDecoder::new(plain))),
            false => Box::new(plain),
        };
        Ok(Self {
            reader,
            is_compressed,
            line: Vec::new(),
            start: 0,
            is_after_cr: false,
            is_unfinished: false,
            number: 0,
        })
    }

    /// The current line, or its current part.
    pub(super) fn text(&self) -> &[u8] {
        &self.line[self.start..]
    }

    /// Whether that text is too long for one request.
    pub(super) const fn is_too_long(&self) -> bool {
        self.line.len() > LINE_BYTES_MAX
    }

    /// Reads the next line or part, and returns whether there is one.
    pub(super) fn advance(&mut self) -> Result<bool, ReadError> {
        self.line.clear();
        self.start = 0;
        if !std::mem::take(&mut self.is_unfinished) {
            self.number += 1;
        }
        loop {
            let buffer = match self.reader.fill_buf() {
                Ok(buffer) => buffer,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if self.is_compressed && error.raw_os_error().is_none() => {
                    return Err(ReadError::Cut);
                }
                Err(error) => return Err(error.into()),
            };
            if std::mem::take(&mut self.is_after_cr) && buffer.first() == Some(&b'\n') {
                self.reader.consume(1);
                continue;
            }
            let end = memchr::memchr2(b'\n', b'\r', buffer);
            let (length, is_over) = (end.unwrap_or(buffer.len()), buffer.is_empty());
            self.line.extend_from_slice(&buffer[..length]);
            self.is_after_cr = buffer.get(length) == Some(&b'\r');
            self.reader.consume(length + usize::from(end.is_some()));
            if is_over && self.line.is_empty() {
                return Ok(false);
            }
            if is_over || end.is_some() {
                break;
            }
            if self.is_too_long() {
                self.is_unfinished = true;
                break;
            }
        }
        // Joined files have a byte-order mark each, and `copytruncate` leaves zeros.
        if self.line.starts_with(BYTE_ORDER_MARK) {
            self.start = BYTE_ORDER_MARK.len();
        }
        self.start += self.text().iter().take_while(|byte| **byte == 0).count();
        Ok(true)
    }
}
