//! Long HTTP/2 streams: small messages, size bounds, and refusals during an upload.

use std::future::poll_fn;

use h2::SendStream;

use super::*;
use crate::framing::poll_window;

/// Returns each request's body, and reads it only as fast as it can do that.
fn echo_service() -> Service {
    http2_upstream(|request, mut respond| async move {
        let mut body = request.into_body();
        let mut echo = respond.send_response(response(200), false).unwrap();
        while let Some(Ok(data)) = body.data().await {
            let _ = body.flow_control().release_capacity(data.len());
            send(&mut echo, data).await;
        }
        let status = [("grpc-status".parse().unwrap(), 0.into())];
        let _ = echo.send_trailers(http::HeaderMap::from_iter(status));
    })
}

async fn send(stream: &mut SendStream<Bytes>, data: Bytes) -> bool {
    poll_fn(|cx| poll_window(stream, cx)).await && stream.send_data(data, false).is_ok()
}

async fn receive(body: &mut RecvStream) -> Vec<u8> {
    let mut all = Vec::new();
    while let Some(data) = body.data().await.transpose().unwrap() {
        body.flow_control().release_capacity(data.len()).unwrap();
        all.extend(data);
    }
    all
}

fn call() -> Request<()> {
    Request::post("http://a/").header("content-type", "application/grpc").body(()).unwrap()
}

/// The client reads only at the end, so messages wait at the edge in both directions.
#[test]
fn small_messages_wait_for_slow_readers() {
    let edge = TestEdge::new(echo_service());
    run(async {
        let mut sender = edge.connect_http2().await;
        let (response, mut upload) = sender.send_request(call(), false).unwrap();
        let sent: Bytes = (0..80_000_u128).flat_map(u128::to_be_bytes).collect();
        for message in sent.chunks(16) {
            assert!(send(&mut upload, sent.slice_ref(message)).await);
        }
        upload.send_data(Bytes::new(), true).unwrap();
        let other = sender.send_request(get("/"), true).unwrap().0.await.unwrap();
        assert!(other.headers().contains_key("date"));
        assert!(receive(response.await.unwrap().body_mut()).await == sent);
    });
}

#[test]
fn exceeded_bound_ends_call_with_status() {
    let total: fn(_) -> _ = |forward| Forward { body_bytes_max: 100, ..forward };
    let each: fn(_) -> _ =
        |forward| Forward { body_bytes_max: 100, is_bound_per_message: true, ..forward };
    for (bound, length, status) in [(each, 100, 0), (each, 101, 8), (total, 50, 8)] {
        let edge = TestEdge::with(echo_service(), bound);
        run(async {
            let mut sender = edge.connect_http2().await;
            // More calls than open a breaker.
            for _ in 0..10 {
                let (response, mut upload) = sender.send_request(call(), false).unwrap();
                let mut body = response.await.unwrap().into_body();
                let message = [vec![0, 0, 0, 0, length], vec![7; length.into()]].concat();
                upload.send_data(message.repeat(9).into(), true).unwrap();
                receive(&mut body).await;
                let trailers = body.trailers().await.unwrap().unwrap();
                assert_eq!(trailers["grpc-status"], status.to_string());
                let record = edge.records.take(1).remove(0);
                assert_eq!((record.grpc_status, record.is_truncated), (Some(status), false));
            }
        });
    }
}

#[test]
fn refused_upload_is_not_reset() {
    let refusing = http2_upstream(|_, mut respond| async move {
        respond.send_response(response(413), true).unwrap();
    });
    let sink = raw_upstream(|stream| drop(std::io::copy(stream, &mut std::io::sink())));
    let bounded = TestEdge::with(sink, |forward| Forward { body_bytes_max: 1, ..forward });
    for edge in [TestEdge::new(refusing), bounded] {
        run(async {
            let mut sender = edge.connect_http2().await;
            let (response, mut upload) = sender.send_request(get("/"), false).unwrap();
            send(&mut upload, "first".into()).await;
            let mut response = response.await.unwrap();
            assert_eq!(response.status(), 413);
            receive(response.body_mut()).await;
            // A reset would arrive before this response.
            let (other, _) = sender.send_request(get("/denied"), true).unwrap();
            other.await.unwrap();
            assert!(send(&mut upload, "more".into()).await);
        });
    }
}

#[test]
fn only_allowed_upload_gets_continue() {
    let edge = TestEdge::new(echo_service());
    run(async {
        let mut sender = edge.connect_http2().await;
        for (url, expected) in [("http://a/", Some(100)), ("http://a/denied", None)] {
            let request = Request::put(url).header("expect", "100-continue").body(()).unwrap();
            let (mut response, _upload) = sender.send_request(request, false).unwrap();
            let interim = poll_fn(|cx| response.poll_informational(cx)).await;
            assert_eq!(interim.map(|it| it.unwrap().status().as_u16()), expected);
        }
    });
}
