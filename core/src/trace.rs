//! W3C Trace Context, level 2: the `traceparent` and `tracestate` headers.

/// The header's name, also in gRPC metadata.
pub const TRACEPARENT: &str = "traceparent";

/// The name of the header with vendors' data about the trace.
pub const TRACESTATE: &str = "tracestate";

/// The length of `00-TRACE-PARENT-FLAGS`.
const HEADER_BYTES: usize = 55;

/// The flag that says that the caller records this trace.
const SAMPLED: u8 = 1;

/// The flag that says that the trace ID's last seven bytes are random.
const RANDOM: u8 = 2;

/// Entries of a valid trace state, and bytes of each key and each value.
const STATE_ENTRIES_MAX: usize = 32;
const STATE_PART_BYTES_MAX: usize = 256;

/// Bytes of a truncated trace state, and of the entries that it keeps by preference ("tracestate
/// Limits").
const STATE_BYTES_MAX: usize = 512;
const SHORT_ENTRY_BYTES_MAX: usize = 128;

/// A span's place in a trace. Neither id is zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// The trace.
    pub trace_id: u128,
    /// The span, which is the parent of the recipient's spans.
    pub span_id: u64,
    /// Whether the span is recorded.
    pub is_sampled: bool,
    /// Whether the trace ID is declared random. All spans of a trace keep this flag.
    pub is_random: bool,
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
        let (span_id, flags) = (u64::try_from(span_id).ok()?, u8::try_from(flags).ok()?);
        let (is_sampled, is_random) = (flags & SAMPLED != 0, flags & RANDOM != 0);
        is_valid.then_some(Self { trace_id, span_id, is_sampled, is_random })
    }

    /// The `trace-flags` field. Flags that the standard does not define are zero.
    pub fn flags(self) -> u8 {
        (u8::from(self.is_sampled) * SAMPLED) | (u8::from(self.is_random) * RANDOM)
    }

    /// The header's value.
    pub fn to_header(self) -> String {
        format!("00-{:032x}-{:016x}-{:02x}", self.trace_id, self.span_id, self.flags())
    }
}

/// Combines `tracestate` fields into one value, without empty entries and optional whitespace.
/// Returns `None` if there is no entry, or if the list is invalid.
pub fn parse_state<'a>(fields: impl Iterator<Item = &'a [u8]>) -> Option<String> {
    let entries = fields.flat_map(|field| field.split(|byte| *byte == b','));
    let entries = entries.map(<[u8]>::trim_ascii).filter(|entry| !entry.is_empty());
    let entries = entries.take(STATE_ENTRIES_MAX + 1).map(state_entry);
    let entries: Vec<_> = entries.collect::<Option<_>>()?;
    (1..=STATE_ENTRIES_MAX).contains(&entries.len()).then(|| entries.join(","))
}

/// Shortens a result of [`parse_state`] to 512 bytes by removing whole entries from the end, long
/// ones first. Returns `None` if it is short enough.
pub fn truncate_state(state: &str) -> Option<String> {
    let mut excess = state.len().checked_sub(STATE_BYTES_MAX).filter(|excess| *excess > 0)?;
    let mut entries: Vec<_> = state.split(',').collect();
    while excess > 0 && !entries.is_empty() {
        let long = entries.iter().rposition(|entry| entry.len() > SHORT_ENTRY_BYTES_MAX);
        let removed = entries.remove(long.unwrap_or(entries.len() - 1));
        excess = excess.saturating_sub(removed.len() + 1);
    }
    Some(entries.join(","))
}

/// The text of a valid `key=value`.
fn state_entry(entry: &[u8]) -> Option<&str> {
    let entry = str::from_utf8(entry).ok()?;
    let (key, value) = entry.split_once('=')?;
    let is_alphanumeric = |char: char| matches!(char, 'a'..='z' | '0'..='9');
    let is_valid = [key, value].iter().all(|part| (1..=STATE_PART_BYTES_MAX).contains(&part.len()))
        && key.starts_with(is_alphanumeric)
        && key.chars().all(|char| is_alphanumeric(char) || "_-*/@".contains(char))
        && value.chars().all(|char| matches!(char, ' '..='~') && char != '=');
    is_valid.then_some(entry)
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
#[path = "trace_tests.rs"]
mod tests;
