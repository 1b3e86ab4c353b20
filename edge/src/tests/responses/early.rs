//! Responses that begin or end during the upload.

use std::io;
use std::sync::mpsc;

use super::*;
use crate::tests::fixture::status;

/// Half of a request's body.
const HALF: usize = 100_000;

/// A service that responds at once, and reports how many bytes of the body it then gets.
fn eager_upstream(
    protocol: Protocol,
    status: u16,
    lines: &str,
) -> (Service, mpsc::Receiver<usize>) {
    let (report, reports) = mpsc::channel();
    let head = format!("HTTP/1.1 {status} X\r\n{lines}content-length: 0\r\n\r\n");
    let service = match protocol {
        Protocol::Http1 => raw_upstream(move |stream| {
            read_head(stream);
            stream.write_all(head.as_bytes()).unwrap();
            let mut body = Vec::new();
            let _ = stream.take(2 * HALF as u64).read_to_end(&mut body);
            report.send(body.len()).unwrap();
        }),
        Protocol::Http2 => http2_upstream(move |request, mut respond| {
            let (report, mut body, mut count) = (report.clone(), request.into_body(), 0);
            async move {
                respond.send_response(response(status), true).unwrap();
                while let Some(Ok(data)) = body.data().await {
                    count += data.len();
                    let _ = body.flow_control().release_capacity(data.len());
                }
                report.send(count).unwrap();
            }
        }),
    };
    (service, reports)
}

/// Sends half of the body, and the rest after the response. Returns the status and the number of
/// bytes that the upstream got.
fn upload(client: Protocol, edge: &TestEdge, reports: mpsc::Receiver<usize>) -> (u16, usize) {
    if client == Protocol::Http1 {
        let mut stream = edge.connect();
        let head = format!("POST / HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n", 2 * HALF);
        stream.write_all(&[head.as_bytes(), &[0; HALF]].concat()).unwrap();
        let status = status(&read_head(&mut stream));
        let _ = stream.write_all(&[0; HALF]);
        return (status, reports.recv_timeout(WAIT_MAX).unwrap());
    }
    let mut result = (0, 0);
    run(async {
        let request = Request::post("http://a/").header("content-length", 2 * HALF).body(());
        let mut sender = edge.connect_http2().await;
        let (response, mut body) = sender.send_request(request.unwrap(), false).unwrap();
        body.send_data(vec![0; HALF].into(), false).unwrap();
        let status = response.await.unwrap().status().as_u16();
        let _ = body.send_data(vec![0; HALF].into(), true);
        let report = tokio::task::spawn_blocking(move || reports.recv_timeout(WAIT_MAX));
        result = (status, report.await.unwrap().unwrap());
    });
    result
}

const PROTOCOLS: [Protocol; 2] = [Protocol::Http1, Protocol::Http2];

#[test]
fn accepted_upload_outlives_its_response() {
    for (client, upstream) in PROTOCOLS.into_iter().flat_map(|a| PROTOCOLS.map(|b| (a, b))) {
        let (service, reports) = eager_upstream(upstream, 202, "");
        let edge = TestEdge::new(service);
        assert_eq!(upload(client, &edge, reports), (202, 2 * HALF), "{client:?} to {upstream:?}");
        assert_eq!(edge.records.take(1)[0].received, 2 * HALF as u64);
    }
}

#[test]
fn error_or_close_stops_the_upload() {
    let cases = [
        (Protocol::Http1, 413, ""),
        (Protocol::Http1, 200, "connection: close\r\n"),
        (Protocol::Http2, 413, ""),
    ];
    for (client, (upstream, status, lines)) in
        PROTOCOLS.into_iter().flat_map(|client| cases.map(|case| (client, case)))
    {
        let (service, reports) = eager_upstream(upstream, status, lines);
        let (got, count) = upload(client, &TestEdge::new(service), reports);
        assert!(got == status && count <= HALF, "{client:?} to {upstream:?}: {got}, {count}");
    }
}

/// Both bodies exceed the sockets' buffers, and the client reads only when it has sent everything.
#[test]
fn unread_response_blocks_no_upload() {
    const BYTES: usize = 32 << 20;
    let edge = TestEdge::new(raw_upstream(|stream| {
        read_head(stream);
        let mut writer = stream.try_clone().unwrap();
        std::thread::spawn(move || {
            write!(writer, "HTTP/1.1 200 OK\r\ncontent-length: {BYTES}\r\n\r\n")?;
            writer.write_all(&vec![0; BYTES])
        });
        io::copy(&mut stream.take(BYTES as u64), &mut io::sink()).unwrap();
    }));
    let mut stream = edge.connect();
    write!(stream, "POST / HTTP/1.1\r\nhost: a\r\ncontent-length: {BYTES}\r\n\r\n").unwrap();
    assert_eq!(status(&read_head(&mut stream)), 200);
    stream.write_all(&vec![0; BYTES]).unwrap();
    assert_eq!(io::copy(&mut stream.take(BYTES as u64), &mut io::sink()).unwrap(), BYTES as u64);
}

#[test]
fn aborted_upload_closes_the_upstream() {
    let (service, reports) = eager_upstream(Protocol::Http1, 202, "");
    let edge = TestEdge::new(service);
    let mut stream = edge.connect();
    stream.write_all(b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\n\r\n").unwrap();
    assert_eq!(status(&read_head(&mut stream)), 202);
    drop(stream);
    assert_eq!(reports.recv_timeout(WAIT_MAX), Ok(0));
}
