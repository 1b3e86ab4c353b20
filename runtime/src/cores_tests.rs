//! Tests of connection dispatch.

use super::*;
use crate::connections::{RESERVED_DIVISOR, largest_share};

fn acceptors(
    listeners: usize,
    handles: Vec<CoreHandle>,
    connections_max: usize,
) -> Vec<Arc<Acceptor>> {
    let all = Connections::new(listeners, connections_max, EvictionPolicy::Idle);
    Acceptor::per_listener(&all, &handles.into())
}

/// A stopped core, and a live one with its receiver.
fn handles() -> (Vec<CoreHandle>, mpsc::Receiver<NewConnection>) {
    let (sender, receiver) = mpsc::channel(PENDING_MAX);
    let (stopped, _) = mpsc::channel(PENDING_MAX);
    let handle = |sender| CoreHandle { sender, open: Arc::default() };
    (vec![handle(stopped), handle(sender)], receiver)
}

#[test]
fn stopped_core_gets_no_connections() {
    let (handles, mut receiver) = handles();
    let acceptor = acceptors(1, handles, 10).remove(0);
    for count in 1..=2 {
        connect(&acceptor);
        assert_eq!(acceptor.connections(), count);
    }
    let waiting: Vec<_> = std::iter::from_fn(|| receiver.try_recv().ok()).collect();
    assert_eq!(waiting.len(), 2);
    drop(waiting);
    assert_eq!(acceptor.connections(), 0);
}

fn connect(acceptor: &Acceptor) {
    let (stream, _) = std::os::unix::net::UnixStream::pair().unwrap();
    acceptor.dispatch(StdStream::Unix(stream), Peer::Local, &|_| true);
}

/// A flood on one listener does not lock clients out of the others.
#[test]
fn flooded_listener_cannot_starve_others() {
    for listeners in 1..=4 {
        let (handles, mut receiver) = handles();
        let all = acceptors(listeners, handles, 64);
        let reserved = 64 / (RESERVED_DIVISOR * listeners);
        (0..100).for_each(|_| connect(&all[0]));
        let flood = all[0].connections();
        assert!(flood.abs_diff(largest_share(64, listeners)) <= 1, "{flood} at {listeners}");
        for other in &all[1..] {
            (0..100).for_each(|_| connect(other));
            assert_eq!(other.connections(), reserved, "{listeners}");
        }
        let waiting: Vec<_> = std::iter::from_fn(|| receiver.try_recv().ok()).collect();
        assert_eq!(waiting.len(), flood + (listeners - 1) * reserved);
        drop(waiting);
        // Freed capacity is available to another listener.
        let last = all.last().unwrap();
        (0..100).for_each(|_| connect(last));
        assert_eq!(last.connections(), flood, "{listeners}");
    }
}

struct NoopServer;

impl Serve for NoopServer {
    fn connection(&self, _: Stream, _: Peer, _: Connection) -> impl Future<Output = ()> + 'static {
        std::future::ready(())
    }
}

#[test]
fn one_failed_core_fails_startup() {
    let (drain_max, eviction) = (Duration::ZERO, EvictionPolicy::Idle);
    let options = Options { name: "core", count: 2, connections_max: 1, eviction, drain_max };
    let start = |broken: Option<usize>| {
        Cores::start(options, move |index| {
            assert_ne!(Some(index), broken, "planted by this test");
            BoxServe::new(NoopServer)
        })
    };
    assert!(start(Some(0)).is_err());
    assert!(start(Some(1)).is_err());
    start(None).unwrap().join();
}
