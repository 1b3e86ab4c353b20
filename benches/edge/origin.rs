//! The upstream: responds to every request with one kilobyte, or to a POST with a chat stream.

use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Bytes of an answer's body.
pub(crate) const BODY_BYTES: usize = 1_024;

/// JSON, for routes that read it.
static BODY: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let empty = br#"{"items": [""]}"#;
    let (begin, end) = empty.split_at(empty.len() - 3);
    [begin, &vec![b'x'; BODY_BYTES - empty.len()], end].concat()
});

/// Events of a stream: a short answer, over which the admission's own cost is spread.
const EVENTS: usize = 200;
const DELTA: &str = concat!(
    r#"{"id":"chatcmpl-nEPxSfVgCVpolIb2GWD10XIZkoBXB","object":"chat.completion.chunk","#,
    r#""created":1798518644,"model":"gpt-4o-mini-2024-07-18","choices":[{"index":0,"#,
    r#""delta":{"content":" word"},"logprobs":null,"finish_reason":null}],"usage":null}"#,
);
const USAGE: &str = r#"{"choices":[],"usage":{"prompt_tokens":20,"completion_tokens":200}}"#;

/// Answers until the process is ended.
pub(crate) async fn serve(address: SocketAddr) -> anyhow::Result<()> {
    let listener = TcpListener::bind(address).await?;
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {BODY_BYTES}\r\n\r\n");
    let response: &'static [u8] = Vec::leak([head.into_bytes(), BODY.to_vec()].concat());
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        // Reap finished tasks, which would accumulate otherwise.
        while connections.try_join_next().is_some() {}
        connections.spawn(respond_all(stream, response));
    }
}

/// A body has no empty line, so it is dropped with the next head.
async fn respond_all(mut stream: TcpStream, response: &[u8]) -> std::io::Result<()> {
    let mut read = Vec::new();
    while stream.read_buf(&mut read).await? > 0 {
        while let Some(end) = read.windows(4).position(|end| end == b"\r\n\r\n") {
            if read[0] == b'G' {
                stream.write_all(response).await?;
            } else {
                let head = String::from_utf8_lossy(&read[..end]);
                match head.contains("POST ") {
                    true => send_events(&mut stream, head.contains("/paced ")).await?,
                    false => stream.write_all(response).await?,
                }
            }
            read.drain(..end + 4);
        }
    }
    Ok(())
}

/// Writes each event by itself, as a model's server does.
async fn send_events(stream: &mut TcpStream, is_paced: bool) -> std::io::Result<()> {
    let head =
        "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n";
    stream.write_all(head.as_bytes()).await?;
    let mut pace = tokio::time::interval(Duration::from_millis(1));
    for data in std::iter::repeat_n(DELTA, EVENTS).chain([USAGE, "[DONE]"]) {
        if is_paced {
            pace.tick().await;
        }
        let event = format!("data: {data}\n\n");
        stream.write_all(format!("{:x}\r\n{event}\r\n", event.len()).as_bytes()).await?;
    }
    stream.write_all(b"0\r\n\r\n").await
}
