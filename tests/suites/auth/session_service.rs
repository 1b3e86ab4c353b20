//! A session service, and a stand-in for OPA, whose answers depend on the call.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Ends when it is dropped.
pub(crate) struct SessionService {
    pub(crate) address: SocketAddr,
    state: Arc<Mutex<State>>,
    _task: JoinSet<()>,
}

#[derive(Default)]
struct State {
    /// The head and the body of each.
    calls: Vec<String>,
    is_logged_out: bool,
}

impl SessionService {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let state = Arc::default();
        let shared = Arc::clone(&state);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(BufReader::new(stream), Arc::clone(&shared)));
            }
        });
        Ok(Self { address, state, _task: task })
    }

    /// The calls since the last time.
    pub(crate) fn take_calls(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().calls)
    }

    /// Ends the session `ann`.
    pub(crate) fn log_out(&self) {
        self.state.lock().is_logged_out = true;
    }
}

async fn serve(mut stream: BufReader<TcpStream>, state: Arc<Mutex<State>>) -> io::Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await?.into());
    }
    let after = |start: &str| head.split_once(start)?.1.split(['\r', ';']).next();
    let mut body = vec![0; after("content-length: ").and_then(|it| it.parse().ok()).unwrap_or(0)];
    stream.read_exact(&mut body).await?;
    let session = after("sid=").or_else(|| after("Bearer "));
    let (status, body) = {
        let mut state = state.lock();
        state.calls.push(format!("{head}{}", String::from_utf8_lossy(&body)));
        match serde_json::from_slice::<Value>(&body) {
            Ok(call) => ("200 OK".to_owned(), decide(&call["input"]).to_string()),
            Err(_) => answer(session, after("x-forwarded-uri: "), &state),
        }
    };
    if session == Some("slow") {
        return stream.read_u8().await.map(drop);
    }
    let length = body.len();
    let response =
        format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(response.as_bytes()).await
}

/// The status with further header lines, and the body.
fn answer(session: Option<&str>, path: Option<&str>, state: &State) -> (String, String) {
    let number = state.calls.len();
    let (status, body) = match session {
        None => {
            let cookies = format!("set-cookie: state={number}\r\nset-cookie: back=1");
            return (format!("302 Found\r\nlocation: /login\r\n{cookies}"), String::new());
        }
        _ if path.is_some_and(|path| path.contains("/admin")) => ("403 Forbidden", "admins only"),
        Some("ann") if !state.is_logged_out => ("200 OK", r#"{"id": "ann", "plan": "pro"}"#),
        Some("bob") => ("204 No Content\r\nx-user: bob\r\nset-cookie: sid=renewed", ""),
        Some(session) if session.starts_with("aging") => {
            let cookies = format!("set-cookie: sid=new-{session}\r\nset-cookie: part=2; Path=/");
            return (format!("204 No Content\r\nx-user: {session}\r\n{cookies}"), String::new());
        }
        Some("changing") => {
            let body = json!({"id": "eve", "call": number}).to_string();
            return ("200 OK\r\ncache-control: no-store".to_owned(), body);
        }
        Some("banned") => ("403 Forbidden\r\ncontent-type: text/html", "<p>banned</p>"),
        Some("wordy") => return ("403 Forbidden".to_owned(), "word ".repeat(1_000)),
        Some("huge") => return ("200 OK".to_owned(), " ".repeat(1 << 20) + r#"{"id": "ann"}"#),
        Some("page") => ("200 OK\r\ncontent-type: text/html", "<form>"),
        Some("broken") => ("500 Internal Server Error", r#"{"id": "ann"}"#),
        Some("garbled") => ("OK", ""),
        Some(_) => ("401 Unauthorized\r\nwww-authenticate: Login", r#""log in again""#),
    };
    (status.to_owned(), body.to_owned())
}

/// What OPA answers with the policy in docs/concepts/identity.md.
fn decide(input: &Value) -> Value {
    let identity = &input["identity"];
    let is_admin = identity["roles"].as_array().is_some_and(|it| it.contains(&json!("admin")));
    let is_order = input["path"].as_str().is_some_and(|path| path.starts_with("/orders/"));
    let is_allowed = is_admin || input["method"] == "GET" && is_order;
    if is_allowed { json!({"result": true}) } else { json!({}) }
}
