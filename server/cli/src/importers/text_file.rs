//! Reads a text file of a bounded size, in the encodings that spreadsheets write.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

/// Reads a file or pipe. A BOM may declare UTF-16, which some spreadsheets write.
pub(crate) fn read_text(file: &Path, bytes_max: u64) -> Result<String, String> {
    let mut bytes = read_bytes(file, bytes_max)?;
    match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => return utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => return utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, ..] => drop(bytes.drain(..3)),
        _ => {}
    }
    String::from_utf8(bytes).map_err(|error| {
        let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        format!("line {line}: invalid UTF-8; save the file as UTF-8 text or `CSV UTF-8`")
    })
}

fn read_bytes(file: &Path, bytes_max: u64) -> Result<Vec<u8>, String> {
    let unreadable = |error| format!("cannot read the file: {error}");
    let file = File::open(file).map_err(unreadable)?;
    let length = file.metadata().map_err(unreadable)?.len();
    if length <= bytes_max {
        // A pipe has no length, and a file may grow.
        let mut bytes = Vec::with_capacity(length as usize);
        if file.take(bytes_max + 1).read_to_end(&mut bytes).map_err(unreadable)? as u64 <= bytes_max
        {
            return Ok(bytes);
        }
    }
    Err(format!(
        "the file is larger than the maximum of {} MiB; split it into smaller files",
        bytes_max >> 20
    ))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let units = bytes.as_chunks().0.iter().map(|pair| unit(*pair));
    let text = char::decode_utf16(units).collect::<Result<String, _>>();
    text.map_err(|_| "invalid UTF-16; save the file as UTF-8 text or `CSV UTF-8`".to_owned())
}
