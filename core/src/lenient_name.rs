//! Compares names of parameters, cookies and JSON members as any common server reads them.
//!
//! A rule for `user_id` must also cover `User_ID` (ASP.NET), `user_id[]` and `[user_id]` (Express,
//! Rails) and `user.id` (PHP). Spring and ASP.NET bind `user.id` and `user[id]` alike.

/// Whether some server reads the decoded name `sent` as `name`, or as a part of it.
pub fn is_read_as(sent: &str, name: &str) -> bool {
    // No reading changes the letters and digits with which a name begins, and most names differ there.
    let mut start = sent.bytes().zip(name.bytes());
    let differ =
        start.find(|(one, other)| !one.is_ascii_alphanumeric() || !one.eq_ignore_ascii_case(other));
    if differ
        .is_some_and(|(one, other)| one.is_ascii_alphanumeric() && other.is_ascii_alphanumeric())
    {
        return false;
    }
    let sent = sent.split('\0').next().unwrap_or_default().trim_start();
    let mut sent_keys = keys(sent);
    let is_nested = keys(name).next().is_some()
        && keys(name).all(|key| sent_keys.next().is_some_and(|it| fold(it).eq(fold(key))));
    is_nested || fold(sent).eq(fold(name)) || is_same_path(sent, name)
}

/// Unlike brackets, a dot starts no part of a name: `koa.sess.sig` is a cookie beside `koa.sess`.
fn is_same_path(sent: &str, name: &str) -> bool {
    let path = |text| fold(text).filter(|letter| *letter != ']');
    sent.ends_with(']') != name.ends_with(']')
        && (sent.contains('.') || name.contains('.'))
        && path(sent).eq(path(name))
}

/// The keys of `filter[owner][]`.
fn keys(name: &str) -> impl Iterator<Item = &str> {
    name.split(['[', ']']).filter(|key| !key.is_empty())
}

fn fold(name: &str) -> impl Iterator<Item = char> {
    fold_case(name).map(|letter| if matches!(letter, '.' | ' ' | '[') { '_' } else { letter })
}

/// A name as the most lenient parser compares it.
///
/// Go's `encoding/json` applies Unicode case folding, so U+212A (Kelvin) is `K` and U+017F (long s)
/// is `S`. Java and .NET also take the Turkish `İ` and `ı` for `I`, and parsers in C stop at NUL.
pub fn fold_case(name: &str) -> impl Iterator<Item = char> {
    let letters = name.chars().take_while(|letter| *letter != '\0');
    let letters = letters.map(|letter| if letter == 'İ' { 'I' } else { letter });
    letters.flat_map(char::to_lowercase).flat_map(char::to_uppercase)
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
        assert!(is_read_as("user.id", "user[id]") && is_read_as("User[id]", "user.id"));
        assert!(!is_read_as("koa.sess.sig", "koa.sess"));
        assert!(!is_read_as("filter[state]", "filter[owner]") && !is_read_as("a", ""));
    }
}
