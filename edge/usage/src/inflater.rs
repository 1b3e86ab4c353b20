//! Decompresses a body for scanning, if an upstream ignores `accept-encoding: identity`.

use flate2::{Decompress, FlushDecompress, Status};

/// Output for each byte of input. Event streams are repetitive, but stay well below this.
const RATIO_MAX: usize = 256;

/// Output beyond that ratio, for a response that echoes a repetitive prompt.
const ALLOWANCE_BYTES: usize = 4 << 20;

/// Output is scanned in pieces of this size.
const PIECE_BYTES: usize = 8 * 1024;

/// The largest window of RFC 1951.
const WINDOW_BITS: u8 = 15;

#[derive(Debug)]
pub(crate) struct Inflater {
    /// `None` before each member (RFC 1952 §2.2).
    member: Option<Decompress>,
    buffer: Vec<u8>,
    /// `None` once the body has proved corrupt or too large.
    budget_bytes: Option<usize>,
}

impl Inflater {
    pub(crate) fn new() -> Self {
        Self { member: None, buffer: vec![0; PIECE_BYTES], budget_bytes: Some(ALLOWANCE_BYTES) }
    }

    /// Whether everything so far was decompressed, and the body may end here.
    pub(crate) fn is_complete(&self) -> bool {
        self.budget_bytes.is_some() && self.member.is_none()
    }

    pub(crate) fn feed(&mut self, input: &[u8], sink: impl FnMut(&[u8])) {
        let earned = input.len().saturating_mul(RATIO_MAX);
        self.budget_bytes =
            self.budget_bytes.and_then(|left| self.run(input, left.saturating_add(earned), sink));
    }

    /// Returns the rest of the budget.
    fn run(
        &mut self,
        mut input: &[u8],
        mut budget: usize,
        mut sink: impl FnMut(&[u8]),
    ) -> Option<usize> {
        loop {
            let member = match (&mut self.member, input.first()) {
                (Some(member), _) => member,
                (None, None) => return Some(budget),
                (empty, Some(&first)) => {
                    // Setting up a member is work too.
                    budget = budget.checked_sub(PIECE_BYTES)?;
                    empty.insert(decoder(first))
                }
            };
            let (total_in, total_out) = (member.total_in(), member.total_out());
            let status = member.decompress(input, &mut self.buffer, FlushDecompress::None);
            let read = (member.total_in() - total_in) as usize;
            let written = (member.total_out() - total_out) as usize;
            sink(self.buffer.get(..written)?);
            budget = budget.checked_sub(written)?;
            input = input.get(read..)?;
            if status.ok()? == Status::StreamEnd {
                self.member = None;
            } else if read == 0 && written == 0 {
                return Some(budget);
            }
        }
    }
}

/// Servers send `deflate` with or without zlib's header (RFC 9110 §8.4.1.2).
fn decoder(first_byte: u8) -> Decompress {
    match first_byte {
        0x1f => Decompress::new_gzip(WINDOW_BITS),
        _ => Decompress::new(first_byte & 0x0f == 8),
    }
}
