//! One status or a class of them, for status maps and health checks.

use http::StatusCode;

/// A status pattern; an exact status takes precedence over its class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StatusMatch {
    /// This one.
    Exact(StatusCode),
    /// All that begin with this digit.
    Class(u16),
}

impl StatusMatch {
    /// Reads `404` or `5xx`.
    pub fn parse(text: &str) -> Option<Self> {
        let (digits, count) = text.strip_suffix("xx").map_or((text, 3), |digit| (digit, 1));
        let is_number = digits.len() == count && digits.bytes().all(|b| b.is_ascii_digit());
        let number: u16 = digits.parse().ok().filter(|_| is_number)?;
        match number {
            2..=5 => Some(Self::Class(number)),
            200..=599 => StatusCode::from_u16(number).ok().map(Self::Exact),
            _ => None,
        }
    }

    pub(crate) fn matches(self, status: StatusCode) -> bool {
        match self {
            Self::Exact(one) => one == status,
            Self::Class(class) => status.as_u16() / 100 == class,
        }
    }
}
