//! A simulated network that proxies all traffic between nodes and can delay or partition it.
//!
//! Each node's advertised address is a listener here; the dialer is identified by its process. A
//! link is one direction between two nodes, whichever of them connected. A cut link holds its
//! bytes, like packet loss with retransmission. The network runs on its own thread, so a test may
//! block.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};

use crate::socket_owner::socket_owner;

/// Bytes relayed at a time; the rest waits in the kernel's bounded buffers.
const CHUNK_BYTES: usize = 16 << 10;

/// Connections to one node, at most; those beyond are closed.
const CONNECTIONS_MAX: usize = 128;

/// How long a new connection waits for a cut link.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A directed link: the sender and the receiver.
type Pair = (&'static str, &'static str);

/// The state of the link from one node to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkState {
    /// Bytes arrive.
    #[default]
    Open,
    /// Each piece of up to 16 KiB takes so long.
    Slow(Duration),
    /// Bytes are held until the link opens again.
    Cut,
}

#[derive(Clone, Debug, Default)]
struct Network {
    /// The links that are not open.
    states: BTreeMap<Pair, LinkState>,
    /// How often each link's connections were reset.
    broken: BTreeMap<Pair, u64>,
    /// Process ids, with the names of their nodes.
    processes: Vec<(u32, &'static str)>,
}

/// A node as its network knows it.
#[derive(Debug)]
pub struct LinkEndpoint {
    /// The node's name.
    pub name: &'static str,
    /// Where the node listens.
    pub listen_addr: SocketAddr,
    /// The listener at its advertised address.
    pub proxy: std::net::TcpListener,
}

/// A running network. Dropped, it breaks every connection.
#[derive(Debug)]
pub struct Links {
    names: Vec<&'static str>,
    network: watch::Sender<Network>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Links {
    /// Starts the network of these nodes; all links are open.
    ///
    /// # Errors
    /// When its thread cannot be had.
    pub fn start(endpoints: Vec<LinkEndpoint>) -> anyhow::Result<Self> {
        let names = endpoints.iter().map(|end| end.name).collect();
        let (network, updates) = watch::channel(Network::default());
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let run = move || {
            runtime.block_on(async {
                let mut tasks = JoinSet::new();
                for end in endpoints {
                    tasks.spawn(accept_loop(end, updates.clone()));
                }
                let _ = stopped.await;
            });
        };
        let thread = std::thread::Builder::new().name("links".to_owned()).spawn(run)?;
        Ok(Self { names, network, stop: Some(stop), thread: Some(thread) })
    }

    /// Maps a process to a node. Connections from unknown ones are closed.
    pub(crate) fn register_pid(&self, pid: u32, name: &'static str) {
        self.network.send_modify(|network| network.processes.push((pid, name)));
    }

    /// Decides what happens to the bytes from one node to another.
    pub fn set(&self, from: &str, to: &str, state: LinkState) {
        let pairs = self.pairs().filter(|pair| *pair == (from, to)).collect::<Vec<_>>();
        self.network
            .send_modify(|network| network.states.extend(pairs.iter().map(|pair| (*pair, state))));
    }

    /// Sets the state of every link.
    pub fn set_all(&self, state: LinkState) {
        let states = self.pairs().map(|pair| (pair, state)).collect();
        self.network.send_modify(|network| network.states = states);
    }

    /// Cuts a node off from all others, both ways.
    pub fn isolate(&self, name: &str) {
        self.cut_outbound(name);
        self.cut_inbound(name);
    }

    /// Cuts only this node's outbound links.
    pub fn cut_outbound(&self, name: &str) {
        self.names.iter().for_each(|other| self.set(name, other, LinkState::Cut));
    }

    /// Cuts only this node's inbound links.
    pub fn cut_inbound(&self, name: &str) {
        self.names.iter().for_each(|other| self.set(other, name, LinkState::Cut));
    }

    /// Opens every link.
    pub fn heal(&self) {
        self.set_all(LinkState::Open);
    }

    /// Breaks the connections that one node made to another; they may be made again.
    pub fn reset_connections(&self, from: &str, to: &str) {
        let pairs = self.pairs().filter(|pair| *pair == (from, to)).collect::<Vec<_>>();
        self.network.send_modify(|network| {
            pairs.iter().for_each(|pair| *network.broken.entry(*pair).or_default() += 1);
        });
    }

    fn pairs(&self) -> impl Iterator<Item = Pair> {
        let others = |from| self.names.iter().map(move |to| (from, *to));
        self.names.iter().flat_map(move |from| others(*from)).filter(|(from, to)| from != to)
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Network {
    fn state(&self, pair: Pair) -> LinkState {
        self.states.get(&pair).copied().unwrap_or_default()
    }

    fn broken(&self, pair: Pair) -> u64 {
        self.broken.get(&pair).copied().unwrap_or_default()
    }
}

/// Accepts the connections to a node.
async fn accept_loop(end: LinkEndpoint, network: watch::Receiver<Network>) {
    let LinkEndpoint { name, listen_addr, proxy } = end;
    let address = proxy.local_addr();
    let listener = proxy.set_nonblocking(true).and_then(|()| TcpListener::from_std(proxy));
    let (Ok(address), Ok(listener)) = (address, listener) else { return };
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((stream, dialer)) = accepted else { return };
                let processes = network.borrow().processes.clone();
                if connections.len() < CONNECTIONS_MAX {
                    // Scans `/proc`, which must not block other connections.
                    let dialed = spawn_blocking(move || socket_owner(dialer, address, &processes));
                    let network = network.clone();
                    connections.spawn(async move {
                        if let Ok(Some(from)) = dialed.await {
                            connection(stream, listen_addr, (from, name), network).await;
                        }
                    });
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Relays a connection that the first node made to the second.
async fn connection(
    dialed: TcpStream,
    listen_addr: SocketAddr,
    pair: Pair,
    network: watch::Receiver<Network>,
) {
    let before = network.borrow().broken(pair);
    let mut watched = network.clone();
    let broken = async { drop(watched.wait_for(|now| now.broken(pair) != before).await) };
    tokio::select! {
        () = broken => {}
        () = relay(dialed, listen_addr, pair, network) => {}
    }
}

async fn relay(
    dialed: TcpStream,
    listen_addr: SocketAddr,
    pair: Pair,
    mut network: watch::Receiver<Network>,
) {
    let (from, to) = pair;
    // It takes both ways to connect.
    let is_open = |now: &Network| {
        ![(from, to), (to, from)].map(|pair| now.state(pair)).contains(&LinkState::Cut)
    };
    let opened = tokio::time::timeout(CONNECT_TIMEOUT, network.wait_for(is_open)).await.is_ok();
    if !opened {
        return;
    }
    let Ok(outbound) = TcpStream::connect(listen_addr).await else { return };
    // The nodes' own sockets do not wait for more bytes either.
    let _ = (dialed.set_nodelay(true), outbound.set_nodelay(true));
    let ((from_reads, from_writes), (to_reads, to_writes)) =
        (dialed.into_split(), outbound.into_split());
    tokio::join!(
        pump(from_reads, to_writes, (from, to), network.clone()),
        pump(to_reads, from_writes, (to, from), network.clone()),
    );
}

/// Relays one direction. EOF is delivered only after all earlier bytes.
async fn pump(
    mut reads: OwnedReadHalf,
    mut writes: OwnedWriteHalf,
    pair: Pair,
    mut network: watch::Receiver<Network>,
) {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = reads.read(&mut chunk).await.unwrap_or_default();
        let opened = network.wait_for(|now| now.state(pair) != LinkState::Cut).await;
        let Ok(state) = opened.map(|now| now.state(pair)) else { return };
        if let LinkState::Slow(time) = state {
            // The simulated latency.
            tokio::time::sleep(time).await; // tidy: bounded poll
        }
        if read == 0 || writes.write_all(&chunk[..read]).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wait::{self, Probe};

    const TIMEOUT: Duration = Duration::from_secs(10);
    const SHORT: Duration = Duration::from_millis(50);

    async fn receives(stream: &mut TcpStream, word: &[u8; 4]) -> bool {
        let mut received = [0; 4];
        let read = tokio::time::timeout(SHORT, stream.read_exact(&mut received)).await;
        matches!(read, Ok(Ok(_))) && received == *word
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn cut_link_holds_one_direction() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (listen_addr, address) = (node.local_addr().unwrap(), proxy.local_addr().unwrap());
        let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoints = vec![
            LinkEndpoint { name: "b", listen_addr, proxy },
            LinkEndpoint { name: "a", listen_addr: address, proxy: nobody },
        ];
        let links = Links::start(endpoints).unwrap();
        links.register_pid(std::process::id(), "a");
        let mut a = TcpStream::connect(address).await.unwrap();
        let (mut b, _) = node.accept().await.unwrap();

        links.cut_outbound("a");
        a.write_all(b"held").await.unwrap();
        b.write_all(b"told").await.unwrap();
        assert!(!receives(&mut b, b"held").await);
        wait::until("the other way", TIMEOUT, async || match receives(&mut a, b"told").await {
            true => Probe::Ready(()),
            false => Probe::NotYet("nothing".into()),
        })
        .await
        .unwrap();
        links.heal();
        wait::until("what was held", TIMEOUT, async || match receives(&mut b, b"held").await {
            true => Probe::Ready(()),
            false => Probe::NotYet("nothing".into()),
        })
        .await
        .unwrap();
        links.reset_connections("a", "b");
        assert_eq!(b.read(&mut [0; 1]).await.unwrap_or_default(), 0);
    }
}
