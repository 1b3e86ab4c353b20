//! The units of the rate-limit protocol and their lengths.

crate::named_enum! {
    /// A window's length as the protocol names it, shortest first.
    ///
    /// Month and year are 30 and 365 days; every window starts at a multiple of its length since
    /// the UNIX epoch, so a week turns on Thursday 00:00 UTC.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Unit {
        /// One second.
        Second = "SECOND",
        /// 60 seconds.
        Minute = "MINUTE",
        /// 3 600 seconds.
        Hour = "HOUR",
        /// 86 400 seconds.
        Day = "DAY",
        /// 604 800 seconds.
        Week = "WEEK",
        /// 2 592 000 seconds: 30 days.
        Month = "MONTH",
        /// 31 536 000 seconds: 365 days.
        Year = "YEAR",
    }
}

impl Unit {
    /// The unit's length in seconds.
    pub const fn seconds(self) -> u32 {
        match self {
            Self::Second => 1,
            Self::Minute => 60,
            Self::Hour => 3_600,
            Self::Day => 86_400,
            Self::Week => 604_800,
            Self::Month => 2_592_000,
            Self::Year => 31_536_000,
        }
    }

    /// The unit with this name in any case: `second`, `MINUTE`, …
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|unit| unit.name().eq_ignore_ascii_case(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_names_parse_case_insensitively() {
        assert_eq!(Unit::parse("Minute"), Some(Unit::Minute));
        assert_eq!(Unit::parse("YEAR"), Some(Unit::Year));
        assert_eq!(Unit::parse("minutes"), None);
        assert_eq!(Unit::parse(""), None);
    }
}
