//! Raw response compression, part of `routes` and `route_defaults`.

use serde::Deserialize;

use super::bounded::Size;
use crate::macros::section;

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

section! {
    /// Compression of responses.
    #[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
    pub(crate) struct RawCompression {
        /// Encodings to offer. The first wins if a client gives several the same weight. Default:
        /// `[zstd, gzip]`.
        pub(crate) encodings: Vec<RawEncoding> = vec![RawEncoding::Zstd, RawEncoding::Gzip],
        /// Media types to compress. `*` stands for any text, as in `text/*`. Default: text, JSON,
        /// XML, JavaScript, YAML and SVG. Range: 1 to {COMPRESSED_TYPES_MAX} entries.
        ///
        /// Event streams and gRPC are never compressed.
        pub(crate) types: Vec<String> = TYPES.map(str::to_owned).into(),
        /// Responses with a smaller `Content-Length` stay uncompressed. Default: 1KiB.
        pub(crate) min_size: Size<0, { 1 << 30 }, { 1 << 10 }>,
    }
}

/// A content encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize, schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawEncoding {
    /// Zstandard, at level 1.
    Zstd,
    /// gzip, at level 3.
    Gzip,
}
