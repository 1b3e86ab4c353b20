//! The ID by which a proxy's log and Tollgate's name the same decision.

/// Identifies a decision in the log and in responses to proxies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecisionId(pub(crate) u64);

impl std::fmt::Display for DecisionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.to_text())
    }
}

impl DecisionId {
    /// Whether a text has the form of [`Self::to_text`].
    pub(crate) fn is_text(text: &str) -> bool {
        text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    }

    /// Sixteen hexadecimal digits, without the cost of formatting.
    pub(crate) fn to_text(self) -> String {
        let digit = |at: u32| char::from_digit((self.0 >> (60 - 4 * at)) as u32 & 0xf, 16);
        let mut text = String::with_capacity(16);
        text.extend((0..16).filter_map(digit));
        text
    }
}
