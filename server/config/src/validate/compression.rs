//! Validates a route's `compression`.

use tollgate_edge::{Coding, Compression};

use super::{Field, is_header_name};
use crate::raw::lengths::COMPRESSED_TYPES_MAX;
use crate::raw::{RawCompression, RawEncoding};

pub(super) fn validate(field: &Field<'_>, raw: &RawCompression) -> Compression {
    for (key, is_empty) in
        [("encodings", raw.encodings.is_empty()), ("types", raw.types.is_empty())]
    {
        if is_empty {
            let help = format!("remove `{key}` to use the default, or write `compression: null`");
            field.key(key).reject_if_decoded(format!("`{key}` must not be empty"), help);
        }
    }
    let list = field.key("types");
    list.check_len(raw.types.len(), COMPRESSED_TYPES_MAX);
    let types = list.items(&raw.types).map(|(field, text)| media_type(&field, text)).collect();
    let codings = raw.encodings.iter().map(|encoding| match encoding {
        RawEncoding::Zstd => Coding::Zstd,
        RawEncoding::Gzip => Coding::Gzip,
    });
    let bytes_min = field.key("min_size").size(raw.min_size) as u64;
    Compression { codings: codings.collect(), types, bytes_min }
}

fn media_type(field: &Field<'_>, text: &str) -> Box<str> {
    let lower = if text == "*/*" { "*".to_owned() } else { text.to_ascii_lowercase() };
    let is_type =
        lower.split_once('/').is_some_and(|(a, b)| is_header_name(a) && is_header_name(b));
    if lower != "*" && (!is_type || lower.matches('*').count() > 1) {
        field.expected(
            "a media type without parameters, such as `application/json` or `text/*`",
            text,
        );
    } else if Compression::is_excluded(&lower) {
        field.reject(format!("`{lower}` is never compressed"), "remove it from `types`");
    }
    lower.into()
}
