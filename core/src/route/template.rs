//! A path segment with both text and parameters, as OpenAPI writes it: `{id}.json`.

use std::fmt;
use std::ops::Range;

use super::PatternError;
use super::segment::{parse_literal, parse_name};

/// Parameters with text around them. Each is not empty, and an earlier one takes all that it can.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Template {
    /// The text before each parameter, and after the last. Only the outer two may be empty.
    pub(super) texts: Vec<String>,
    pub(super) names: Vec<Box<str>>,
}

impl Template {
    pub(super) fn parse(mut rest: &str) -> Result<Self, PatternError> {
        // The padding keeps a dot from being a dot segment.
        let literal = |text: &str| Ok(parse_literal(&format!("-{text}"))?[1..].to_owned());
        let mut template = Self { texts: Vec::new(), names: Vec::new() };
        while let Some((text, after)) = rest.split_once('{') {
            let (name, after) = after.split_once('}').ok_or(PatternError::Brackets)?;
            // `${NAME}` and `%{NAME}` are placeholders that another program has not expanded.
            if text.ends_with(['$', '%']) || text.is_empty() && !template.names.is_empty() {
                return Err(PatternError::Brackets);
            }
            // `v{1}` is the repetition of a regular expression.
            if name.starts_with(|first: char| first.is_ascii_digit()) {
                return Err(PatternError::Brackets);
            }
            template.texts.push(literal(text)?);
            template.names.push(parse_name(name)?);
            rest = after;
        }
        template.texts.push(literal(rest)?);
        Ok(template)
    }

    /// The range of the parameter at `index`, if the segment matches.
    pub(super) fn capture(&self, index: usize, segment: &str) -> Option<Range<usize>> {
        let [first, inner @ .., last] = &*self.texts else { return None };
        let is_boundary =
            |at: &usize| !segment.as_bytes()[at.saturating_sub(2)..*at].contains(&b'%');
        let middle = segment.strip_prefix(first)?.strip_suffix(last)?;
        let mut end = Some(first.len() + middle.len()).filter(is_boundary)?;
        let mut found = None;
        for (before, text) in inner.iter().enumerate().rev() {
            let starts = segment.get(..end.checked_sub(1)?)?.rmatch_indices(text);
            let start = starts.map(|(at, _)| at).find(is_boundary)?;
            if before + 1 == index {
                found = Some(start + text.len()..end);
            }
            end = start;
        }
        (end > first.len()).then(|| found.unwrap_or(first.len()..end))
    }
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, text) in self.texts.iter().enumerate() {
            let text = text.replace('*', "%2A").replace('$', "%24");
            match text.strip_prefix(':').filter(|_| index == 0) {
                Some(rest) => write!(f, "%3A{rest}")?,
                None => f.write_str(&text)?,
            }
            if let Some(name) = self.names.get(index) {
                write!(f, "{{{name}}}")?;
            }
        }
        Ok(())
    }
}
