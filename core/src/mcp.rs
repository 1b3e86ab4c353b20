//! Reads the headers in which MCP repeats parts of a request's body for gateways.
//!
//! A client may send any value as `=?base64?…?=`, and whoever inspects it must decode it (MCP
//! 2026-07-28, "Value Encoding").

use std::borrow::Cow;

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

const PREFIX: &str = "=?base64?";

/// Servers accept these two deviations, and agree on their meaning.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The value of the header `name` as its upstream reads it. `None` if the encoding is malformed,
/// because servers then read different values.
#[inline]
pub fn decode<'a>(name: &str, value: Cow<'a, str>) -> Option<Cow<'a, str>> {
    if name != "mcp-name" && !name.starts_with("mcp-param-") {
        return Some(value);
    }
    match value.trim_ascii().strip_suffix("?=").and_then(|it| it.split_at_checked(PREFIX.len())) {
        Some((PREFIX, encoded)) => {
            let bytes = BASE64.decode(encoded).ok()?;
            String::from_utf8(bytes).ok().map(Cow::Owned)
        }
        Some((prefix, _)) if prefix.eq_ignore_ascii_case(PREFIX) => None,
        _ => Some(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mcp_values_are_decoded() {
        for (name, value, expected) in [
            ("mcp-name", "delete", Some("delete")),
            ("mcp-name", "=?base64?ZGVsZXRl?=", Some("delete")),
            ("mcp-param-city", "=?base64?Y2Fmw6l?=", Some("café")),
            ("mcp-name", "=?BASE64?ZGVsZXRl?=", None),
            ("mcp-name", "=?base64?x", Some("=?base64?x")),
            ("mcp-name", "=?base64?ZGVs!ZXRl?=", None),
            ("x-name", "=?base64?YQ==?=", Some("=?base64?YQ==?=")),
        ] {
            assert_eq!(decode(name, value.into()).as_deref(), expected, "{value}");
        }
    }
}
