//! Tests of body metering against the memory budget.

use std::collections::VecDeque;
use std::convert::Infallible;

use http_body_util::BodyExt as _;

use super::*;

const FREE: &[u8] = &[0; FREE_BODY_BYTES];

/// A body of pieces that says when it is at its end, as HTTP/2's does.
struct Chunks(VecDeque<&'static [u8]>);

impl Body for Chunks {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.pop_front().map(|chunk| Ok(Frame::data(Bytes::from_static(chunk)))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_empty()
    }
}

fn metered(chunks: &[&'static [u8]], budget: MemoryBudget) -> MeteredBody<Chunks> {
    MeteredBody::new(Chunks(chunks.iter().copied().collect()), budget)
}

fn next<T>(
    body: &mut MeteredBody<Chunks>,
    read: impl FnOnce(Option<Result<usize, String>>) -> T,
) -> T {
    let mut cx = Context::from_waker(std::task::Waker::noop());
    match Pin::new(body).poll_frame(&mut cx) {
        Poll::Ready(frame) => read(frame.map(|frame| match frame {
            Ok(frame) => Ok(frame.data_ref().map_or(0, Bytes::len)),
            Err(error) => Err(error.to_string()),
        })),
        Poll::Pending => panic!("these pieces are always there"),
    }
}

#[test]
fn permit_is_released_on_drop() {
    let budget = MemoryBudget::new(10);
    let held = budget.acquire(7).unwrap();
    assert_eq!((budget.used(), budget.acquire(4).unwrap_err()), (7, BudgetError));
    assert_eq!((budget.check_capacity(2), budget.check_capacity(3)), (Ok(()), Err(BudgetError)));
    drop(held);
    assert_eq!(budget.used(), 0);
    assert!(budget.acquire(9).is_ok());
    assert_eq!(budget.acquire(usize::MAX).unwrap_err(), BudgetError);
}

#[test]
fn one_peer_leaves_room_for_another() {
    let budget = MemoryBudget::new(8_000);
    let of_peer = |last| budget.for_peer(Peer::Address(([10, 0, 0, last], 1).into()));
    let _held = of_peer(1).acquire(7_000).unwrap();
    assert_eq!(of_peer(1).acquire(100).unwrap_err(), BudgetError);
    assert!(of_peer(2).acquire(100).is_ok());
}

#[test]
fn single_frame_body_is_not_counted() {
    let budget = MemoryBudget::new(1);
    let mut body = metered(&[&[0; 2 * FREE_BODY_BYTES]], budget);
    assert_eq!(next(&mut body, |frame| frame), Some(Ok(2 * FREE_BODY_BYTES)));
    assert_eq!(budget.used(), 0);
}

#[test]
fn small_body_is_never_counted() {
    let budget = MemoryBudget::new(0);
    let mut body = metered(&[b"1", FREE.split_at(1).1, b""], budget);
    assert_eq!(next(&mut body, |frame| frame), Some(Ok(1)));
    assert_eq!(next(&mut body, |frame| frame), Some(Ok(FREE_BODY_BYTES - 1)));
    assert_eq!(next(&mut body, |frame| frame), Some(Ok(0)));
    assert_eq!(next(&mut body, |frame| frame), None);
}

#[test]
fn chunked_body_counts_until_dropped() {
    let budget = MemoryBudget::new(8);
    let mut one = metered(&[FREE, b"12345", b"6", b"7"], budget);
    assert_eq!(next(&mut one, |frame| frame), Some(Ok(FREE_BODY_BYTES)));
    assert_eq!(next(&mut one, |frame| frame), Some(Ok(5)));
    assert_eq!(next(&mut one, |frame| frame), Some(Ok(1)));
    assert_eq!(budget.used(), 6);
    let mut other = metered(&[FREE, b"123", b""], budget);
    assert_eq!(next(&mut other, |frame| frame), Some(Ok(FREE_BODY_BYTES)));
    let error = next(&mut other, |frame| frame).unwrap().unwrap_err();
    assert_eq!(error, BudgetError.to_string());
    assert_eq!(budget.used(), 6);
    drop(one);
    assert_eq!(budget.used(), 0);
}

#[test]
fn grpc_message_counts_declared_length() {
    let budget = MemoryBudget::new(1 << 20);
    let mut body = metered(&[&[0, 0], &[1, 0, 0, 7], b"x"], budget);
    body.framing = Some(GrpcFraming::default());
    assert_eq!(next(&mut body, |frame| frame), Some(Ok(2)));
    assert_eq!(budget.used(), 0);
    assert_eq!(next(&mut body, |frame| frame), Some(Ok(4)));
    assert_eq!(budget.used(), (1 << 16) - FREE_BODY_BYTES);
    // Nothing that could be held: only what has arrived counts.
    let mut body = metered(&[&[0, 0xFF, 0xFF, 0xFF, 0xFF], b"x"], budget);
    body.framing = Some(GrpcFraming::default());
    assert_eq!(next(&mut body, |frame| frame), Some(Ok(5)));
    assert_eq!(budget.used(), (1 << 16) - FREE_BODY_BYTES);
}

#[test]
fn stream_counts_only_incomplete_message() {
    let large: &[u8] = &[0; 1 << 16];
    let chunks: &[&'static [u8]] =
        &[&[0, 0, 0, 0, 2, 7, 7, 0, 0], &[1, 0, 0], large, &[0, 0, 0, 0, 0], &[0]];
    let budget = MemoryBudget::new(1 << 20);
    let mut body = metered(chunks, budget);
    body.framing = Some(GrpcFraming { is_stream: true, ..GrpcFraming::default() });
    let mut held = Vec::new();
    while next(&mut body, |frame| frame.is_some()) {
        held.push(budget.used());
    }
    let whole = (1 << 16) - FREE_BODY_BYTES;
    assert_eq!(held, [0, whole, 0, 0, 0]);
    let mut cut = metered(&[&[0, 0, 1, 0, 0, 1], b"2", large, b""], budget);
    cut.framing = Some(GrpcFraming { is_stream: true, ..GrpcFraming::default() });
    let held: Vec<_> =
        std::iter::from_fn(|| next(&mut cut, |frame| frame.map(|_| budget.used()))).collect();
    assert_eq!(held, [whole, whole, 0, 0]);
}

#[test]
fn refused_body_is_resource_exhausted() {
    let budget = MemoryBudget::new(1);
    let body = metered(&[FREE, b"12", b"3"], budget);
    let mut collected = std::pin::pin!(body.collect());
    let mut cx = Context::from_waker(std::task::Waker::noop());
    let Poll::Ready(Err(error)) = collected.as_mut().poll(&mut cx) else {
        panic!("it does not fit");
    };
    let status = Status::from_error(Box::new(error));
    assert_eq!(status.code(), tonic::Code::ResourceExhausted);
    assert_eq!(status.message(), BudgetError.to_string());
}
