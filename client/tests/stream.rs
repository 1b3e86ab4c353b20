//! The stream transport: matching by id, ordering, and broken streams.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tollgate_client::{Builder, Check, Client, Decide as _, Error, Executed, Transport};
use tollgate_proto::v1;
use tollgate_proto::v1::decisions_server::{Decisions, DecisionsServer};
use tonic::codegen::tokio_stream::Stream;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt as _};

/// For anything a test waits for.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The server side of one stream, driven by the test.
struct ServerStream {
    checks: Streaming<v1::CheckStreamRequest>,
    responses: mpsc::Sender<Result<v1::CheckStreamResponse, Status>>,
}

impl ServerStream {
    async fn next(&mut self) -> v1::CheckStreamRequest {
        let next = tokio::time::timeout(TIMEOUT, self.checks.message()).await;
        next.expect("a check that never came").unwrap().expect("the stream ended")
    }

    async fn respond(&self, id: u64, remaining: u32) {
        let status = v1::LimitStatus {
            verdict: 1,
            limit: Some(v1::CountedLimit::default()),
            remaining,
            ..v1::LimitStatus::default()
        };
        let response = v1::CheckResponse {
            verdict: 1,
            statuses: vec![status],
            ..v1::CheckResponse::default()
        };
        let outcome = Some(v1::check_result::Outcome::Response(response));
        let result = Some(v1::CheckResult { outcome });
        self.responses.send(Ok(v1::CheckStreamResponse { id, result })).await.unwrap();
    }
}

struct ResponseStream(mpsc::Receiver<Result<v1::CheckStreamResponse, Status>>);

impl Stream for ResponseStream {
    type Item = Result<v1::CheckStreamResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(context)
    }
}

struct FakeService(mpsc::Sender<ServerStream>);

#[tonic::async_trait]
impl Decisions for FakeService {
    type CheckStreamStream = ResponseStream;

    async fn check_stream(
        &self,
        request: Request<Streaming<v1::CheckStreamRequest>>,
    ) -> Result<Response<ResponseStream>, Status> {
        let (responses, receiver) = mpsc::channel(64);
        let stream = ServerStream { checks: request.into_inner(), responses };
        self.0.send(stream).await.map_err(|_| Status::unavailable("the test is over"))?;
        Ok(Response::new(ResponseStream(receiver)))
    }

    async fn check(
        &self,
        _: Request<v1::CheckRequest>,
    ) -> Result<Response<v1::CheckResponse>, Status> {
        Err(Status::unimplemented("not played"))
    }

    async fn check_batch(
        &self,
        _: Request<v1::CheckBatchRequest>,
    ) -> Result<Response<v1::CheckBatchResponse>, Status> {
        Err(Status::unimplemented("not played"))
    }

    async fn peek(
        &self,
        _: Request<v1::PeekRequest>,
    ) -> Result<Response<v1::CheckResponse>, Status> {
        Err(Status::unimplemented("not played"))
    }

    async fn reserve(
        &self,
        _: Request<v1::ReserveRequest>,
    ) -> Result<Response<v1::ReserveResponse>, Status> {
        Err(Status::unimplemented("not played"))
    }

    async fn extend(
        &self,
        _: Request<v1::ExtendRequest>,
    ) -> Result<Response<v1::ExtendResponse>, Status> {
        Err(Status::unimplemented("not played"))
    }

    async fn commit(
        &self,
        _: Request<v1::CommitRequest>,
    ) -> Result<Response<v1::CommitResponse>, Status> {
        Err(Status::unimplemented("not played"))
    }

    async fn cancel(
        &self,
        _: Request<v1::CancelRequest>,
    ) -> Result<Response<v1::CancelResponse>, Status> {
        Err(Status::unimplemented("not played"))
    }

    async fn refund(
        &self,
        _: Request<v1::RefundRequest>,
    ) -> Result<Response<v1::CheckResponse>, Status> {
        Err(Status::unimplemented("not played"))
    }

    async fn reset(
        &self,
        _: Request<v1::ResetRequest>,
    ) -> Result<Response<v1::ResetResponse>, Status> {
        Err(Status::unimplemented("not played"))
    }
}

/// Returns a client builder and the streams that its client opens.
async fn start_server() -> (Builder, mpsc::Receiver<ServerStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let (sender, streams) = mpsc::channel(8);
    let server =
        tonic::transport::Server::builder().add_service(DecisionsServer::new(FakeService(sender)));
    tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    let client = Client::builder().endpoint(address).timeout(TIMEOUT).transport(Transport::Stream);
    (client, streams)
}

async fn accept(streams: &mut mpsc::Receiver<ServerStream>) -> ServerStream {
    tokio::time::timeout(TIMEOUT, streams.recv()).await.expect("no stream").unwrap()
}

type CheckTask = JoinHandle<Result<tollgate_client::Decision, Error>>;

fn spawn_check(client: &Arc<Client>, check: Check) -> CheckTask {
    let client = Arc::clone(client);
    tokio::spawn(async move { client.check(&check).await })
}

fn check() -> Check {
    Check::limit("login")
}

async fn expect_error(task: CheckTask) -> Error {
    task.await.unwrap().unwrap_err()
}

