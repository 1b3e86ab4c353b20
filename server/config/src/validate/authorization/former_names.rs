//! Finds a test in an expression that a former name passes, and the current name does not.

use tollgate_auth::Aliases;
use tollgate_core::re2;

/// The size of a compiled pattern, as in the `regex` crate.
const REGEX_BYTES_MAX: usize = 10 << 20;

/// The text between two logical operators.
#[derive(Default)]
struct Term {
    /// The text without its strings and spaces.
    code: String,
    /// Each string, after the length of the code before it.
    literals: Vec<(usize, String)>,
}

/// A former name for which `text` tests `variable`.
pub(super) fn find<'a>(text: &str, variable: &str, aliases: &'a Aliases) -> Option<&'a str> {
    terms(text).iter().filter(|term| term.code.contains(variable)).find_map(|term| {
        aliases.names().find(|name| term.selects(name) && !term.selects(aliases.current(name)))
    })
}

impl Term {
    fn selects(&self, name: &str) -> bool {
        self.literals.iter().any(|(at, literal)| {
            match self.code[..*at].trim_end_matches(['r', 'R']).rsplit('.').next() {
                Some("matches(") => {
                    re2::compile(literal, REGEX_BYTES_MAX).is_ok_and(|regex| regex.is_match(name))
                }
                Some("startsWith(") => name.starts_with(literal),
                Some("endsWith(") => name.ends_with(literal),
                Some("contains(") => name.contains(literal),
                _ => name == literal,
            }
        })
    }
}

fn terms(text: &str) -> Vec<Term> {
    let (mut all, mut term, mut letters) = (Vec::new(), Term::default(), text.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '\'' | '"' => {
                let (is_raw, mut literal) = (term.code.ends_with(['r', 'R']), String::new());
                while let Some(next) = letters.next().filter(|next| *next != letter) {
                    literal.extend(if next == '\\' && !is_raw {
                        letters.next()
                    } else {
                        Some(next)
                    });
                }
                term.literals.push((term.code.len(), literal));
            }
            '&' | '|' | '?' => all.push(std::mem::take(&mut term)),
            _ => term.code.extend(Some(letter).filter(|it| !it.is_whitespace())),
        }
    }
    all.push(term);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_count_as_comparisons() {
        let mut aliases = Aliases::default();
        aliases.insert("basic", &["free".to_owned()]);
        for (text, is_stale) in [
            ("identity.tier != 'free'", true),
            ("!identity.tier.matches('^(trial|free)$')", true),
            (r"identity.tier.matches(r'^f\w+')", true),
            ("identity.tier.startsWith('fr')", true),
            ("identity.tier in ['free', 'basic']", false),
            ("identity.tier.matches('free|basic')", false),
            ("identity.tier == 'pro' || identity.user == 'free'", false),
        ] {
            assert_eq!(find(text, "identity.tier", &aliases).is_some(), is_stale, "{text}");
        }
    }
}
