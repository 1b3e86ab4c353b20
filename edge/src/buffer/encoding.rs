//! Content encodings (RFC 9110 §8.4).

use std::io::{self, Read, Write as _};

use flate2::Compression;
use flate2::bufread::{GzDecoder, ZlibDecoder};
use flate2::write::GzEncoder;
use http::HeaderMap;
use http::header::CONTENT_ENCODING;

use super::{BufferError, BufferedBody};

/// How a body is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Identity,
    Gzip,
    Deflate,
}

impl Encoding {
    /// Parses `Content-Encoding`.
    ///
    /// # Errors
    /// If the encoding is unsupported, or there are several.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, BufferError> {
        let mut lines = headers.get_all(CONTENT_ENCODING).iter();
        lines.try_fold(Self::Identity, |found, line| {
            found.and(line.to_str().map_err(|_| BufferError::Encoding)?)
        })
    }

    /// The same for the header's joined lines.
    pub(crate) fn parse(names: &str) -> Result<Self, BufferError> {
        Self::Identity.and(names)
    }

    /// This encoding, followed by those that a line names.
    fn and(mut self, line: &str) -> Result<Self, BufferError> {
        for name in line.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            self = match (self, &*name.to_ascii_lowercase()) {
                (_, "identity") => continue,
                (Self::Identity, "gzip" | "x-gzip") => Self::Gzip,
                (Self::Identity, "deflate") => Self::Deflate,
                _ => return Err(BufferError::Encoding),
            };
        }
        Ok(self)
    }

    /// Decompresses bytes, never beyond the size bound.
    pub(crate) fn decode(self, mut compressed: &[u8], max: u64) -> Result<Vec<u8>, BufferError> {
        let max = max.min(super::BODY_BYTES_MAX);
        let mut bytes = Vec::new();
        let read = match self {
            Self::Identity => inflate(&mut compressed, max, &mut bytes),
            Self::Gzip => inflate(GzDecoder::new(&mut compressed), max, &mut bytes),
            Self::Deflate => inflate(ZlibDecoder::new(&mut compressed), max, &mut bytes),
        };
        read.map_err(|_| BufferError::Encoding)?;
        if bytes.len() as u64 > max {
            return Err(BufferError::TooLong);
        }
        // Concatenated streams would be slow to decode, and nobody sends them.
        if compressed.is_empty() { Ok(bytes) } else { Err(BufferError::Encoding) }
    }
}

/// Decompresses a body, never beyond the size bound.
pub(crate) fn decompress(
    buffered: BufferedBody,
    encoding: Encoding,
    max: u64,
) -> Result<BufferedBody, BufferError> {
    // Some servers declare an encoding for an empty body.
    if encoding == Encoding::Identity || buffered.bytes.is_empty() {
        return Ok(buffered);
    }
    let bytes = encoding.decode(&buffered.bytes, max)?;
    buffered.replace(bytes)
}

fn inflate(reader: impl Read, max: u64, bytes: &mut Vec<u8>) -> io::Result<usize> {
    reader.take(max.saturating_add(1)).read_to_end(bytes)
}

/// Compresses at the fast level, since the client waits for it.
pub(crate) fn gzip(buffered: BufferedBody) -> Result<BufferedBody, BufferError> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    // Writing to memory does not fail.
    encoder.write_all(&buffered.bytes).map_err(|_| BufferError::Encoding)?;
    let bytes = encoder.finish().map_err(|_| BufferError::Encoding)?;
    buffered.replace(bytes)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::super::tests::budget;
    use super::*;

    fn from_headers(values: &[&'static str]) -> Result<Encoding, BufferError> {
        let values = values.iter().map(|value| (CONTENT_ENCODING, HeaderValue::from_static(value)));
        Encoding::from_headers(&values.collect())
    }

    #[test]
    fn encoding_considers_all_header_lines() {
        for (lines, expected) in [
            (&[][..], Ok(Encoding::Identity)),
            (&["identity"], Ok(Encoding::Identity)),
            (&["GZIP"], Ok(Encoding::Gzip)),
            (&["identity, x-gzip"], Ok(Encoding::Gzip)),
            (&["deflate"], Ok(Encoding::Deflate)),
            (&["br"], Err(BufferError::Encoding)),
            (&["gzip, gzip"], Err(BufferError::Encoding)),
            (&["gzip", "deflate"], Err(BufferError::Encoding)),
        ] {
            assert_eq!(from_headers(lines), expected, "{lines:?}");
        }
    }

    #[test]
    fn decompression_stops_at_the_bound() {
        let buffers = budget(1 << 30);
        let compressed = |length| gzip(buffers.hold(vec![b'a'; length]).unwrap()).unwrap();
        let bomb = compressed(100 << 20);
        assert!(bomb.bytes.len() < 1 << 20);
        assert_eq!(decompress(bomb, Encoding::Gzip, 1 << 20).unwrap_err(), BufferError::TooLong);
        let fits = decompress(compressed(1 << 20), Encoding::Gzip, 1 << 20).unwrap();
        assert_eq!(fits.bytes, vec![b'a'; 1 << 20]);
        let two = [compressed(1).bytes, compressed(1).bytes].concat();
        let two = decompress(buffers.hold(two).unwrap(), Encoding::Gzip, 10);
        assert_eq!(two.unwrap_err(), BufferError::Encoding);
        for encoding in [Encoding::Gzip, Encoding::Deflate] {
            let plain = buffers.hold(b"{}".to_vec()).unwrap();
            assert_eq!(decompress(plain, encoding, 10).unwrap_err(), BufferError::Encoding);
        }
    }
}
