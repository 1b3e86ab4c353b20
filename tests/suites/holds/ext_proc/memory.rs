//! The memory of open streams. The test plays Envoy, which would need two sockets for each.

use std::collections::HashMap;

use anyhow::{Context as _, ensure};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tollgate_proto::authorization::{HeaderMap, HeaderValue, Struct, Value, ValueKind};
use tollgate_proto::ext_proc::BodySendMode;
use tollgate_proto::ext_proc::wire::external_processor_client::ExternalProcessorClient;
use tollgate_proto::ext_proc::wire::processing_request::Request;
use tollgate_proto::ext_proc::wire::processing_response::Response;
use tollgate_proto::ext_proc::wire::{
    HttpBody, HttpHeaders, ProcessingRequest, ProcessingResponse, ProtocolConfiguration,
};
use tollgate_proto::message;
use tollgate_tests::memory_usage::anonymous_bytes;
use tollgate_tests::raw_h2::{self, Kind, RawH2};
use tollgate_tests::tollgate::Tollgate;
use tonic::Streaming;
use tonic::transport::Channel;

use super::super::model::DELTA;
use super::super::{TIMEOUT, remaining, wait_remaining};

const SECTIONS: &str = "limits: {slots: {concurrent: 10000}, tokens: {limit: 100000000, window: 365d}}
routes: [{id: chat, auth: none, limits: [slots, {name: tokens, usage: openai_chat, reserve: 100}]}]";

const CLIENT: &str = "192.0.2.1";

const STREAMS: u64 = 10_000;
const STREAMS_OF_CONNECTION: u64 = 250;
const STREAM_BYTES_MAX: u64 = 32 << 10;

fn headers(lines: &[(&str, &str)]) -> HttpHeaders {
    let line = |(key, value): &(&str, &str)| {
        message!(HeaderValue { key: (*key).to_owned(), raw_value: value.as_bytes().to_vec() })
    };
    let headers = Some(message!(HeaderMap { headers: lines.iter().map(line).collect() }));
    message!(HttpHeaders { headers })
}

/// A chat request with a prompt of 40 KB, and its response up to the first event.
fn messages(client: &str) -> Vec<ProcessingRequest> {
    let body =
        |body: String, end_of_stream| message!(HttpBody { body: body.into(), end_of_stream });
    let prompt = format!(r#"{{"stream":true,"prompt":"{}"}}"#, "word".repeat(10_000));
    let request = [(":method", "POST"), (":path", "/chat"), (":authority", "a")];
    let response = [(":status", "200"), ("content-type", "text/event-stream")];
    let mut all = Vec::from(
        [
            Request::RequestHeaders(headers(&request)),
            Request::RequestBody(body(prompt, true)),
            Request::ResponseHeaders(headers(&response)),
            Request::ResponseBody(body(DELTA.to_owned(), false)),
        ]
        .map(|it| message!(ProcessingRequest { request: Some(it) })),
    );
    let address = message!(Value { kind: Some(ValueKind::StringValue(format!("{client}:1"))) });
    let fields = HashMap::from([("source.address".to_owned(), address)]);
    all[0].attributes.insert("envoy.filters.http.ext_proc".to_owned(), message!(Struct { fields }));
    all[0].protocol_config = Some(message!(ProtocolConfiguration {
        request_body_mode: BodySendMode::Buffered.into(),
        response_body_mode: BodySendMode::Streamed.into()
    }));
    all
}

type Open = (tokio::sync::mpsc::Sender<ProcessingRequest>, Streaming<ProcessingResponse>);

async fn open(channel: Channel, number: u64, client: &str) -> anyhow::Result<Open> {
    let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
    let requests = stream::poll_fn(move |cx| receiver.poll_recv(cx));
    let mut call = tonic::Request::new(requests);
    let bill = format!("{number:08x}-0000-4000-8000-000000000000");
    call.metadata_mut().insert("tollgate-bill", bill.parse()?);
    let mut replies = ExternalProcessorClient::new(channel).process(call).await?.into_inner();
    for message in messages(client) {
        sender.send(message).await?;
        let reply = replies.message().await?.and_then(|it| it.response).context("no reply")?;
        ensure!(!matches!(reply, Response::ImmediateResponse(_)), "{reply:?}");
    }
    Ok((sender, replies))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_stream_takes_little_memory() -> anyhow::Result<()> {
    let mut node = Tollgate::builder().sections(SECTIONS).start().await?;
    let (pid, mut streams) = (node.process().pid(), Vec::new());
    let before = anonymous_bytes(pid)?;
    for connection in 0..STREAMS / STREAMS_OF_CONNECTION {
        let channel = node.channel().await?;
        let opening = stream::iter(0..STREAMS_OF_CONNECTION)
            .map(|at| open(channel.clone(), connection * STREAMS_OF_CONNECTION + at, CLIENT));
        streams.push(opening.buffer_unordered(16).try_collect::<Vec<_>>().await?);
    }
    ensure!(remaining(node.http_addr(), "slots").await? == 0);
    let each = anonymous_bytes(pid)?.saturating_sub(before) / STREAMS;
    println!("{each} bytes for each stream");
    ensure!(each <= STREAM_BYTES_MAX, "{each} bytes for each stream");
    drop(streams);
    wait_remaining(node.http_addr(), "slots", STREAMS, TIMEOUT).await
}

#[tokio::test]
async fn greedy_client_leaves_streams() -> anyhow::Result<()> {
    let bounds = "bounds: {max_in_flight_size: 1MiB, max_message_size: 64KiB}";
    let node = Tollgate::builder().sections(SECTIONS).sections(bounds).start().await?;
    let channel = node.channel().await?;
    let mut streams = Vec::new();
    while let Ok(stream) = open(channel.clone(), streams.len() as u64, CLIENT).await {
        streams.push(stream);
    }
    // Seven eighths of 1 MiB are 112 streams, and a connection's first two are free.
    assert_eq!(streams.len(), 114);
    for number in 200..208 {
        streams.push(open(channel.clone(), number, "192.0.2.2").await?);
    }
    Ok(())
}

/// Envoy sends the calls that wait for a connection before it has read the node's settings.
#[tokio::test]
async fn burst_on_a_new_connection_is_served() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).start().await?;
    let head = raw_h2::call_head("/envoy.service.ext_proc.v3.ExternalProcessor/Process");
    let mut burst = Vec::new();
    for number in 0..1_024 {
        burst.extend(raw_h2::frame(Kind::Headers, raw_h2::END_HEADERS, 2 * number + 1, &head));
    }
    let mut connection = RawH2::connect(node.decide_addr(), &[]).await?;
    ensure!(connection.send(&burst).await);
    let received = connection.finish().await?;
    let refused_stream = [0, 0, 0, 7];
    let frames = raw_h2::frames(&received);
    ensure!(frames.iter().all(|(_, _, _, payload)| *payload != refused_stream), "{frames:?}");
    Ok(())
}
