//! Who is given a connection.

use super::*;
use crate::connections::KEPT_PART;

fn acceptors(listeners: usize, desks: Vec<Desk>, connections_max: usize) -> Vec<Arc<Acceptor>> {
    let all = Connections::new(listeners, connections_max, Evicts::Idle);
    Acceptor::of_each(&all, &desks.into())
}

/// A core that is still there, with what it is given, and one that has ended.
fn desks() -> (Vec<Desk>, mpsc::Receiver<Handover>) {
    let (sender, receiver) = mpsc::channel(HANDOVER_MAX);
    let (ended, _) = mpsc::channel(HANDOVER_MAX);
    let desk = |sender| Desk { sender, open: Arc::default() };
    (vec![desk(ended), desk(sender)], receiver)
}

#[test]
fn a_core_that_has_ended_is_given_nothing() {
    let (desks, mut receiver) = desks();
    let acceptor = acceptors(1, desks, 10).remove(0);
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
    acceptor.hand_over(Loose::Unix(stream), Peer::Local);
}

/// Whoever floods one of them keeps nobody from the others.
#[test]
fn a_flooded_listener_leaves_connections_to_the_others() {
    for listeners in 1..=4 {
        let (desks, mut receiver) = desks();
        let all = acceptors(listeners, desks, 64);
        let kept = 64 / (KEPT_PART * listeners);
        (0..100).for_each(|_| connect(&all[0]));
        assert_eq!(all[0].connections(), 64 - (listeners - 1) * kept, "{listeners}");
        for other in &all[1..] {
            (0..100).for_each(|_| connect(other));
            assert_eq!(other.connections(), kept, "{listeners}");
        }
        let waiting: Vec<_> = std::iter::from_fn(|| receiver.try_recv().ok()).collect();
        assert_eq!(waiting.len(), 64);
        drop(waiting);
        // What one has left is there for another.
        let last = all.last().unwrap();
        (0..100).for_each(|_| connect(last));
        assert_eq!(last.connections(), 64 - (listeners - 1) * kept, "{listeners}");
    }
}

struct Nothing;

impl Serve for Nothing {
    fn connection(&self, _: Stream, _: Peer, _: Connection) -> impl Future<Output = ()> + 'static {
        std::future::ready(())
    }
}

#[test]
fn cores_of_which_one_cannot_be_made_do_not_start() {
    let (drain_max, evicts) = (Duration::ZERO, Evicts::Idle);
    let options = Options { name: "core", count: 2, connections_max: 1, evicts, drain_max };
    let start = |broken: Option<usize>| {
        Cores::start(options, move |index| {
            assert_ne!(Some(index), broken, "planted by this test");
            BoxServe::new(Nothing)
        })
    };
    assert!(start(Some(0)).is_err());
    assert!(start(Some(1)).is_err());
    start(None).unwrap().join();
}
