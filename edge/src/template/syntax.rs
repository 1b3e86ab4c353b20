//! Finds the end of a placeholder, whose claim name may contain braces and the delimiters of a URL.

/// Splits the text after a `{` into the placeholder's name and what follows its `}`.
pub(super) fn split_placeholder(text: &str) -> Option<(&str, &str)> {
    let (mut quote, mut previous, mut is_escaped) = (None, ' ', false);
    let unquoted = text.split_once(|letter| {
        match quote {
            None if previous == '[' && matches!(letter, '"' | '\'') => quote = Some(letter),
            Some(open) if letter == open && !is_escaped => quote = None,
            _ => {}
        }
        (previous, is_escaped) = (letter, letter == '\\' && !is_escaped);
        letter == '}' && quote.is_none()
    });
    unquoted.filter(|_| text.starts_with("claims")).or_else(|| text.split_once('}'))
}

/// Splits a template at each ASCII `delimiter` that is not part of a claim's name.
pub(crate) fn split_outside_claims(text: &str, delimiter: char) -> Vec<&str> {
    let (mut parts, mut start, mut at) = (Vec::new(), 0, 0);
    while let Some(offset) = text[at..].find(['{', delimiter]) {
        at += offset + 1;
        let rest = &text[at..];
        if text[..at].ends_with(delimiter) {
            parts.push(&text[start..at - 1]);
            start = at;
        } else if rest.starts_with('{') {
            at += 1;
        } else if rest.starts_with("claims") {
            at += split_placeholder(rest).map_or(0, |(name, _)| name.len());
        }
    }
    parts.push(&text[start..]);
    parts
}
