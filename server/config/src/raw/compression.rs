//! Raw response compression, part of `routes` and `route_defaults`.

use serde::{Deserialize, Serialize};

use super::{Range, range};
use crate::quantity::ByteSize;

pub(crate) const COMPRESSED_BYTES: Range = range(0, 1 << 30);

const TYPES: [&str; 9] = [
    "text/*",
    "application/json",
    "application/*+json",
    "application/x-ndjson",
    "application/xml",
    "application/*+xml",
    "application/javascript",
    "application/yaml",
    "image/svg+xml",
];

/// Compression of responses.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RawCompression {
    /// Encodings to offer. The first wins if a client gives several the same weight. Default:
    /// `[zstd, gzip]`.
    pub(crate) encodings: Vec<RawEncoding>,
    /// Media types to compress. `*` stands for any text, as in `text/*`. Default: text, JSON, XML,
    /// JavaScript, YAML and SVG. Range: 1 to 64 entries.
    ///
    /// Event streams and gRPC are never compressed.
    pub(crate) types: Vec<String>,
    /// Responses with a smaller `Content-Length` stay uncompressed. Default: 1KiB. Range: 0 to
    /// 1GiB.
    #[cfg_attr(test, schemars(range(min = COMPRESSED_BYTES.min, max = COMPRESSED_BYTES.max)))]
    pub(crate) min_size: ByteSize,
}

impl Default for RawCompression {
    fn default() -> Self {
        Self {
            encodings: vec![RawEncoding::Zstd, RawEncoding::Gzip],
            types: TYPES.map(str::to_owned).into(),
            min_size: ByteSize(1 << 10),
        }
    }
}

/// A content encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawEncoding {
    /// Zstandard, at level 1.
    Zstd,
    /// gzip, at level 3.
    Gzip,
}
