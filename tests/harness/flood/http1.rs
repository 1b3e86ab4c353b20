//! Floods over HTTP/1.1, written by hand so that they cost their sender little.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::{Progress, RETRY_INTERVAL, Sender, connect};

/// The bytes of a request to one of the site's routes: a POST of JSON, or a GET if `body` is empty.
#[must_use]
pub fn request(sender: &Sender, route: &str, headers: &[(&str, &str)], body: &[u8]) -> Bytes {
    let method = if body.is_empty() { "GET" } else { "POST" };
    let mut head = format!("{method} {} HTTP/1.1\r\nhost: api\r\n", sender.path(route));
    for (name, value) in sender.headers() {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    if !body.is_empty() {
        let length = body.len();
        head.push_str(&format!("content-type: application/json\r\ncontent-length: {length}\r\n"));
    }
    [head.as_bytes(), b"\r\n", body].concat().into()
}

/// Keeps one request in flight, on a new connection whenever the last one has ended. After a
/// connection without any answer, it waits until `offset` into a second.
pub(super) async fn repeat(
    edge: SocketAddr,
    request: Bytes,
    offset: Duration,
    progress: Arc<Progress>,
) {
    let mut retries = interval(RETRY_INTERVAL);
    retries.set_missed_tick_behavior(MissedTickBehavior::Skip);
    retries.reset_after(offset);
    let mut begun = Some(&progress.begun);
    loop {
        let mut is_answered = false;
        if let Ok(mut stream) = connect(edge).await {
            loop {
                // The edge may answer and close, or stop reading, before it has everything.
                let _ = timeout(10 * RETRY_INTERVAL, stream.write_all(&request)).await;
                if let Some(begun) = begun.take() {
                    begun.fetch_add(1, Ordering::Relaxed);
                }
                if !read_response(&mut stream).await {
                    break;
                }
                progress.answered.fetch_add(1, Ordering::Relaxed);
                is_answered = true;
            }
        }
        if !is_answered {
            retries.tick().await;
        }
    }
}

/// Whether a response came. The site's are short, and arrive in one piece.
async fn read_response(stream: &mut TcpStream) -> bool {
    let mut response = [0; 2_048];
    matches!(stream.read(&mut response).await, Ok(1..))
}
