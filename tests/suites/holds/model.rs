//! An upstream with OpenAI's chat API that ends each request as its `x-do` header says, and counts
//! the requests that are open at once.

use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The tokens of every response.
pub(crate) const TOKENS: u64 = 30;
/// The events of a long stream, which reports no usage.
pub(crate) const LONG_EVENTS: u64 = 150;
pub(crate) const DELTA: &str = "data: {\"choices\":[{\"delta\":{\"content\":\"hi\"}}]}\n\n";
pub(crate) const DONE: &str = "data: [DONE]\n\n";
const FINISH: &str = "data: {\"choices\":[{\"delta\":{},\"finish_reason\":\"stop\"}]}\n\n";
const ERROR: &str = "data: {\"error\":{\"message\":\"overloaded\"}}\n\n";
const USAGE: &str = r#"{"choices":[],"usage":{"prompt_tokens":10,"completion_tokens":20}}"#;
const ZEROS_AND_ERROR: &str = r#"data: {"choices":[{"delta":{"content":"a"}}],"usage":{"completion_tokens":0}}

data: {"choices":[{"delta":{"content":"b"}}],"usage":{"completion_tokens":0}}

data: {"error":{"message":"overloaded"}}

data: [DONE]

"#;

pub(crate) struct Model {
    pub(crate) address: SocketAddr,
    /// A second endpoint, for retries.
    pub(crate) other_address: SocketAddr,
    pub(crate) seen: Arc<Mutex<Seen>>,
    finish: watch::Sender<()>,
    _server: JoinSet<()>,
}

#[derive(Default)]
pub(crate) struct Seen {
    open: HashMap<usize, std::net::TcpStream>,
    /// The most requests that were open at once.
    pub(crate) peak: usize,
    pub(crate) requests: usize,
    /// A retry repeats its request's ID.
    pub(crate) request_ids: HashSet<String>,
    pub(crate) last_head: String,
    pub(crate) last_body: Vec<u8>,
}

impl Model {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let bind = || TcpListener::bind("127.0.0.1:0");
        let listeners = [bind().await?, bind().await?];
        let (address, other_address) = (listeners[0].local_addr()?, listeners[1].local_addr()?);
        let (seen, finish, mut server) = (Arc::default(), watch::Sender::new(()), JoinSet::new());
        for listener in listeners {
            let (shared, finished) = (Arc::clone(&seen), finish.clone());
            server.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((stream, _)) = listener.accept().await {
                    let (stream, seen) = (BufReader::new(stream), Arc::clone(&shared));
                    connections.spawn(serve(stream, seen, finished.subscribe()));
                }
            });
        }
        Ok(Self { address, other_address, seen, finish, _server: server })
    }

    /// Completes the streams that wait.
    pub(crate) fn finish(&self) {
        self.finish.send_replace(());
    }
}

impl Seen {
    /// Asks the kernel which requests are still open, because their tasks learn of it later.
    fn add(&mut self, stream: std::net::TcpStream, head: &str) -> usize {
        self.requests += 1;
        self.request_ids.extend(header(head, "x-request-id").map(str::to_owned));
        self.open.insert(self.requests, stream);
        self.open.retain(|_, it| {
            it.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        });
        (self.peak, self.last_head) = (self.peak.max(self.open.len()), head.to_owned());
        self.requests
    }
}

async fn serve(
    mut stream: BufReader<TcpStream>,
    seen: Arc<Mutex<Seen>>,
    mut finished: watch::Receiver<()>,
) -> anyhow::Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        anyhow::ensure!(stream.read_line(&mut head).await? > 0);
    }
    let body = read_body(&mut stream, &head).await?;
    seen.lock().last_body.clone_from(&body);
    let id = seen.lock().add(stream.get_ref().as_fd().try_clone_to_owned()?.into(), &head);
    let action = header(&head, "x-do").unwrap_or("json");
    // A proxy may drop the bytes that come just before a break.
    let (action, is_later) = action.strip_suffix(" later").map_or((action, false), |it| (it, true));
    let (first, last) =
        response(action, str::from_utf8(&body)?.contains(r#""include_usage":true"#));
    stream.write_all(first.as_bytes()).await?;
    if is_later || ["wait", "finish", "hang", "upgrade", "deaf"].contains(&action) {
        tokio::select! {
            _ = finished.changed() => {}
            _ = stream.read_u8(), if action != "deaf" => {}
        }
    }
    seen.lock().open.remove(&id);
    Ok(stream.write_all(last.as_bytes()).await?)
}

async fn read_body(stream: &mut BufReader<TcpStream>, head: &str) -> anyhow::Result<Vec<u8>> {
    let mut body = vec![0; header(head, "content-length").map_or(Ok(0), str::parse)?];
    stream.read_exact(&mut body).await?;
    while header(head, "transfer-encoding").is_some() {
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        let mut chunk = vec![0; usize::from_str_radix(line.trim(), 16)?];
        stream.read_exact(&mut chunk).await?;
        stream.read_line(&mut line).await?;
        if chunk.is_empty() {
            break;
        }
        body.extend(chunk);
    }
    Ok(body)
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// The bytes before and after the wait.
fn response(action: &str, has_usage: bool) -> (String, String) {
    let chunk = |text: &str| format!("{:x}\r\n{text}\r\n", text.len());
    let head = |status: &str, kind: &str| {
        format!(
            "HTTP/1.1 {status} X\r\nconnection: close\r\ntransfer-encoding: chunked\r\ncontent-type: {kind}\r\nx-cost: 7\r\n\r\n"
        )
    };
    let (start, end) = (head("200", "text/event-stream") + &chunk(DELTA), "0\r\nx-rows: 9\r\n\r\n");
    let usage = if has_usage { format!("data: {USAGE}\n\n") } else { String::new() };
    match action {
        "stream" | "wait" => (start, chunk(&(usage + DONE)) + end),
        "finish" => (start + &chunk(FINISH), chunk(&(usage + DONE)) + end),
        "error" => (head("200", "text/event-stream"), chunk(ERROR) + end),
        "headers" => (head("200", "text/event-stream"), String::new()),
        "long" => (start, chunk(&DELTA.repeat(LONG_EVENTS as usize - 1)) + end),
        "failed" => (start, chunk(ZEROS_AND_ERROR) + end),
        "cut" => (start, String::new()),
        "cut_json" | "cut_long_json" => {
            let text = "word".repeat(if action == "cut_json" { 1 } else { 500 });
            let body = r#"{"choices":[{"message":{"content":""#.to_owned() + &text;
            (head("200", "application/json") + &chunk(&body), String::new())
        }
        "hang" | "reset" => Default::default(),
        "upgrade" | "deaf" => (
            "HTTP/1.1 101 X\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n".into(),
            String::new(),
        ),
        "bedrock" => {
            let counts =
                "x-amzn-bedrock-input-token-count: 10\r\nx-amzn-bedrock-output-token-count: 20";
            let head = head("200", &format!("application/json\r\n{counts}"));
            (String::new(), head + &chunk(r#"{"generation":"hi"}"#) + end)
        }
        "json" => (String::new(), head("200", "application/json") + &chunk(USAGE) + end),
        status => (String::new(), head(status, "application/json") + &chunk("{}") + end),
    }
}
