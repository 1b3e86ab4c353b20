//! The framing of a link: each message follows its length.

use bytes::{Buf as _, BytesMut};
use prost::Message as _;
use tollgate_proto::peer::LinkFrame;
use tollgate_proto::peer::link_frame::Kind;

/// The first byte of a link, because its first frame is short.
pub(super) const FIRST_BYTE: u8 = 0;

/// Why a link's input is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The length is beyond the bound.
    #[error("a frame has {length} bytes, but the limit is {max}")]
    TooLong {
        /// The frame's length.
        length: usize,
        /// The bound.
        max: usize,
    },
    /// The frame is no `LinkFrame`.
    #[error(transparent)]
    Invalid(#[from] prost::DecodeError),
}

/// A frame that belongs to no stream.
pub(super) const fn of(kind: Kind) -> LinkFrame {
    LinkFrame { group: 0, stream: 0, kind: Some(kind) }
}

/// Appends a frame to `output`.
pub fn encode(frame: &LinkFrame, output: &mut Vec<u8>) {
    let (header, body) = (output.len(), output.len() + size_of::<u32>());
    output.resize(body, 0);
    frame.encode_raw(output);
    let length = u32::try_from(output.len() - body).unwrap_or(u32::MAX);
    output[header..body].copy_from_slice(&length.to_be_bytes());
}

/// Takes the first frame from `input`; `None` while it is incomplete.
///
/// # Errors
/// As soon as the length shows a frame of more than `max` bytes, or if the frame is invalid.
pub fn decode(input: &mut BytesMut, max: usize) -> Result<Option<LinkFrame>, FrameError> {
    let Some((header, body)) = input.split_first_chunk() else { return Ok(None) };
    let length = u32::from_be_bytes(*header) as usize;
    if length > max {
        return Err(FrameError::TooLong { length, max });
    }
    let Some(body) = body.get(..length) else { return Ok(None) };
    // A copy, so that a batch that waits does not keep the whole buffer.
    let frame = LinkFrame::decode(body)?;
    input.advance(size_of::<u32>() + length);
    Ok(Some(frame))
}
