//! Scripted fake nodes on raw HTTP/2, including misbehaving ones.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::{HeaderMap, HeaderValue, Request, Response};
use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tollgate_proto::v1;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// The timeout of every wait in a test.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// What a node does with a call, after it has read it.
pub(crate) enum Action {
    /// Responds with this encoded message.
    Respond(Vec<u8>),
    /// Closes the connection without a response, as if after executing the call.
    Crash,
    /// Resets the stream.
    Reset(Reason),
    /// Never responds.
    Hang,
    /// Ends with an error.
    Fail(Box<Status>),
}

impl Action {
    pub(crate) fn allow() -> Self {
        Self::message(&v1::CheckResponse { verdict: 1, ..v1::CheckResponse::default() })
    }

    pub(crate) fn message(message: &impl Message) -> Self {
        Self::Respond(message.encode_to_vec())
    }

    /// An error with a node's own details.
    pub(crate) fn fail(code: Code, reason: &str, executed: Option<&str>) -> Self {
        let metadata: HashMap<_, _> =
            executed.map(|value| ("executed".to_owned(), value.to_owned())).into_iter().collect();
        let details = ErrorDetails::with_error_info(reason, "tollgate", metadata);
        Self::Fail(Box::new(Status::with_error_details(code, "as told", details)))
    }
}

/// A call as a node saw it.
#[derive(Clone, Debug)]
pub(crate) struct ReceivedCall {
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl ReceivedCall {
    pub(crate) fn message<M: Message + Default>(&self) -> M {
        M::decode(self.body.slice(5..)).unwrap()
    }
}

#[derive(Clone, Debug, Default)]
struct CallLog {
    calls: Vec<ReceivedCall>,
    resets: usize,
}

pub(crate) struct Node {
    pub(crate) address: String,
    log: watch::Receiver<CallLog>,
    acceptor: JoinHandle<()>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.acceptor.abort();
    }
}

impl Node {
    /// A node that does what `script` says of its first call, its second, and so on.
    pub(crate) async fn start(script: impl Fn(usize) -> Action + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let (sender, log) = watch::channel(CallLog::default());
        let (script, sender) = (Arc::new(script), Arc::new(sender));
        let acceptor = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&script) as Script, Arc::clone(&sender)));
            }
        });
        Self { address, log, acceptor }
    }

    /// Calls that it has seen.
    pub(crate) fn calls(&self) -> Vec<ReceivedCall> {
        self.log.borrow().calls.clone()
    }

    pub(crate) async fn wait_for_calls(&self, count: usize) {
        let mut log = self.log.clone();
        let enough = log.wait_for(|log| log.calls.len() >= count);
        drop(tokio::time::timeout(TIMEOUT, enough).await.expect("calls that never came"));
    }

    /// Waits until so many calls were cancelled by the caller.
    pub(crate) async fn wait_for_resets(&self, count: usize) {
        let mut log = self.log.clone();
        let enough = log.wait_for(|log| log.resets >= count);
        drop(tokio::time::timeout(TIMEOUT, enough).await.expect("calls that were not cancelled"));
    }
}

type Script = Arc<dyn Fn(usize) -> Action + Send + Sync>;

async fn serve(stream: TcpStream, script: Script, log: Arc<watch::Sender<CallLog>>) {
    let Ok(mut connection) = h2::server::handshake(stream).await else { return };
    let crash = Arc::new(Notify::new());
    loop {
        tokio::select! {
            call = connection.accept() => {
                let Some(Ok((request, respond))) = call else { return };
                let (script, log) = (Arc::clone(&script), Arc::clone(&log));
                tokio::spawn(handle(request, respond, script, log, Arc::clone(&crash)));
            }
            () = crash.notified() => return,
        }
    }
}

