//! Bounds the size of a request's body as it passes.

use crate::client_body::UploadError;

/// Bytes before each gRPC message: a flag for compression, and the length.
const PREFIX_BYTES: usize = 5;

/// A bound on a whole body, or on each of its gRPC messages.
#[derive(Debug)]
pub(super) struct SizeLimit {
    max: u64,
    messages: Option<MessageCursor>,
}

#[derive(Debug, Default)]
struct MessageCursor {
    /// Bytes that remain of the current message.
    left: usize,
    /// The next message's prefix, as far as it has arrived.
    prefix: [u8; PREFIX_BYTES],
    filled: usize,
}

impl SizeLimit {
    pub(super) const fn new(max: u64) -> Self {
        Self { max, messages: None }
    }

    /// Applies the bound to each message, for as long as the body has gRPC's framing.
    pub(super) fn apply_to_messages(&mut self) {
        self.messages = Some(MessageCursor::default());
    }

    /// Checks the next `data`, with which the body has `total` bytes.
    pub(super) fn check(&mut self, mut data: &[u8], total: u64) -> Result<(), UploadError> {
        while let Some(cursor) = &mut self.messages {
            let skipped = cursor.left.min(data.len());
            cursor.left -= skipped;
            let Some((byte, rest)) = data[skipped..].split_first() else { return Ok(()) };
            data = rest;
            cursor.prefix[cursor.filled] = *byte;
            cursor.filled += 1;
            if cursor.filled == PREFIX_BYTES {
                let [flag, length @ ..] = cursor.prefix;
                cursor.left = u32::from_be_bytes(length) as usize;
                cursor.filled = 0;
                if flag > 1 {
                    self.messages = None;
                } else if cursor.left as u64 > self.max {
                    return Err(UploadError::TooLong);
                }
            }
        }
        if total > self.max { Err(UploadError::TooLong) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_framed_bodies_exceed_the_total() {
        let message = |flag, length| [vec![flag, 0, 0, 0, length], vec![9; length.into()]].concat();
        let framed = [message(0, 20), message(0, 0), message(1, 20)].concat();
        for (body, passes) in [
            (framed.repeat(9), true),
            ([framed.clone(), message(0, 21)].concat(), false),
            ([framed, message(2, 0)].concat(), false),
            (vec![b'x'; 20], true),
            (vec![b'x'; 21], false),
        ] {
            for step in 1..=body.len() {
                let mut limit = SizeLimit::new(20);
                limit.apply_to_messages();
                let mut total = 0;
                let result = body.chunks(step).try_for_each(|data| {
                    total += data.len() as u64;
                    limit.check(data, total)
                });
                assert_eq!(result.is_ok(), passes, "{body:?} in steps of {step}");
            }
        }
    }
}
