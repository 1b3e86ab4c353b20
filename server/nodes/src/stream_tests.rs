//! Calls over a stream whose other end the test holds.

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use futures_util::stream::BoxStream;
use tonic_types::ErrorDetails;

use super::*;

type Streams = CallStreams<DecideRequest>;
type Responses = BoxStream<'static, Result<DecideResponse, Status>>;

/// The node's end of a stream.
struct NodeEnd {
    requests: Requests<DecideRequest>,
    responses: mpsc::UnboundedSender<Result<DecideResponse, Status>>,
}

impl NodeEnd {
    fn respond(&self, request: &DecideRequest) {
        let (id, error) = (request.id, request.domain.clone());
        self.responses.send(Ok(DecideResponse { id, error, ..Default::default() })).unwrap();
    }
}

/// Starts two overlapping calls; the node's end if that opened a stream.
async fn open(streams: &Streams, refusal: Option<Status>) -> Option<NodeEnd> {
    let mut end = None;
    let _first = streams.enter(|_| async { Err::<Response<Responses>, _>(Status::internal("")) });
    let _second = streams.enter(|requests| {
        let (responses, mut receiver) = mpsc::unbounded_channel();
        end = Some(NodeEnd { requests, responses });
        let responses = futures_util::stream::poll_fn(move |cx| receiver.poll_recv(cx));
        async { refusal.map_or(Ok(Response::new(responses)), Err) }
    });
    tokio::task::yield_now().await;
    end
}

async fn opened() -> (Streams, NodeEnd) {
    let streams = Streams::new();
    let end = open(&streams, None).await.unwrap();
    (streams, end)
}

/// The domain that the response repeats.
async fn call(streams: &Streams, domain: &str) -> Option<Result<String, tonic::Code>> {
    let request = DecideRequest { domain: domain.to_owned(), ..Default::default() };
    Some(streams.call(&request).await?.map(|it| it.error).map_err(|status| status.code()))
}

#[tokio::test(start_paused = true)]
async fn responses_reach_their_callers_in_any_order() {
    let (streams, mut end) = opened().await;
    let node = async {
        let requests: Vec<_> = end.requests.by_ref().take(3).collect().await;
        requests.iter().rev().for_each(|request| end.respond(request));
    };
    let (results, ()) = tokio::join!(join_all(["a", "b", "c"].map(|it| call(&streams, it))), node);
    assert_eq!(results, ["a", "b", "c"].map(|domain| Some(Ok(domain.to_owned()))));
}

#[tokio::test(start_paused = true)]
async fn only_unexecuted_calls_may_be_sent_again() {
    let details = ErrorDetails::with_error_info(STREAM_ENDED, "tollgate", HashMap::new());
    let ended = Status::with_error_details(tonic::Code::Unavailable, "", details);
    let lost = Some(Err(tonic::Code::Unavailable));
    for (status, expected) in [(ended, None), (Status::unauthenticated(""), lost)] {
        let (streams, mut end) = opened().await;
        let node = async move {
            end.requests.next().await.unwrap();
            end.responses.send(Err(status)).unwrap();
        };
        let (sent, queued, ()) = tokio::join!(call(&streams, "a"), call(&streams, "b"), node);
        assert_eq!((sent, queued), (expected, None));
    }
}

#[tokio::test(start_paused = true)]
async fn old_stream_answers_its_calls_and_takes_no_more() {
    let (streams, mut end) = opened().await;
    let node = async {
        let requests: Vec<_> = end.requests.by_ref().collect().await;
        assert_eq!(call(&streams, "late").await, None);
        end.respond(&requests[0]);
    };
    assert_eq!(tokio::join!(call(&streams, "a"), node).0, Some(Ok("a".to_owned())));
    assert!(open(&streams, None).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn refused_stream_is_not_retried_at_once() {
    let streams = Streams::new();
    assert!(open(&streams, Some(Status::unimplemented(""))).await.is_some());
    assert_eq!(call(&streams, "a").await, None);
    assert!(open(&streams, None).await.is_none());
    tokio::time::advance(LIFETIME).await;
    tokio::task::yield_now().await;
    assert!(open(&streams, None).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn large_excess_and_abandoned_calls_stay_off_the_stream() {
    let (streams, mut end) = opened().await;
    assert_eq!(call(&streams, &"x".repeat(DecideRequest::BYTES_MAX)).await, None);
    for _ in 0..DecideRequest::IN_FLIGHT_MAX {
        assert_eq!(call(&streams, "abandoned").now_or_never(), None);
    }
    assert_eq!(call(&streams, "excess").await, None);
    assert_eq!(end.requests.next().await, None);
}
