//! A client for Redis's inline commands, which the Raft floor takes too.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use super::KEYS;
use crate::load::callers::Caller;
use crate::load::picker::Picker;

/// One connection, which outlasts its callers.
#[derive(Clone)]
pub(super) struct LineClient {
    stream: Arc<Mutex<BufReader<TcpStream>>>,
    /// The commands that follow each `INCR`.
    after: &'static str,
}

impl LineClient {
    pub(super) async fn connect(address: SocketAddr, after: &'static str) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: Arc::new(Mutex::new(BufReader::new(stream))), after })
    }

    pub(super) fn caller(&self, picks: Picker) -> impl Caller + use<> {
        LineCaller { client: self.clone(), picks }
    }

    /// Sends commands, and checks that each returns a positive number.
    pub(super) async fn send(&self, commands: &str) -> io::Result<()> {
        let mut stream = self.stream.lock().await;
        stream.write_all(commands.as_bytes()).await?;
        for command in commands.lines() {
            let mut reply = String::new();
            stream.read_line(&mut reply).await?;
            if !reply.starts_with(':') || reply.starts_with(":0") {
                return Err(io::Error::other(format!("`{command}` returned {reply:?}")));
            }
        }
        Ok(())
    }
}

struct LineCaller {
    client: LineClient,
    picks: Picker,
}

impl Caller for LineCaller {
    type Error = io::Error;

    async fn call(&mut self, number: u64) -> io::Result<Code> {
        let key = self.picks.next(number, KEYS.into());
        self.client.send(&format!("INCR client-{key}\r\n{}", self.client.after)).await?;
        Ok(Code::Ok)
    }
}
