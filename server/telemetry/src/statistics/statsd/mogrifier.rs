//! Rewriting names: what the reference calls mogrifiers. A pattern takes a name apart, and a new
//! name and tags are made of the parts.

use regex::{Captures, Regex};
use tollgate_core::re2;

/// Bytes that a compiled pattern may take. Patterns are the operator's, and short.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// A rule that turns a name into another and tags.
#[derive(Clone, Debug)]
pub struct Mogrifier {
    pattern: Regex,
    name: String,
    tags: Vec<(String, String)>,
}

/// Why a rule is invalid.
#[derive(Debug, thiserror::Error)]
pub enum MogrifierError {
    /// The pattern cannot be compiled.
    #[error("the pattern is not a valid regular expression: {0}")]
    Pattern(String),
    /// Something is empty.
    #[error("{0} must not be empty")]
    Empty(&'static str),
}

impl Mogrifier {
    /// A rule; `$0`, `$1`, … in the name and in values of tags stand for what the pattern matched.
    ///
    /// # Errors
    /// If a part is empty, or the pattern does not compile.
    pub fn new(
        pattern: &str,
        name: &str,
        tags: Vec<(String, String)>,
    ) -> Result<Self, MogrifierError> {
        let is_empty = |(key, value): &(String, String)| key.is_empty() || value.is_empty();
        for (what, invalid) in [
            ("the pattern of a DogStatsD mogrifier", pattern.is_empty()),
            ("the name of a DogStatsD mogrifier", name.is_empty()),
            ("a mogrifier tag's key or value", tags.iter().any(is_empty)),
        ] {
            if invalid {
                return Err(MogrifierError::Empty(what));
            }
        }
        let pattern = re2::compile(pattern, PATTERN_BYTES_MAX).map_err(MogrifierError::Pattern)?;
        Ok(Self { pattern, name: name.to_owned(), tags })
    }

    /// The new name and tags, if the pattern fits.
    fn apply(&self, name: &str) -> Option<(String, Vec<(String, String)>)> {
        let captures = self.pattern.captures(name)?;
        let tag = |(key, value): &(String, String)| (key.clone(), expand(value, &captures));
        Some((expand(&self.name, &captures), self.tags.iter().map(tag).collect()))
    }
}

impl PartialEq for Mogrifier {
    fn eq(&self, other: &Self) -> bool {
        let pattern = self.pattern.as_str() == other.pattern.as_str();
        pattern && self.name == other.name && self.tags == other.tags
    }
}

/// Applies the first matching rule.
pub(super) fn mogrify(rules: &[Mogrifier], name: String) -> (String, Vec<(String, String)>) {
    rules.iter().find_map(|rule| rule.apply(&name)).unwrap_or((name, Vec::new()))
}

/// A group that took no part is empty; a number beyond the groups stays as it is.
fn expand(template: &str, captures: &Captures<'_>) -> String {
    let mut text = String::with_capacity(template.len());
    let mut rest = template;
    while let Some(at) = rest.find('$') {
        let (before, tail) = rest.split_at(at);
        text.push_str(before);
        let digits = tail[1..].bytes().take_while(u8::is_ascii_digit).count();
        let (reference, tail) = tail.split_at(1 + digits);
        let group = reference[1..].parse::<usize>().ok().filter(|group| *group < captures.len());
        text.push_str(match group {
            Some(group) => captures.get(group).map_or("", |group| group.as_str()),
            None => reference,
        });
        rest = tail;
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    const HITS: &str = r"^ratelimit\.service\.rate_limit\.(.*)\.(.*)\.(.*)$";

    fn rule(pattern: &str, name: &str, tags: &[(&str, &str)]) -> Mogrifier {
        let tags = tags.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        Mogrifier::new(pattern, name, tags).unwrap()
    }

    fn render(rules: &[Mogrifier], name: &str) -> String {
        let (name, tags) = mogrify(rules, name.to_owned());
        let tags: Vec<_> = tags.iter().map(|(key, value)| format!("{key}:{value}")).collect();
        format!("{name}#{}", tags.join(","))
    }

    #[test]
    fn rewrites_names_like_the_reference() {
        let within = "ratelimit.service.rate_limit.mongo_cps.database_users.within_limit";
        let name = "ratelimit.service.rate_limit.$3";
        let both = [("domain", "$1"), ("descriptor", "$2")];
        let tagged = "ratelimit.service.rate_limit.within_limit#domain:mongo_cps,descriptor:";
        let hits = rule(HITS, name, &both);
        assert_eq!(render(std::slice::from_ref(&hits), within), format!("{tagged}database_users"));
        let beyond = rule(HITS, name, &[("domain", "$1"), ("descriptor", "$5")]);
        assert_eq!(render(&[beyond], within), format!("{tagged}$5"));
        let fixed = rule(HITS, name, &[("domain", "mongo_cps"), ("descriptor", "database_users")]);
        assert_eq!(render(&[fixed], within), format!("{tagged}database_users"));
        assert_eq!(
            render(std::slice::from_ref(&hits), "some.unmatched.metric"),
            "some.unmatched.metric#"
        );
        let foo = rule(r"^ratelimit\.service\.rate_limit\.(.*)\.(.*)\.foo$", "custom.foo", &both);
        let rules = [foo, hits];
        assert_eq!(
            render(&rules, "ratelimit.service.rate_limit.mongo_cps.database_users.foo"),
            "custom.foo#domain:mongo_cps,descriptor:database_users"
        );
        assert_eq!(render(&rules, within), format!("{tagged}database_users"));
        assert_eq!(render(&[], within), format!("{within}#"));
    }

    #[test]
    fn expands_only_valid_group_references() {
        let one = rule("^(a)(x)?(b)$", "$0-$1-$2-$3-$12-$-$a-$99999999999999999999$", &[]);
        assert_eq!(render(&[one], "ab"), "ab-a--b-$12-$-$a-$99999999999999999999$#");
    }

    #[test]
    fn empty_or_invalid_rules_are_rejected() {
        let tags = |key: &str, value: &str| vec![(key.to_owned(), value.to_owned())];
        for (pattern, name, tags) in [
            ("", "n", vec![]),
            ("p", "", vec![]),
            ("p", "n", tags("", "v")),
            ("p", "n", tags("k", "")),
            ("(", "n", vec![]),
            (r"(\w{1000}){1000}", "n", vec![]),
        ] {
            assert!(Mogrifier::new(pattern, name, tags).is_err(), "{pattern:?} {name:?}");
        }
    }
}
