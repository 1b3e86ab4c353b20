//! Finds the numbers of a JSON text as they are written, because the parser reports only values.

/// A cursor that follows the parser from number to number, and scans only when one is needed.
pub(super) struct NumberLiterals<'t> {
    rest: &'t [u8],
    /// Numbers in `rest` that the parser has already passed.
    skipped: usize,
}

impl<'t> NumberLiterals<'t> {
    pub(super) const fn new(text: &'t [u8]) -> Self {
        Self { rest: text, skipped: 0 }
    }

    /// Passes one number.
    pub(super) const fn skip(&mut self) {
        self.skipped += 1;
    }

    /// Passes one number, and returns it if it is an integer other than `-0`.
    pub(super) fn next_if_integer(&mut self) -> Option<&'t str> {
        let skipped = std::mem::take(&mut self.skipped);
        let literal = std::iter::from_fn(|| self.scan()).nth(skipped)?;
        str::from_utf8(literal).ok().filter(|text| *text != "-0" && !text.contains(['.', 'e', 'E']))
    }

    fn scan(&mut self) -> Option<&'t [u8]> {
        let (mut is_quoted, mut is_escaped) = (false, false);
        let start = self.rest.iter().position(|byte| {
            is_quoted ^= *byte == b'"' && !is_escaped;
            is_escaped = *byte == b'\\' && !is_escaped;
            !is_quoted && (byte.is_ascii_digit() || *byte == b'-')
        })?;
        let text = &self.rest[start..];
        let len = text.iter().take_while(|byte| b"0123456789+-.eE".contains(byte)).count();
        self.rest = &text[len..];
        Some(&text[..len])
    }
}
