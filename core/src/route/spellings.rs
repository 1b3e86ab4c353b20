//! The spellings of a path that upstreams read as the same, although routes tell them apart.

use std::borrow::Cow;

use smallvec::SmallVec;

use crate::lenient_name::fold_case;
use crate::path::{hex_pair, push_encoded};

/// Dots from the start of a last segment at which a suffix may begin. No route's name has more.
const DOTS_MAX: usize = 4;

/// What the operator says about the upstreams' routers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spellings {
    /// Whether upstreams tell `/Admin` from `/admin`.
    pub is_case_sensitive: bool,
    /// Whether upstreams may read `/admin.json` and `/admin/` as `/admin`.
    pub path_suffixes: bool,
    /// Whether upstreams may take the method from a form's field.
    pub form_methods: bool,
}

impl Spellings {
    /// The path, and then the shorter ones that an upstream may route in its place.
    pub fn stems(self, path: &str) -> SmallVec<Cow<'_, str>, 2> {
        let mut all: SmallVec<Cow<'_, str>, 2> = SmallVec::from([path.into()]);
        if path.bytes().any(|byte| matches!(byte, b';' | b'%')) {
            // Servlets drop a segment's parameters, and Spring and IIS can trim its spaces.
            let bare = path.split('/').filter_map(|segment| segment.split(';').next());
            let bare = bare.map(|it| it.trim_start_matches("%20").trim_end_matches("%20"));
            let bare = format!("/{}", Vec::from_iter(bare.filter(|it| !it.is_empty())).join("/"));
            all.extend((bare != path).then_some(Cow::Owned(bare)));
        }
        if let Some(bare) = path.strip_suffix('/').filter(|bare| !bare.is_empty()) {
            all.insert(1, bare.into());
        }
        if self.path_suffixes
            && let Some(bare) = all.last().filter(|bare| bare.contains('.')).cloned()
        {
            // Rails cuts at the last dot, and Spring at any.
            let name = bare.rfind('/').map_or(0, |slash| slash + 1);
            let mut dots = bare.match_indices('.').map(|(at, _)| at).filter(|at| *at > name);
            let last = dots.next_back();
            all.extend(
                last.into_iter()
                    .chain(dots.take(DOTS_MAX))
                    .map(|at| Cow::Owned(bare[..at].to_owned())),
            );
        }
        all
    }
}

/// A path with each letter in lower case, encoded like
/// [`NormalizedPath::matched`](crate::path::NormalizedPath::matched).
pub fn lower_case(path: &str) -> Cow<'_, str> {
    if !path.bytes().any(|byte| byte == b'%' || byte.is_ascii_uppercase()) {
        return path.into();
    }
    let escape = |text: &str| hex_pair(text.strip_prefix('%')?.as_bytes());
    let mut lower = String::with_capacity(path.len());
    let mut rest = path;
    while let Some(first) = rest.chars().next() {
        match escape(rest) {
            None => {
                lower.push(first.to_ascii_lowercase());
                rest = &rest[first.len_utf8()..];
            }
            Some(byte) if byte.is_ascii() => {
                push_encoded(&mut lower, byte);
                rest = &rest[3..];
            }
            Some(_) => {
                let mut bytes = Vec::new();
                while let Some(byte) = escape(rest).filter(|byte| !byte.is_ascii()) {
                    bytes.push(byte);
                    rest = &rest[3..];
                }
                let text = String::from_utf8_lossy(&bytes);
                let letters: String = fold_case(&text).flat_map(char::to_lowercase).collect();
                for byte in letters.bytes() {
                    match byte {
                        ..0x80 => lower.push(char::from(byte)),
                        _ => push_encoded(&mut lower, byte),
                    }
                }
            }
        }
    }
    lower.into()
}