async fn handle(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    script: Script,
    log: Arc<watch::Sender<CallLog>>,
    crash: Arc<Notify>,
) {
    let (parts, mut body) = request.into_parts();
    let mut whole = BytesMut::new();
    while let Some(Ok(part)) = body.data().await {
        body.flow_control().release_capacity(part.len()).unwrap();
        whole.put(part);
    }
    let call = ReceivedCall {
        path: parts.uri.path().to_owned(),
        headers: parts.headers,
        body: whole.freeze(),
    };
    // Like a proxy that forwards only the decision API.
    if call.path.starts_with("/grpc.health.") {
        return drop(respond.send_response(Status::unimplemented("").into_http(), true));
    }
    let mut number = 0;
    log.send_modify(|log| {
        number = log.calls.len();
        log.calls.push(call);
    });
    match script(number) {
        Action::Respond(message) => {
            let mut stream = respond.send_response(head(), false).unwrap();
            let mut frame = BytesMut::with_capacity(message.len() + 5);
            frame.put_u8(0);
            frame.put_u32(u32::try_from(message.len()).unwrap());
            frame.put_slice(&message);
            stream.send_data(frame.freeze(), false).unwrap();
            let trailers = [("grpc-status", "0")].map(|(name, value)| {
                (http::HeaderName::from_static(name), HeaderValue::from_static(value))
            });
            stream.send_trailers(trailers.into_iter().collect()).unwrap();
        }
        Action::Fail(status) => {
            let mut response = head();
            status.add_header(response.headers_mut()).unwrap();
            respond.send_response(response, true).unwrap();
        }
        Action::Crash => crash.notify_one(),
        Action::Reset(reason) => respond.send_reset(reason),
        Action::Hang => {
            let _reason = poll_fn(|context| respond.poll_reset(context)).await;
            log.send_modify(|log| log.resets += 1);
        }
    }
}

fn head() -> Response<()> {
    let mut response = Response::new(());
    let value = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert("content-type", value);
    response
}

/// An address where nobody listens.
pub(crate) async fn dead_address() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    format!("http://{}", listener.local_addr().unwrap())
}

/// An endpoint whose first connection leads nowhere, and every later one to the node.
pub(crate) async fn moved_to(node: &Node) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let node = node.address.trim_start_matches("http://").to_owned();
    tokio::spawn(async move {
        let Ok((_silent, _)) = listener.accept().await else { return };
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut onward = TcpStream::connect(&node).await.unwrap();
            tokio::spawn(async move {
                // Either side may break it off.
                let _ = tokio::io::copy_bidirectional(&mut stream, &mut onward).await;
            });
        }
    });
    address
}

/// A node that crashes on its first call and stays down.
pub(crate) async fn crashes_once() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let Ok((stream, _)) = listener.accept().await else { return };
        drop(listener);
        let (log, _) = watch::channel(CallLog::default());
        serve(stream, Arc::new(|_| Action::Crash), Arc::new(log)).await;
    });
    address
}

/// GOAWAY, last stream 0, NO_ERROR.
const GOAWAY: &[u8] = &[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// HEADERS (`:status: 200`) and RST_STREAM, REFUSED_STREAM, of stream 1.
const HEADERS_THEN_REFUSED: &[u8] =
    &[0, 0, 1, 1, 4, 0, 0, 0, 1, 0x88, 0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 7];

/// A node that sends GOAWAY on each connection's first call, with no stream processed; returns its
/// address and the count of rejected calls.
pub(crate) async fn sends_goaway() -> (String, watch::Receiver<usize>) {
    raw(GOAWAY).await
}

/// A node that begins to answer the first call of each connection and then says that it refused it.
pub(crate) async fn refuses_after_headers() -> (String, watch::Receiver<usize>) {
    raw(HEADERS_THEN_REFUSED).await
}

async fn raw(response: &'static [u8]) -> (String, watch::Receiver<usize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let (sender, rejected) = watch::channel(0);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            if reject(&mut stream, response).await.is_ok() {
                sender.send_modify(|count| *count += 1);
            }
        }
    });
    (address, rejected)
}

async fn reject(stream: &mut TcpStream, response: &[u8]) -> std::io::Result<()> {
    const HEADERS: u8 = 1;
    stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await?;
    stream.read_exact(&mut [0; 24]).await?;
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        let length = usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
        stream.read_exact(&mut vec![0; length]).await?;
        if head[3] == HEADERS {
            break;
        }
    }
    stream.write_all(response).await?;
    // Until the caller closes, so that it reads this before the end.
    tokio::io::copy(stream, &mut tokio::io::sink()).await.map(drop)
}
