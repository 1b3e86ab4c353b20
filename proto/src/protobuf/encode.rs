//! HOT PATH: writes a message's fields into one buffer.

use std::time::Duration;

use super::{LENGTH_DELIMITED, VARINT};

/// Appends fields to a buffer. Like `prost`, it omits scalars that have their default value.
#[derive(Debug)]
pub struct Encoder<'a>(&'a mut Vec<u8>);

impl<'a> Encoder<'a> {
    /// An encoder that appends to `buffer`.
    pub const fn new(buffer: &'a mut Vec<u8>) -> Self {
        Self(buffer)
    }

    /// An unsigned number, an enum or a boolean.
    #[inline]
    pub(crate) fn varint(&mut self, number: u32, value: impl Into<u64>) {
        let value = value.into();
        if value != 0 {
            self.put_key(number, VARINT);
            self.put_varint(value);
        }
    }

    #[inline]
    pub(crate) fn string(&mut self, number: u32, value: &str) {
        if !value.is_empty() {
            self.present_string(number, value);
        }
    }

    /// A string of a repeated field or a `oneof`, which is written even if it is empty.
    #[inline]
    pub(crate) fn present_string(&mut self, number: u32, value: &str) {
        self.put_key(number, LENGTH_DELIMITED);
        self.put_varint(value.len() as u64);
        self.0.extend_from_slice(value.as_bytes());
    }

    /// Appends encoded fields, or the content of a `bytes` field.
    #[inline]
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// A nested message, whose fields `write` adds.
    #[inline]
    pub(crate) fn message(&mut self, number: u32, write: impl FnOnce(&mut Self)) {
        self.put_key(number, LENGTH_DELIMITED);
        // Most messages have a length of one byte. Moving the others costs less than a second pass.
        self.0.push(0);
        let start = self.0.len();
        write(self);
        match u8::try_from(self.0.len() - start) {
            Ok(length) if length < 0x80 => self.0[start - 1] = length,
            _ => self.widen_length(start),
        }
    }

    /// A `google.protobuf.Duration`.
    #[inline]
    pub(crate) fn duration(&mut self, number: u32, value: Duration) {
        self.message(number, |duration| {
            duration.varint(1, value.as_secs().min(i64::MAX.unsigned_abs()));
            duration.varint(2, value.subsec_nanos());
        });
    }

    /// Replaces the byte before `start` with the length of what follows it.
    fn widen_length(&mut self, start: usize) {
        let end = self.0.len();
        self.put_varint((end - start) as u64);
        let width = self.0.len() - end;
        let mut length = [0; 10];
        length[..width].copy_from_slice(&self.0[end..]);
        self.0.copy_within(start..end, start - 1 + width);
        self.0[start - 1..][..width].copy_from_slice(&length[..width]);
        self.0.pop();
    }

    #[inline]
    fn put_key(&mut self, number: u32, wire_type: u64) {
        self.put_varint(u64::from(number) << 3 | wire_type);
    }

    #[inline]
    fn put_varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }
}

#[cfg(test)]
mod tests {
    use prost::encoding::{message, string};

    use super::*;

    #[test]
    fn nested_lengths_widen_like_prost() {
        for length in [0, 1].into_iter().chain(120..130).chain(16_375..16_385).chain([1 << 21]) {
            let text = "abcdefg".chars().cycle().take(length).collect::<String>();
            let (mut written, mut expected) = (vec![7], vec![7]);
            let mut encoder = Encoder::new(&mut written);
            encoder.message(20, |nested| nested.string(1, &text));
            encoder.present_string(2, &text);
            // A `String` is the message `google.protobuf.StringValue`.
            message::encode(20, &text, &mut expected);
            string::encode(2, &text, &mut expected);
            assert!(written == expected, "{length} bytes");
        }
    }
}
