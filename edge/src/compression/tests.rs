//! Tests the choice of a coding, and that any sequence of frames decodes to its input.

use std::io::Read as _;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use proptest::prelude::*;
use tollgate_runtime::share::{CallerId, Pool};

use super::*;
use crate::header_value::value;

fn decode(coding: Coding, bytes: &[u8]) -> (Vec<u8>, bool) {
    let mut text = Vec::new();
    let read = match coding {
        Coding::Gzip => flate2::read::GzDecoder::new(bytes).read_to_end(&mut text),
        Coding::Zstd => zstd::Decoder::new(bytes).unwrap().read_to_end(&mut text),
    };
    (text, read.is_ok())
}

#[test]
fn highest_weight_wins_then_route_order() {
    let codings = [Coding::Zstd, Coding::Gzip].into();
    let compression = Compression { codings, types: Box::default(), bytes_min: 0 };
    for (accepted, expected) in [
        ("gzip, deflate, br, zstd", Some(Coding::Zstd)),
        ("GZIP;Q=1.0, zstd;q=0.5", Some(Coding::Gzip)),
        ("zstd;q=0, *", Some(Coding::Gzip)),
        ("gzip;q=0.5, identity", None),
        ("gzip;q=0", None),
        ("br, gzipped", None),
        ("", None),
    ] {
        let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, value(accepted))]);
        assert_eq!(compression.choose(&headers), expected, "{accepted}");
    }
}

#[test]
fn pause_flushes_all_input() {
    for coding in [Coding::Gzip, Coding::Zstd] {
        let line = stream::iter([Ok(Frame::data(Bytes::from_static(b"{\"first\": 1}\n")))]);
        let encoder =
            CountedEncoder::new(coding, None, Pool::new(1).permit(CallerId::default())).unwrap();
        let mut body = CompressedBody::new(StreamBody::new(line.chain(stream::pending())), encoder);
        let (mut output, mut cx) = (Vec::new(), Context::from_waker(Waker::noop()));
        while let Poll::Ready(Some(frame)) = std::pin::Pin::new(&mut body).poll_frame(&mut cx) {
            output.extend(frame.unwrap().into_data().unwrap());
        }
        assert_eq!(decode(coding, &output), (b"{\"first\": 1}\n".to_vec(), false));
    }
}

#[test]
fn caller_beyond_its_share_has_no_encoder() {
    let pool = Pool::new(16);
    let encoder = || CountedEncoder::new(Coding::Zstd, Some(1), pool.permit(CallerId::default()));
    let mut held: Vec<_> = std::iter::from_fn(encoder).collect();
    assert_eq!(held.len(), 14);
    held.pop();
    assert!(encoder().is_some());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn frames_decode_to_their_input(
        lengths in prop::collection::vec(0_usize..70_000, 0..6),
        is_gzip: bool,
        is_sized: bool,
    ) {
        let coding = if is_gzip { Coding::Gzip } else { Coding::Zstd };
        let chunk = |length: &usize| (0..*length).map(|at| (at * at / 7) as u8).collect();
        let chunks: Vec<Vec<u8>> = lengths.iter().map(chunk).collect();
        let trailers = HeaderMap::from_iter([(CONTENT_TYPE, value("a"))]);
        let frames = chunks.iter().map(|chunk| Frame::data(Bytes::from(chunk.clone())));
        let frames = frames.chain([Frame::trailers(trailers.clone())]).map(Ok);
        let length = is_sized.then(|| lengths.iter().sum::<usize>() as u64);
        let encoder = CountedEncoder::new(coding, length, Pool::new(1).permit(CallerId::default())).unwrap();
        let body = CompressedBody::new(StreamBody::new(stream::iter(frames)), encoder);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let collected = runtime.block_on(body.collect()).unwrap();
        prop_assert_eq!(collected.trailers(), Some(&trailers));
        prop_assert_eq!(decode(coding, &collected.to_bytes()), (chunks.concat(), true));
    }
}
