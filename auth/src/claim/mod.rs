//! How claims are named, and how their values become text.
//!
//! Every setting that reads a claim uses these rules, so a name and a value mean the same in the
//! identity, in headers and in templates. Policies name claims in the same way, but CEL reads them.

mod path;
mod value;

pub use self::path::has_stray_bracket;
pub(crate) use self::path::{find, find_prefixed, is_prefixed};
pub use self::value::ValueError;
pub(crate) use self::value::{hits, is_absent, key_text, list, scalar};

/// A token's claims, as JSON.
pub type Claims = serde_json::Map<String, serde_json::Value>;