#[tokio::test]
async fn responses_are_matched_by_id() {
    let (builder, mut streams) = start_server().await;
    let client = Arc::new(builder.build().unwrap());
    let first = spawn_check(&client, check().hits(1));
    let mut stream = accept(&mut streams).await;
    let one = stream.next().await;
    let second = spawn_check(&client, check().hits(2));
    let two = stream.next().await;
    assert_eq!(two.check.as_ref().unwrap().hits, Some(2));
    assert!(two.check.unwrap().timeout.is_some(), "an item has no deadline but its own");
    stream.respond(77, 0).await; // nobody's
    stream.respond(two.id, 22).await;
    stream.respond(one.id, 11).await;
    assert_eq!(first.await.unwrap().unwrap().remaining(), Some(11));
    assert_eq!(second.await.unwrap().unwrap().remaining(), Some(22));
    assert!(streams.try_recv().is_err(), "one stream for all");
}

#[tokio::test]
async fn broken_stream_retries_only_keyed_checks() {
    let (builder, mut streams) = start_server().await;
    let client = Arc::new(builder.build().unwrap());
    let (plain, keyed) =
        (spawn_check(&client, check()), spawn_check(&client, check().idempotency_key("k")));
    let mut stream = accept(&mut streams).await;
    let sent = [stream.next().await, stream.next().await];
    drop(stream);
    let error = expect_error(plain).await;
    assert_eq!(error.executed(), Executed::Maybe, "{error}");
    let mut stream = accept(&mut streams).await;
    let retried = stream.next().await;
    let key =
        |request: &v1::CheckStreamRequest| request.check.as_ref().unwrap().idempotency_key == "k";
    let before = sent.iter().find(|request| key(request)).unwrap();
    assert_eq!(retried.check, before.check, "the same request");
    stream.respond(retried.id, 5).await;
    assert_eq!(keyed.await.unwrap().unwrap().remaining(), Some(5));
}

#[tokio::test]
async fn stream_error_leaves_checks_in_doubt() {
    let (builder, mut streams) = start_server().await;
    let client = Arc::new(builder.build().unwrap());
    let plain = spawn_check(&client, check());
    let mut stream = accept(&mut streams).await;
    let _ = stream.next().await;
    let executed = [("executed".to_owned(), "no".to_owned())];
    let details = ErrorDetails::with_error_info("NO_ROOM", "tollgate", executed);
    let status = Status::with_error_details(Code::Unavailable, "no more of it", details);
    stream.responses.send(Err(status)).await.unwrap();
    let error = expect_error(plain).await;
    assert_eq!(error.executed(), Executed::Maybe, "{error}");
    assert!(streams.try_recv().is_err(), "it was sent again");
}

#[tokio::test]
async fn dropped_check_frees_its_slot() {
    let (builder, mut streams) = start_server().await;
    let client = Arc::new(builder.in_flight_max(1).build().unwrap());
    let dropped = spawn_check(&client, check());
    let mut stream = accept(&mut streams).await;
    let late = stream.next().await;
    assert!(matches!(client.check(&check()).await, Err(Error::Overloaded { .. })));
    dropped.abort();
    assert!(dropped.await.unwrap_err().is_cancelled());
    let next = spawn_check(&client, check());
    let next_sent = stream.next().await;
    stream.respond(late.id, 1).await;
    stream.respond(next_sent.id, 2).await;
    assert_eq!(next.await.unwrap().unwrap().remaining(), Some(2));
}

#[tokio::test]
async fn streamed_check_honours_its_deadline() {
    let (builder, mut streams) = start_server().await;
    let client = Arc::new(builder.build().unwrap());
    let timeout = Duration::from_millis(50);
    let late = spawn_check(&client, check().timeout(timeout));
    let mut stream = accept(&mut streams).await;
    let _ = stream.next().await;
    let error = expect_error(late).await;
    assert_eq!(error, Error::DeadlineExceeded { timeout, executed: Executed::Maybe });
}

#[tokio::test]
async fn a_stream_takes_all_in_flight() {
    const CHECKS: usize = 1500;
    let (builder, mut streams) = start_server().await;
    let client = Arc::new(builder.in_flight_max(CHECKS).build().unwrap());
    let all: Vec<_> = (0..CHECKS).map(|_| spawn_check(&client, check())).collect();
    let mut stream = accept(&mut streams).await;
    for _ in 0..CHECKS {
        let sent = stream.next().await;
        stream.respond(sent.id, 1).await;
    }
    for task in all {
        assert!(task.await.unwrap().unwrap().allowed());
    }
}

#[tokio::test]
async fn without_a_connection_nothing_was_executed() {
    let address = "http://127.0.0.1:1";
    let client = Client::builder().endpoint(address).timeout(TIMEOUT).transport(Transport::Stream);
    let error = client.build().unwrap().check(&check()).await.unwrap_err();
    assert_eq!(error.executed(), Executed::No, "{error}");
}

#[tokio::test]
async fn dropping_client_closes_its_stream() {
    let (builder, mut streams) = start_server().await;
    let client = Arc::new(builder.build().unwrap());
    let task = spawn_check(&client, check());
    let mut stream = accept(&mut streams).await;
    let sent = stream.next().await;
    stream.respond(sent.id, 1).await;
    assert!(task.await.unwrap().is_ok());
    drop(client);
    let end = tokio::time::timeout(TIMEOUT, stream.checks.message()).await;
    assert!(!matches!(end.expect("the stream goes on"), Ok(Some(_))));
}
