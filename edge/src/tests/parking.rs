//! A connection without buffers serves whatever comes next.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use super::fixture::{Fixture, read_to_end, status};
use crate::parking::WARM_MAX;
use crate::{ReadTimeouts, Settings};

const GET: &str = "GET /first HTTP/1.1\r\nhost: a\r\n\r\n";

/// Reads a response that has a `Content-Length`, and no byte beyond it.
fn read_response(stream: &TcpStream) -> String {
    let (mut reader, mut text) = (BufReader::with_capacity(1, stream), String::new());
    while !text.ends_with("\r\n\r\n") {
        assert_ne!(reader.read_line(&mut text).unwrap(), 0, "{text}");
    }
    let length = text.lines().find_map(|line| line.strip_prefix("content-length: "));
    let length = length.map_or(0, |length| length.parse().unwrap());
    reader.take(length).read_to_string(&mut text).unwrap();
    text
}

fn exchange(mut stream: &TcpStream, request: &str) -> String {
    stream.write_all(request.as_bytes()).unwrap();
    read_response(stream)
}

/// An edge whose warm slots are all taken, so that it parks others after each response.
fn crowded_edge() -> (Fixture, Vec<TcpStream>) {
    let timeouts = ReadTimeouts { tick: Duration::from_secs(600), ..ReadTimeouts::default() };
    let fixture = Fixture::with_protocol(None, Settings { timeouts, ..Settings::default() });
    let warm: Vec<_> = (0..WARM_MAX).map(|_| fixture.connect()).collect();
    warm.iter().for_each(|stream| assert_eq!(status(&exchange(stream, GET)), 200));
    (fixture, warm)
}

#[test]
fn parked_connection_serves_every_request() {
    let (fixture, _warm) = crowded_edge();
    let mut stream = fixture.connect();
    let post = "POST / HTTP/1.1\r\nhost: a\r\n";
    for (request, expected) in [
        (format!("{post}content-length: 4\r\n\r\nbody"), "\nbody"),
        (format!("{post}content-length: 4\r\n\r\nline\r\n"), "\nline"),
        (format!("{post}transfer-encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n"), "\nab"),
        ("GET /denied HTTP/1.1\r\nhost: a\r\n\r\n".to_owned(), "{}"),
        ("POST /denied HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\n\r\nx".to_owned(), "{}"),
        ("GET /ten HTTP/1.0\r\nconnection: keep-alive\r\n\r\n".to_owned(), "GET /ten"),
    ] {
        let response = exchange(&stream, &request);
        assert!(response.contains(expected), "{request}: {response}");
    }
    // Pipelined, and the last head only in part.
    assert!(exchange(&stream, &format!("{GET}{GET}GET /thi")).contains("GET /first"));
    assert!(read_response(&stream).contains("GET /first"));
    assert!(exchange(&stream, "rd HTTP/1.1\r\nhost: a\r\n\r\n").contains("GET /third"));
    let expects = format!("{post}expect: 100-continue\r\ncontent-length: 4\r\n\r\n");
    assert_eq!(status(&exchange(&stream, &expects)), 100);
    assert!(exchange(&stream, "late").ends_with("\nlate"));
    let offer =
        "GET /socket HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n";
    assert_eq!(status(&exchange(&stream, offer)), 101);
    let mut echo = [0; 9];
    stream.write_all(b"ping").unwrap();
    stream.read_exact(&mut echo).unwrap();
    assert_eq!(&echo, b"firstping");
}

/// The responses exceed the sockets' buffers, so hyper has unwritten bytes between requests.
#[test]
fn slow_reader_gets_whole_responses() {
    let (fixture, _warm) = crowded_edge();
    let stream = fixture.connect();
    let (filler, count) = ("x".repeat(7_000), 1_000);
    let request = format!("GET / HTTP/1.1\r\nhost: a\r\nx-filler: {filler}\r\n\r\n");
    let all = request.repeat(count) + "GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";
    let mut writer = stream.try_clone().unwrap();
    let writing = std::thread::spawn(move || writer.write_all(all.as_bytes()));
    fixture.records.take(WARM_MAX + 100);
    assert_eq!(read_to_end(&mut { stream }).matches(&filler).count(), count);
    writing.join().unwrap().unwrap();
}

#[test]
fn drain_closes_parked_connections() {
    let (fixture, _warm) = crowded_edge();
    let mut stream = fixture.connect();
    assert_eq!(status(&exchange(&stream, GET)), 200);
    drop(fixture);
    assert_eq!(read_to_end(&mut stream), "");
}
