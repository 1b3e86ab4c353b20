//! The lines of a golden file: a kind, and bytes in hexadecimal.

use std::fmt::Write as _;

use bytes::Bytes;

pub(super) fn write_hex(kind: &str, all: &[Bytes], to: &mut String) {
    for bytes in all {
        let hex: String = bytes.iter().fold(String::new(), |mut hex, byte| {
            write!(hex, "{byte:02x}").expect("written");
            hex
        });
        writeln!(to, "{kind} {hex}").expect("written");
    }
}

pub(super) fn read_hex(text: &str, kind: &str) -> Vec<Bytes> {
    let of_kind = text.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' '));
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    of_kind.map(|hex| hex.as_bytes().chunks(2).filter_map(byte).collect()).collect()
}
