//! The texts that one of Envoy's matchers accepts.

use regex::escape;
use tollgate_core::route::AnchoredRegex;

use super::Field;

/// A set of paths, or of values of a header or parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum TextSet {
    #[default]
    Any,
    Exact(String),
    Prefix(String),
    /// This path, and those that continue it with a slash.
    Below(String),
    Regex(AnchoredRegex),
}

/// The texts that two sets share.
pub(super) enum Common {
    Nothing,
    Exactly(TextSet),
    /// No single pattern describes them, but this one includes them.
    Within(TextSet),
}

impl TextSet {
    /// Reads a `StringMatcher`. `None` if it has no equivalent.
    pub(super) fn from_matcher(matcher: Field<'_>) -> Option<Self> {
        let [kind] = matcher.others(&["ignore_case"])[..] else {
            return match matcher.get("exact").text() {
                Some("") => Some(Self::Exact(String::new())),
                _ => None,
            };
        };
        let set = Self::from_kind(kind, matcher.get(kind))?;
        let is_regex = matcher.get("safe_regex").is_present();
        if matcher.get("ignore_case").boolean() == Some(true) && !is_regex {
            return set.ignoring_case();
        }
        Some(set)
    }

    /// Reads the field `kind` of a `StringMatcher`.
    pub(super) fn from_kind(kind: &str, value: Field<'_>) -> Option<Self> {
        let text = value.scalar();
        match kind {
            "exact" => Some(Self::Exact(text)),
            "prefix" => Some(Self::Prefix(text)),
            "suffix" => Self::regex(&format!(".*{}", escape(&text))),
            "contains" => Self::regex(&format!(".*{}.*", escape(&text))),
            "safe_regex" | "safeRegex" => Self::regex(value.get("regex").text()?),
            _ => None,
        }
    }

    /// `None` if Tollgate cannot read the expression as RE2 does.
    pub(super) fn regex(source: &str) -> Option<Self> {
        if differs_from_re2(source) {
            return None;
        }
        AnchoredRegex::parse(source).map(Self::Regex)
    }

    pub(super) fn ignoring_case(&self) -> Option<Self> {
        Self::regex(&format!("(?i){}", self.to_regex()))
    }

    /// An expression that matches the whole of each text.
    pub(super) fn to_regex(&self) -> String {
        match self {
            Self::Any => ".*".to_owned(),
            Self::Exact(text) => escape(text),
            Self::Prefix(text) => format!("{}.*", escape(text)),
            Self::Below(text) => format!("{}(/.*)?", escape(text)),
            Self::Regex(regex) => regex.to_string(),
        }
    }

    pub(super) fn contains(&self, text: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(own) => own == text,
            Self::Prefix(own) => text.starts_with(own),
            Self::Below(own) => {
                text.strip_prefix(own).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            }
            Self::Regex(regex) => regex.is_match(text),
        }
    }

    /// Whether it is certain that this set includes `other`.
    pub(super) fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Any, _) => true,
            (_, Self::Exact(text)) => self.contains(text),
            (Self::Prefix(own), _) => other.start().starts_with(own),
            (Self::Below(own), _) if other.start().starts_with(&format!("{own}/")) => true,
            (Self::Regex(regex), _) => {
                let source = regex.to_string();
                let start = literal_start(&source);
                let other_start = other.start();
                let Some(more) = other_start.strip_prefix(start) else { return false };
                match source.trim_start_matches('^').trim_end_matches('$').strip_prefix(start) {
                    Some(".*") => true,
                    Some(".+") if !more.is_empty() => true,
                    _ => self == other,
                }
            }
            _ => self == other,
        }
    }

    pub(super) fn intersect(&self, other: &Self) -> Common {
        if self.covers(other) {
            return Common::Exactly(other.clone());
        }
        if other.covers(self) {
            return Common::Exactly(self.clone());
        }
        if matches!(self, Self::Exact(_)) || matches!(other, Self::Exact(_)) {
            return Common::Nothing;
        }
        let mut sets = [(self.start(), self), (other.start(), other)];
        sets.sort_by_key(|(start, _)| start.len());
        let [(short, wide), (long, narrow)] = sets;
        let leaves_segment = matches!(wide, Self::Below(_)) && long.len() > short.len();
        if long.starts_with(&short) && !leaves_segment {
            Common::Within(narrow.clone())
        } else {
            Common::Nothing
        }
    }

    /// A text with which all members start.
    fn start(&self) -> String {
        match self {
            Self::Any => String::new(),
            Self::Exact(text) | Self::Prefix(text) | Self::Below(text) => text.clone(),
            Self::Regex(regex) => literal_start(&regex.to_string()).to_owned(),
        }
    }
}

fn literal_start(regex: &str) -> &str {
    if regex.contains('|') {
        return "";
    }
    let regex = regex.strip_prefix('^').unwrap_or(regex);
    let is_literal = |letter: char| letter.is_ascii_alphanumeric() || "/_-".contains(letter);
    let end = regex.find(|letter| !is_literal(letter)).unwrap_or(regex.len());
    if regex[end..].starts_with(['?', '*', '{']) {
        // The last letter may be absent.
        return &regex[..end.saturating_sub(1)];
    }
    &regex[..end]
}

/// Whether the expression has characters that are literal in RE2, but operators in Rust's syntax.
fn differs_from_re2(regex: &str) -> bool {
    let mut is_in_class = false;
    let mut letters = regex.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => {
                if matches!(letters.next(), Some('<' | '>')) {
                    return true;
                }
            }
            '[' if !is_in_class => {
                is_in_class = true;
                letters.next_if_eq(&'^');
                letters.next_if_eq(&']');
            }
            '[' if letters.peek() == Some(&':') => {
                // A named class such as `[:alpha:]` means the same in both.
                letters.find(|letter| *letter == ']');
            }
            '[' => return true,
            ']' => is_in_class = false,
            '&' | '-' | '~' if is_in_class && letters.peek() == Some(&letter) => return true,
            _ => {}
        }
    }
    false
}
