//! Tests of what clients get from upstreams whose responses are early, interim or irregular.

mod early;
mod interim;
mod irregular;
mod streams;
mod upgrades;

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::RecvStream;
use h2::client::SendRequest;
use h2::server::SendResponse;
use http::Request;
use tokio::time::timeout;
use tollgate_core::route::{Match, PathPattern, Routes};

use super::fixture::{Records, start};
use crate::*;

/// An edge before one endpoint, whose route removes the response header `server`.
struct TestEdge {
    address: std::net::SocketAddr,
    records: Records,
    _drain: tollgate_runtime::drain::Drain,
}

impl TestEdge {
    fn new(service: Service) -> Self {
        Self::with(service, |forward| forward)
    }

    fn with(service: Service, edit: fn(Forward) -> Forward) -> Self {
        let service = Arc::new(service);
        let action = Action::Forward(edit(Forward::new(&service, u64::MAX)));
        let response_headers =
            HeaderEdits { remove: vec![http::header::SERVER], ..HeaderEdits::default() };
        let matches = Match { path: PathPattern::parse("/*").unwrap(), ..Match::default() };
        let route = Route { action, response_headers, ..Route::default() };
        let routes = Routes::new(vec![(matches, route)]).unwrap();
        let table = Arc::new(RouteTable { routes, services: vec![service], ..Default::default() });
        let records = Records::default();
        let (address, _drain) =
            start(None, Settings::default(), Downstream::default(), table, &records);
        Self { address, records, _drain }
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        stream.set_write_timeout(Some(WAIT_MAX)).unwrap();
        stream
    }

    /// Sends a request without a body, and reads until the connection closes.
    fn send(&self, request_line: &str, lines: &str) -> String {
        let mut stream = self.connect();
        let head = format!("{request_line}\r\nhost: a\r\nconnection: close\r\n{lines}\r\n");
        stream.write_all(head.as_bytes()).unwrap();
        super::fixture::read_to_end(&mut stream)
    }

    async fn connect_http2(&self) -> SendRequest<Bytes> {
        let stream = tokio::net::TcpStream::connect(self.address).await.unwrap();
        let (sender, connection) = h2::client::Builder::new()
            .data_frame_budget(usize::MAX)
            .handshake(stream)
            .await
            .unwrap();
        tokio::spawn(connection);
        sender
    }
}

const WAIT_MAX: Duration = Duration::from_secs(60);

fn run(test: impl Future<Output = ()>) {
    run_boxed(Box::pin(test));
}

/// Not generic, so that the runtime is compiled once.
fn run_boxed(test: futures_util::future::LocalBoxFuture<'_, ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { timeout(WAIT_MAX, test).await.unwrap() });
}

/// A service whose endpoint runs `script` for each connection, in a thread.
fn raw_upstream(script: impl Fn(&mut TcpStream) + Send + Sync + 'static) -> Service {
    let (listener, script) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(script));
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let script = Arc::clone(&script);
            std::thread::spawn(move || script(&mut stream));
        }
    });
    let mut service = Service::new("raw", [address.into()]);
    (service.connect_timeout, service.response_timeout) = (WAIT_MAX, WAIT_MAX);
    service
}

/// A service that sends these bytes after a request's head, and closes.
fn fixed_upstream(response: impl Into<Vec<u8>>) -> Service {
    let response = response.into();
    raw_upstream(move |stream| {
        read_head(stream);
        let _ = stream.write_all(&response);
    })
}

/// An HTTP/2 service that runs `script` for each request.
fn http2_upstream<F: Future<Output = ()> + Send + 'static>(
    script: impl Fn(Request<RecvStream>, SendResponse<Bytes>) -> F + Send + Sync + 'static,
) -> Service {
    let mut service = raw_upstream(move |stream| {
        run(async {
            stream.set_nonblocking(true).unwrap();
            let stream = tokio::net::TcpStream::from_std(stream.try_clone().unwrap()).unwrap();
            let mut connection = h2::server::Builder::new()
                .data_frame_budget(usize::MAX)
                .handshake(stream)
                .await
                .unwrap();
            while let Some(Ok((request, respond))) = connection.accept().await {
                tokio::spawn(script(request, respond));
            }
        });
    });
    service.protocol = Protocol::Http2;
    service
}

/// Reads up to an empty line, or until the connection closes.
fn read_head(stream: &mut TcpStream) -> String {
    let (mut head, mut byte) = (Vec::new(), [0]);
    while !head.ends_with(b"\r\n\r\n") && stream.read_exact(&mut byte).is_ok() {
        head.push(byte[0]);
    }
    String::from_utf8_lossy(&head).into_owned()
}

fn get(path: &str) -> Request<()> {
    Request::get(format!("http://a{path}")).body(()).unwrap()
}

fn response(status: u16) -> http::Response<()> {
    http::Response::builder().status(status).body(()).unwrap()
}
