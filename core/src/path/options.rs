//! The path forms that an operator can tolerate.

/// Path forms that upstreams disagree on. They are refused or normalized unless the operator
/// tolerates them, in which case they are forwarded unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PathOptions {
    /// `%2F`, and `%5C` likewise: a slash that belongs to a segment.
    pub encoded_slash: bool,
    /// `;`, which some servers treat as the start of segment parameters.
    pub semicolon: bool,
    /// `%25` before two digits: a segment with a `%` in it, which some servers decode once more.
    pub double_encoding: bool,
    /// `//`: an empty segment, which some servers leave out.
    pub empty_segments: bool,
    /// `.` and `..`, which most servers resolve.
    pub dot_segments: bool,
    /// Encoded control characters other than NUL, which some servers remove.
    pub control_characters: bool,
}

impl PathOptions {
    /// Refuses no form, and resolves dot segments.
    pub const ALL: Self = Self {
        encoded_slash: true,
        semicolon: true,
        double_encoding: true,
        empty_segments: true,
        dot_segments: false,
        control_characters: true,
    };

    /// The forms that either tolerates.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self {
            encoded_slash: self.encoded_slash || other.encoded_slash,
            semicolon: self.semicolon || other.semicolon,
            double_encoding: self.double_encoding || other.double_encoding,
            empty_segments: self.empty_segments || other.empty_segments,
            dot_segments: self.dot_segments || other.dot_segments,
            control_characters: self.control_characters || other.control_characters,
        }
    }
}
