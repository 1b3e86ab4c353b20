//! The network between nodes under test: all that one sends to another passes here, where it can be held,
//! slowed or cut off.
//!
//! Everybody knows a node by an address that is a listener here; who connects is told by the process at
//! the other end. What goes from one node to another is one way, in connections of either. A way
//! that is cut holds its bytes, as they are held in a network that loses them until they are sent
//! again. It has a thread of its own, which ends with it, so that a test may block.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinSet, spawn_blocking};

use crate::whose::whose;

/// Bytes that are carried at a time; what waits beyond them is the system's, which bounds it.
const PIECE_BYTES: usize = 16 << 10;

/// Connections to one node, at most; those beyond are closed.
const CONNECTIONS_MAX: usize = 128;

/// How long a new connection waits for a way that is cut.
const HELD_MAX: Duration = Duration::from_secs(2);

/// From one node to another.
type Pair = (&'static str, &'static str);

/// What happens to the bytes from one node to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Way {
    /// They arrive.
    #[default]
    Open,
    /// Each piece of up to 16 KiB takes so long.
    Slow(Duration),
    /// They are held until it is open again.
    Cut,
}

#[derive(Clone, Debug, Default)]
struct Network {
    /// Those that are not open.
    ways: BTreeMap<Pair, Way>,
    /// How often the connections were broken that the first made to the second.
    broken: BTreeMap<Pair, u64>,
    /// Who has which process.
    processes: Vec<(u32, &'static str)>,
}

/// A node as its network knows it.
#[derive(Debug)]
pub struct End {
    /// Its name.
    pub name: &'static str,
    /// Where it listens.
    pub listens: SocketAddr,
    /// Where others reach it: takes their connections.
    pub reached: std::net::TcpListener,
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
    /// Starts the network of these nodes; all ways are open.
    ///
    /// # Errors
    /// When its thread cannot be had.
    pub fn start(ends: Vec<End>) -> anyhow::Result<Self> {
        let names = ends.iter().map(|end| end.name).collect();
        let (network, seen) = watch::channel(Network::default());
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let run = move || {
            runtime.block_on(async {
                let mut taking = JoinSet::new();
                for end in ends {
                    taking.spawn(take(end, seen.clone()));
                }
                let _ = stopped.await;
            });
        };
        let thread = std::thread::Builder::new().name("links".to_owned()).spawn(run)?;
        Ok(Self { names, network, stop: Some(stop), thread: Some(thread) })
    }

    /// Says whose process this is. Connections of unknown ones are closed.
    pub(crate) fn belongs(&self, pid: u32, name: &'static str) {
        self.network.send_modify(|network| network.processes.push((pid, name)));
    }

    /// Decides what happens to the bytes from one node to another.
    pub fn set(&self, from: &str, to: &str, way: Way) {
        let pairs = self.pairs().filter(|pair| *pair == (from, to)).collect::<Vec<_>>();
        self.network
            .send_modify(|network| network.ways.extend(pairs.iter().map(|pair| (*pair, way))));
    }

    /// The same for all nodes.
    pub fn set_all(&self, way: Way) {
        let ways = self.pairs().map(|pair| (pair, way)).collect();
        self.network.send_modify(|network| network.ways = ways);
    }

    /// Cuts a node off from all others, both ways.
    pub fn cut_off(&self, name: &str) {
        self.silence(name);
        self.deafen(name);
    }

    /// Nobody hears this node, which hears all others.
    pub fn silence(&self, name: &str) {
        self.names.iter().for_each(|other| self.set(name, other, Way::Cut));
    }

    /// This node hears nobody, and all others hear it.
    pub fn deafen(&self, name: &str) {
        self.names.iter().for_each(|other| self.set(other, name, Way::Cut));
    }

    /// Opens every way.
    pub fn heal(&self) {
        self.set_all(Way::Open);
    }

