//! A link's refusals and bounds, over real connections within one process.

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_proto::peer::forward_response::Outcome;

use super::*;
use crate::network::wire_tests::{count, secret, start_server};
use crate::network::{MESSAGE_BYTES_MAX, Refusal};

/// A member that writes its own frames.
struct Client(TcpStream, BytesMut);

impl Client {
    async fn connect(address: &str, first: &[u8]) -> Self {
        let mut client = Self(TcpStream::connect(address).await.unwrap(), BytesMut::new());
        client.0.write_all(first).await.unwrap();
        client
    }

    async fn open(address: &str) -> Self {
        let mut client = Self::connect(address, &hello(1, 1, 2)).await;
        assert_eq!(client.next().await, Some(LinkFrame::default()));
        client
    }

    /// `None` once the node has closed the connection.
    async fn next(&mut self) -> Option<LinkFrame> {
        loop {
            if let Some(frame) = frame::decode(&mut self.1, MESSAGE_BYTES_MAX).unwrap() {
                return Some(frame);
            }
            self.0.read_buf(&mut self.1).await.ok().filter(|read| *read > 0)?;
        }
    }

    async fn exchange(&mut self, bytes: &[u8]) -> Option<Kind> {
        self.0.write_all(bytes).await.ok()?;
        loop {
            if let Some(kind) = self.next().await?.kind {
                return Some(kind);
            }
        }
    }
}

fn encoded(kind: Kind) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame::encode(&frame::of(kind), &mut bytes);
    bytes
}

fn hello(fill: u8, from: u64, to: u64) -> Vec<u8> {
    let route = Some(message::Route { from, to, ..message::Route::default() });
    encoded(Kind::Hello(message::LinkHello {
        secret: secret(fill).secret_to_send().unwrap(),
        route,
    }))
}

/// The node returns a batch of group 1, and never answers one of group 5.
fn forward(group: u32, batch: Bytes) -> Vec<u8> {
    encoded(Kind::Forward(message::ForwardRequest { group, batch, ..Default::default() }))
}

fn append(leader: u64) -> Vec<u8> {
    let vote = Some(message::Vote { term: 1, node: leader, committed: true });
    encoded(Kind::Append(message::AppendRequest { vote, ..Default::default() }))
}

#[tokio::test]
async fn only_a_member_with_the_secret_gets_a_link() {
    let (address, refusals, _shutdown) = start_server().await;
    let batch = forward(1, Bytes::new());
    for first in [hello(2, 1, 2), hello(1, 3, 2), hello(1, 1, 3), batch.clone(), vec![0, 1, 0, 0]] {
        let mut client = Client::connect(&address, &[&first[..], &batch].concat()).await;
        assert_eq!(client.next().await, None, "{first:?}");
    }
    assert_eq!([Refusal::WrongSecret, Refusal::AuthTimeout].map(|it| count(&refusals, it)), [1, 0]);
}

#[tokio::test]
async fn large_batches_and_refused_entries_keep_the_link() {
    let (address, _, _shutdown) = start_server().await;
    let mut client = Client::open(&address).await;
    assert!(matches!(client.exchange(&append(1)).await, Some(Kind::Refused(_))));
    for length in [8 << 20, 1] {
        let reply = Bytes::from(vec![7; length]);
        let response = client.exchange(&forward(1, reply.clone())).await;
        let outcome = Some(Outcome::Committed(message::Committed { index: 1, reply }));
        assert!(response == Some(Kind::Forwarded(message::ForwardResponse { id: 0, outcome })));
    }
}

#[tokio::test]
async fn invalid_or_excessive_input_closes_the_link() {
    let (address, _, _shutdown) = start_server().await;
    let flood = forward(5, Bytes::new()).repeat(FORWARDS_MAX);
    for input in [vec![0xff; 4], vec![0, 0, 0, 1, 0xff], hello(1, 1, 2), append(3), flood] {
        let input = [input, forward(1, Bytes::new())].concat();
        assert_eq!(Client::open(&address).await.exchange(&input).await, None);
    }
}

#[tokio::test]
async fn silent_link_closes() {
    let (address, _, _shutdown) = start_server().await;
    let mut client = Client::open(&address).await;
    tokio::time::pause();
    assert_eq!(client.exchange(&[]).await, None);
}

#[test]
fn unwritten_output_is_bounded() {
    let (link, batch) = (Link::new(message::Route::default()), Bytes::from(vec![0; 8 << 20]));
    let send =
        || link.forward(message::ForwardRequest { batch: batch.clone(), ..Default::default() });
    let mut waiting: Vec<_> = std::iter::from_fn(send).take(10).collect();
    assert_eq!(waiting.len(), OUTPUT_BYTES_MAX / batch.len());
    assert_eq!(waiting[0].try_recv(), Err(oneshot::error::TryRecvError::Closed));
}

#[test]
fn late_response_never_reaches_the_next_stream() {
    let link = Arc::new(Link::new(message::Route::default()));
    let [mut old, mut new] = [1, 1].map(|group| Arc::clone(&link).open_stream(group).unwrap());
    link.on_appended(1, old.id, Ok(message::AppendResponse::default()));
    let cx = &mut Context::from_waker(Waker::noop());
    assert_eq!((old.poll_response(cx), new.poll_response(cx)), (Poll::Ready(None), Poll::Pending));
}

#[tokio::test(start_paused = true)]
async fn link_stalls_only_while_it_owes_a_response() {
    let (link, time) = (Arc::new(Link::new(message::Route::default())), Duration::from_secs(1));
    let checks = async || {
        let first = link.is_stalled(time);
        tokio::time::advance(time).await;
        [first, link.is_stalled(time)]
    };
    let stream = Arc::clone(&link).open_stream(1).unwrap();
    stream.send(message::AppendRequest::default());
    assert_eq!(checks().await, [false, true]);
    link.on_appended(1, stream.id, Ok(message::AppendResponse::default()));
    assert_eq!(checks().await, [false, false]);
    let _waiting = link.forward(message::ForwardRequest::default());
    assert_eq!(checks().await, [false, true]);
}
