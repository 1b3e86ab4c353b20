//! HOT PATH: reads a message's fields in place.

use super::{FIXED_32, FIXED_64, LENGTH_DELIMITED, VARINT};

/// A field's value. Each accessor gives `None` for another wire type.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Field<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
    /// No decoder here reads a fixed-width number.
    Fixed64,
    Fixed32,
}

impl<'a> Field<'a> {
    #[inline]
    pub(crate) const fn varint(self) -> Option<u64> {
        if let Self::Varint(number) = self { Some(number) } else { None }
    }

    /// The content of a `bytes` field, or an encoded message.
    #[inline]
    pub(crate) const fn bytes(self) -> Option<&'a [u8]> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }

    /// A string whose bytes are all that is needed, which is quicker to check.
    #[cfg(feature = "envoy")]
    #[inline]
    pub(crate) fn utf8(self) -> Option<&'a [u8]> {
        self.bytes().filter(|bytes| bytes.is_ascii() || str::from_utf8(bytes).is_ok())
    }

    #[inline]
    pub(crate) fn string(self) -> Option<&'a str> {
        str::from_utf8(self.bytes()?).ok()
    }
}

/// Passes each field to `visit` with its number. `None` if the message is malformed, has a group,
/// or `visit` declines a field.
#[inline]
pub(crate) fn for_each_field<'a>(
    mut message: &'a [u8],
    mut visit: impl FnMut(u32, Field<'a>) -> Option<()>,
) -> Option<()> {
    while !message.is_empty() {
        let key = varint(&mut message)?;
        let number = u32::try_from(key).ok().map(|key| key >> 3).filter(|number| *number > 0)?;
        let field = match key & 7 {
            VARINT => Field::Varint(varint(&mut message)?),
            LENGTH_DELIMITED => {
                let length = usize::try_from(varint(&mut message)?).ok()?;
                Field::Bytes(message.split_off(..length)?)
            }
            FIXED_64 => message.split_off(..8).map(|_| Field::Fixed64)?,
            FIXED_32 => message.split_off(..4).map(|_| Field::Fixed32)?,
            _ => return None,
        };
        visit(number, field)?;
    }
    Some(())
}

/// Reads the strings in fields 1 and 2, as of a map's entry.
#[inline]
pub(crate) fn string_pair(message: &[u8]) -> Option<(&str, &str)> {
    let (mut key, mut value) = ("", "");
    for_each_field(message, |number, field| {
        match number {
            1 => key = field.string()?,
            2 => value = field.string()?,
            _ => {}
        }
        Some(())
    })?;
    Some((key, value))
}

/// Sets a field of a message type. Declines a second occurrence, which `prost` would merge.
#[inline]
pub(crate) fn set_once<T>(slot: &mut Option<T>, value: T) -> Option<()> {
    slot.replace(value).is_none().then_some(())
}

#[inline]
fn varint(bytes: &mut &[u8]) -> Option<u64> {
    match bytes.split_first()? {
        (&byte, rest) if byte < 0x80 => {
            *bytes = rest;
            Some(byte.into())
        }
        _ => prost::encoding::decode_varint(bytes).ok(),
    }
}
