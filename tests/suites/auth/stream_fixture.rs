//! Requests that stay open, and an upstream that knows which of them still do.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Empty;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tollgate_tests::http::connect_from;
use tollgate_tests::wait::{self, Probe};

/// The time within which a stream must end.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// Serves `/ROUTE/KIND/NAME` without end.
pub(crate) struct StreamUpstream {
    pub(crate) address: SocketAddr,
    open: Arc<Mutex<BTreeSet<String>>>,
    _task: JoinSet<()>,
}

impl StreamUpstream {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let open = Arc::default();
        let shared = Arc::clone(&open);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, Arc::clone(&shared)));
            }
        });
        Ok(Self { address, open, _task: task })
    }

    /// Waits until exactly the requests for these paths are open.
    pub(crate) async fn wait_open(&self, paths: &[impl AsRef<str>]) -> anyhow::Result<()> {
        let expected: BTreeSet<_> = paths.iter().map(|it| it.as_ref().to_owned()).collect();
        wait::until("the open requests", TIMEOUT, async || {
            let wrong = &*self.open.lock() ^ &expected;
            if wrong.is_empty() { Probe::Ready(()) } else { Probe::NotYet(format!("{wrong:?}")) }
        })
        .await
    }

    /// Sends an HTTP/1 request with these header lines, and reads nothing.
    pub(crate) async fn open(
        &self,
        from: Ipv4Addr,
        edge: SocketAddr,
        path: &str,
        lines: &str,
    ) -> anyhow::Result<TcpStream> {
        let (method, rest) = match path.split('/').nth(2) {
            Some("socket") => ("GET", "connection: upgrade\r\nupgrade: websocket\r\n\r\n"),
            Some("upload" | "early") => ("POST", "transfer-encoding: chunked\r\n\r\n1\r\nx\r\n"),
            _ => ("GET", "\r\n"),
        };
        let mut stream = connect_from(from, edge).await?;
        let request = format!("{method} {path} HTTP/1.1\r\nhost: a\r\n{lines}{rest}");
        stream.write_all(request.as_bytes()).await?;
        wait::until(path, TIMEOUT, async || match self.open.lock().contains(path) {
            true => Probe::Ready(()),
            false => Probe::NotYet("not forwarded".into()),
        })
        .await?;
        Ok(stream)
    }
}

pub(crate) async fn connect_http2(edge: SocketAddr) -> anyhow::Result<SendRequest<Empty<Bytes>>> {
    let stream = TokioIo::new(TcpStream::connect(edge).await?);
    let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
    tokio::spawn(connection);
    Ok(sender)
}

async fn serve(mut stream: TcpStream, open: Arc<Mutex<BTreeSet<String>>>) -> io::Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await?.into());
    }
    let path = head.split(' ').nth(1).unwrap_or_default();
    let kind = path.split('/').nth(2).unwrap_or_default();
    let response = match kind {
        "socket" => "HTTP/1.1 101 OK\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n",
        "events" | "flood" => "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n:\n\n",
        "early" => "HTTP/1.1 202 OK\r\ncontent-length: 0\r\n\r\n",
        _ => "",
    };
    stream.write_all(response.as_bytes()).await?;
    open.lock().insert(path.to_owned());
    let mut body = Vec::new();
    let _ = match kind {
        "flood" => io::copy(&mut io::repeat(b'\n'), &mut stream).await,
        _ => io::copy(&mut stream, &mut body).await,
    };
    // An upload that was cut off must not look complete.
    if !body.ends_with(b"0\r\n\r\n") {
        open.lock().remove(path);
    }
    Ok(())
}