    /// Breaks the connections that one node made to another; they may be made again.
    pub fn break_off(&self, from: &str, to: &str) {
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
    fn way(&self, pair: Pair) -> Way {
        self.ways.get(&pair).copied().unwrap_or_default()
    }

    fn broken(&self, pair: Pair) -> u64 {
        self.broken.get(&pair).copied().unwrap_or_default()
    }
}

/// Takes the connections to a node.
async fn take(end: End, network: watch::Receiver<Network>) {
    let End { name, listens, reached } = end;
    let address = reached.local_addr();
    let listener = reached.set_nonblocking(true).and_then(|()| TcpListener::from_std(reached));
    let (Ok(address), Ok(listener)) = (address, listener) else { return };
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((stream, dialer)) = accepted else { return };
                let processes = network.borrow().processes.clone();
                if connections.len() < CONNECTIONS_MAX {
                    // It reads folders of the system, and others go on meanwhile.
                    let dialed = spawn_blocking(move || whose(dialer, address, &processes));
                    let network = network.clone();
                    connections.spawn(async move {
                        if let Ok(Some(from)) = dialed.await {
                            connection(stream, listens, (from, name), network).await;
                        }
                    });
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Carries what two nodes say to each other in a connection that the first made to the second.
async fn connection(
    dialed: TcpStream,
    listens: SocketAddr,
    pair: Pair,
    network: watch::Receiver<Network>,
) {
    let before = network.borrow().broken(pair);
    let mut watched = network.clone();
    let broken = async { drop(watched.wait_for(|now| now.broken(pair) != before).await) };
    tokio::select! {
        () = broken => {}
        () = carried(dialed, listens, pair, network) => {}
    }
}

async fn carried(
    dialed: TcpStream,
    listens: SocketAddr,
    pair: Pair,
    mut network: watch::Receiver<Network>,
) {
    let (from, to) = pair;
    // It takes both ways to connect.
    let is_open =
        |now: &Network| ![(from, to), (to, from)].map(|pair| now.way(pair)).contains(&Way::Cut);
    let opened = tokio::time::timeout(HELD_MAX, network.wait_for(is_open)).await.is_ok();
    if !opened {
        return;
    }
    let Ok(made) = TcpStream::connect(listens).await else { return };
    // The nodes' own sockets do not wait for more bytes either.
    let _ = (dialed.set_nodelay(true), made.set_nodelay(true));
    let ((from_reads, from_writes), (to_reads, to_writes)) =
        (dialed.into_split(), made.into_split());
    tokio::join!(
        carry(from_reads, to_writes, (from, to), network.clone()),
        carry(to_reads, from_writes, (to, from), network.clone()),
    );
}

/// Carries one way of a connection. Its end is told no sooner than what was said before.
async fn carry(
    mut reads: OwnedReadHalf,
    mut writes: OwnedWriteHalf,
    pair: Pair,
    mut network: watch::Receiver<Network>,
) {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let read = reads.read(&mut piece).await.unwrap_or_default();
        let opened = network.wait_for(|now| now.way(pair) != Way::Cut).await;
        let Ok(way) = opened.map(|now| now.way(pair)) else { return };
        if let Way::Slow(time) = way {
            // This is what a slow way is.
            tokio::time::sleep(time).await; // tidy: bounded poll
        }
        if read == 0 || writes.write_all(&piece[..read]).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wait::{self, Probe};

    const BOUND: Duration = Duration::from_secs(10);
    const SHORT: Duration = Duration::from_millis(50);

    async fn said(stream: &mut TcpStream, word: &[u8; 4]) -> bool {
        let mut heard = [0; 4];
        let read = tokio::time::timeout(SHORT, stream.read_exact(&mut heard)).await;
        matches!(read, Ok(Ok(_))) && heard == *word
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_way_that_is_cut_holds_its_bytes_and_the_other_goes_on() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let reached = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (listens, address) = (node.local_addr().unwrap(), reached.local_addr().unwrap());
        let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let ends = vec![
            End { name: "b", listens, reached },
            End { name: "a", listens: address, reached: nobody },
        ];
        let links = Links::start(ends).unwrap();
        links.belongs(std::process::id(), "a");
        let mut a = TcpStream::connect(address).await.unwrap();
        let (mut b, _) = node.accept().await.unwrap();

        links.silence("a");
        a.write_all(b"held").await.unwrap();
        b.write_all(b"told").await.unwrap();
        assert!(!said(&mut b, b"held").await);
        wait::until("the other way", BOUND, async || match said(&mut a, b"told").await {
            true => Probe::Holds(()),
            false => Probe::NotYet("nothing".into()),
        })
        .await
        .unwrap();
        links.heal();
        wait::until("what was held", BOUND, async || match said(&mut b, b"held").await {
            true => Probe::Holds(()),
            false => Probe::NotYet("nothing".into()),
        })
        .await
        .unwrap();
        links.break_off("a", "b");
        assert_eq!(b.read(&mut [0; 1]).await.unwrap_or_default(), 0);
    }
}
