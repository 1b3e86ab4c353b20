//! Matches a query parameter against a name that a route controls, as any common server reads it.
//!
//! A route that removes or sets `user_id` must also cover `User_ID` (ASP.NET), `user_id[]` and
//! `[user_id]` (Express, Rails), `user.id` (PHP) and `a=1;user_id=2` (Perl, older Go and Python).

use std::borrow::Cow;

use tollgate_core::query::decode;
use tollgate_json::fold_case;

/// Whether some server reads the decoded name `sent` as `name`, or as a part of it.
pub(crate) fn is_read_as(sent: &str, name: &str) -> bool {
    let sent = sent.split('\0').next().unwrap_or_default().trim_start();
    let mut sent_keys = keys(sent);
    let is_nested = keys(name).next().is_some()
        && keys(name).all(|key| sent_keys.next().is_some_and(|it| fold(it).eq(fold(key))));
    is_nested || fold(sent).eq(fold(name))
}

/// The keys of `filter[owner][]`.
fn keys(name: &str) -> impl Iterator<Item = &str> {
    name.split(['[', ']']).filter(|key| !key.is_empty())
}

fn fold(name: &str) -> impl Iterator<Item = char> {
    fold_case(name).map(|letter| if matches!(letter, '.' | ' ' | '[') { '_' } else { letter })
}

/// Encodes the semicolons of a raw parameter if one of them precedes a controlled name. All servers
/// then read the one value that most read anyway.
pub(crate) fn escape_semicolons(
    parameter: &str,
    is_controlled: impl Fn(&str) -> bool,
) -> Cow<'_, str> {
    let mut names = parameter.split(';').map(|part| part.split('=').next().unwrap_or_default());
    if parameter.contains(';') && names.any(|name| is_controlled(&decode(name))) {
        parameter.replace(';', "%3B").into()
    } else {
        parameter.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_are_read_as_the_name() {
        let aliases = ["user_id", "USER_ID", "user_id[]", "[user_id]", "user_id[a][b]", "user.id"];
        for sent in aliases.into_iter().chain(["user id", "user[id", " user_id", "user_id\0x"]) {
            assert!(is_read_as(sent, "user_id"), "{sent}");
        }
        for sent in ["", "user", "user_ids", "userid", "a[user_id]", "user[id]"] {
            assert!(!is_read_as(sent, "user_id"), "{sent}");
        }
        assert!(is_read_as("[filter][owner][]", "filter[owner]"));
        assert!(!is_read_as("filter[state]", "filter[owner]") && !is_read_as("a", ""));
    }

    #[test]
    fn only_dangerous_semicolons_are_encoded() {
        let escape = |parameter| escape_semicolons(parameter, |name| name == "debug");
        assert_eq!(escape("a=1;%64ebug=1"), "a=1%3B%64ebug=1");
        assert_eq!(escape("debug;a=1"), "debug%3Ba=1");
        assert_eq!(escape("a=1;b=2"), "a=1;b=2");
    }
}
