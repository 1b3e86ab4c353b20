//! Keeps a parameter that a route controls from hiding behind a semicolon: Perl, and older Go and
//! Python, read `a=1;user_id=2` as two parameters.

use std::borrow::Cow;

use tollgate_core::query::{Syntax, decode, parameters};

/// Encodes the semicolons of a raw parameter if one of them precedes a controlled name. All servers
/// then read the one value that most read anyway.
pub(crate) fn escape_semicolons(
    parameter: &str,
    is_controlled: impl Fn(&str) -> bool,
) -> Cow<'_, str> {
    let mut parts = parameters(parameter, Syntax::Lenient).skip(1);
    if parameter.contains(';') && parts.any(|part| is_controlled(&decode(part.name))) {
        parameter.replace(';', "%3B").into()
    } else {
        parameter.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dangerous_semicolons_are_encoded() {
        let escape = |parameter| escape_semicolons(parameter, |name| name == "debug");
        assert_eq!(escape("a=1;%64ebug=1"), "a=1%3B%64ebug=1");
        assert_eq!(escape("debug;a=1"), "debug%3Ba=1");
        assert_eq!(escape("a=1;b=2"), "a=1;b=2");
    }
}
