//! Streaming gzip and zstd encoders, with levels and windows that keep a response cheap.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::write::GzEncoder;
use zstd::stream::raw::CParameter;

/// Level 1 of zlib-rs has fixed Huffman codes, and leaves JSON half as large again.
const GZIP_LEVEL: u32 = 3;

/// `.cargo/config.toml` leaves out the code of higher levels.
const ZSTD_LEVEL: i32 = 1;

/// A window of 128 KiB. It bounds the encoder's memory, and the block that one slice may compress.
/// Browsers refuse windows above 8 MiB (RFC 9659).
const ZSTD_WINDOW_LOG: u32 = 17;

tollgate_core::named_enum! {
    /// A content coding that the edge can produce. The names appear in `Content-Encoding`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Coding {
        /// RFC 1952.
        Gzip = "gzip",
        /// RFC 8878.
        Zstd = "zstd",
    }
}

impl Coding {
    /// Marks the entity tags of responses in this coding.
    pub(super) const fn tag_suffix(self) -> &'static str {
        match self {
            Self::Gzip => crate::entity_tag::GZIP,
            Self::Zstd => crate::entity_tag::ZSTD,
        }
    }
}

/// Compresses one body into memory.
pub(super) enum Encoder {
    Gzip(GzEncoder<Vec<u8>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Encoder {
    /// `length` is the size of the input, if known. zstd then allocates less for a short one.
    pub(super) fn new(coding: Coding, length: Option<u64>) -> io::Result<Self> {
        Ok(match coding {
            Coding::Gzip => {
                Self::Gzip(GzEncoder::new(Vec::new(), flate2::Compression::new(GZIP_LEVEL)))
            }
            Coding::Zstd => {
                let mut encoder = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
                encoder.set_parameter(CParameter::WindowLog(ZSTD_WINDOW_LOG))?;
                encoder.set_pledged_src_size(length)?;
                Self::Zstd(encoder)
            }
        })
    }

    /// Takes input. After a flush, the output decodes to all of the input so far.
    pub(super) fn writer(&mut self) -> &mut dyn Write {
        match self {
            Self::Gzip(encoder) => encoder,
            Self::Zstd(encoder) => encoder,
        }
    }

    /// Ends the stream.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        match self {
            Self::Gzip(encoder) => encoder.try_finish(),
            Self::Zstd(encoder) => encoder.do_finish(),
        }
    }

    /// The output since the last call.
    pub(super) fn take_output(&mut self) -> Bytes {
        let output = match self {
            Self::Gzip(encoder) => encoder.get_mut(),
            Self::Zstd(encoder) => encoder.get_mut(),
        };
        std::mem::take(output).into()
    }
}
