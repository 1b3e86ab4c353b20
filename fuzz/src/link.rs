//! The frames of a link between two members.

use bytes::BytesMut;
use tollgate_proto::peer::LinkFrame;
use tollgate_proto::peer::link_frame::Kind;
use tollgate_raft::network::convert;
use tollgate_raft::network::link::frame::{self, FrameError};

const FRAME_BYTES_MAX: usize = 512;

/// Reads never change the frames, an incomplete frame stays within its bound, and accepted entries
/// have no gap. The first byte is the size of a read.
///
/// # Panics
/// If one of these does not hold.
pub fn link(data: &[u8]) {
    let Some((&size, input)) = data.split_first() else { return };
    let whole = read(input, usize::MAX);
    assert_eq!(read(input, usize::from(size) + 1), whole);
    for frame in whole.into_iter().flatten() {
        let mut encoded = Vec::new();
        frame::encode(&frame, &mut encoded);
        assert_eq!(frame::decode(&mut encoded[..].into(), usize::MAX), Ok(Some(frame.clone())));
        match frame.kind {
            Some(Kind::Append(request)) => {
                let from = request.vote.map_or(0, |vote| vote.node);
                let Ok(request) = convert::read_append(from, request) else { continue };
                let ids = request.entries.iter().map(|entry| entry.log_id);
                let ids: Vec<_> = request.prev_log_id.into_iter().chain(ids).collect();
                assert!(ids.is_sorted_by(|a, b| a < b && a.index.checked_add(1) == Some(b.index)));
            }
            Some(Kind::Appended(response)) => drop(convert::read_append_response(response)),
            _ => {}
        }
    }
}

/// The frames up to the first error.
fn read(input: &[u8], size: usize) -> Vec<Result<LinkFrame, FrameError>> {
    let (mut buffer, mut frames) = (BytesMut::new(), Vec::new());
    for chunk in input.chunks(size) {
        buffer.extend_from_slice(chunk);
        while let Some(frame) = frame::decode(&mut buffer, FRAME_BYTES_MAX).transpose() {
            frames.push(frame);
            if frames.last().is_some_and(Result::is_err) {
                return frames;
            }
        }
        assert!(buffer.len() < size_of::<u32>() + FRAME_BYTES_MAX);
    }
    frames
}
