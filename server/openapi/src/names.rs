//! Turns a document's names into those that a configuration accepts.

/// Bytes of the name of a route, provider, requirement or upstream.
const NAME_BYTES_MAX: usize = 64;

/// Whether `text` can name a route, provider, requirement or upstream.
pub fn is_name(text: &str) -> bool {
    let allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(allowed)
}

/// Lower-case words with hyphens between them: `getHTTPStatus` becomes `get-http-status`.
pub(crate) fn slug(text: &str) -> String {
    let (bytes, mut slug) = (text.as_bytes(), String::new());
    for (at, byte) in bytes.iter().enumerate() {
        if !byte.is_ascii_alphanumeric() && *byte != b'_' {
            continue;
        }
        let before = at.checked_sub(1).map_or(b' ', |at| bytes[at]);
        let starts_word = match before {
            b'_' => false,
            b'a'..=b'z' | b'0'..=b'9' => byte.is_ascii_uppercase(),
            b'A'..=b'Z' => {
                byte.is_ascii_uppercase() && bytes.get(at + 1).is_some_and(u8::is_ascii_lowercase)
            }
            _ => true,
        };
        if starts_word && !slug.is_empty() {
            slug.push('-');
        }
        slug.push(char::from(byte.to_ascii_lowercase()));
    }
    slug
}

/// The API's name: that of its file of routes, which no other API has, or the start of its title.
pub(crate) fn api_name(file_stem: Option<&str>, title: &str) -> String {
    /// Leaves most of a route's ID to the operation.
    const TITLE_BYTES_MAX: usize = 20;
    let mut name = slug(file_stem.unwrap_or(title));
    if file_stem.is_none() && name.len() > TITLE_BYTES_MAX {
        name.truncate(name[..=TITLE_BYTES_MAX].rfind('-').unwrap_or(TITLE_BYTES_MAX));
    }
    if name.is_empty() { "api".to_owned() } else { fit(&name) }
}

/// An ASCII name, shortened if it is too long.
pub(crate) fn fit(name: &str) -> String {
    if name.len() <= NAME_BYTES_MAX { name.to_owned() } else { with_hash(name, name) }
}

/// An ASCII name with a suffix that depends only on `identity`, and not on the document's order.
pub(crate) fn with_hash(name: &str, identity: &str) -> String {
    // FNV-1a, which no version of Rust changes.
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let hash = identity.bytes().fold(0x811c_9dc5, step);
    format!("{name:.length$}-{hash:08x}", length = NAME_BYTES_MAX - 9)
}
