//! W3C Trace Context, level 2: the `traceparent` header.

/// The header's name, also in gRPC metadata.
pub const TRACEPARENT: &str = "traceparent";

/// The length of `00-TRACE-PARENT-FLAGS`.
const HEADER_BYTES: usize = 55;

/// The flag that says that the caller records this trace.
const SAMPLED: u128 = 1;

/// A span's place in a trace. Neither id is zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// The trace.
    pub trace_id: u128,
    /// The span, which is the parent of the recipient's spans.
    pub span_id: u64,
    /// Whether the span is recorded.
    pub is_sampled: bool,
}

impl TraceContext {
    /// Parses a header's value. A later version begins like version 0, and goes on behind a `-`.
    pub fn parse(header: &[u8]) -> Option<Self> {
        let (prefix, rest) = header.split_at_checked(HEADER_BYTES)?;
        let mut parts = prefix.split(|byte| *byte == b'-');
        let mut next = |digits| parts.next().filter(|part| part.len() == digits).and_then(hex);
        let (version, trace_id, span_id, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
        let is_complete = rest.is_empty() || version != 0 && rest.starts_with(b"-");
        let is_valid = is_complete && version != 0xff && trace_id != 0 && span_id != 0;
        let (span_id, is_sampled) = (u64::try_from(span_id).ok()?, flags & SAMPLED != 0);
        is_valid.then_some(Self { trace_id, span_id, is_sampled })
    }

    /// The header's value.
    pub fn to_header(self) -> String {
        format!("00-{:032x}-{:016x}-{:02x}", self.trace_id, self.span_id, u8::from(self.is_sampled))
    }
}

/// The standard allows lower case only.
fn hex(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0, |number, digit| {
        let value = match digit {
            b'0'..=b'9' => digit - b'0',
            b'a'..=b'f' => digit - b'a' + 10,
            _ => return None,
        };
        Some(number << 4 | u128::from(value))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_well_formed_headers_parse() {
        let (trace, span) = ("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
        for (header, is_sampled) in [
            (format!("00-{trace}-{span}-01"), Some(true)),
            (format!("00-{trace}-{span}-02"), Some(false)),
            (format!("01-{trace}-{span}-03-later"), Some(true)),
            (format!("00-{trace}-{span}-01-later"), None),
            (format!("01-{trace}-{span}-01later"), None),
            (format!("ff-{trace}-{span}-01"), None),
            (format!("00-{}-{span}-01", trace.to_uppercase()), None),
            (format!("00-{:032}-{span}-01", 0), None),
            (format!("00-{trace}-{:016}-01", 0), None),
            (format!("00-{span}-{trace}-01"), None),
            (format!("00-{trace}-{span}-+1"), None),
            (String::new(), None),
        ] {
            let parsed = TraceContext::parse(header.as_bytes());
            assert_eq!(parsed.map(|context| context.is_sampled), is_sampled, "{header}");
        }
    }

    proptest! {
        #[test]
        fn context_survives_its_header(trace_id in 1_u128.., span_id in 1_u64.., is_sampled: bool) {
            let context = TraceContext { trace_id, span_id, is_sampled };
            prop_assert_eq!(TraceContext::parse(context.to_header().as_bytes()), Some(context));
        }
    }
}
