//! Tests of passing sockets between processes.

use std::io::Read as _;
use std::net::TcpStream;

use super::*;

fn listeners(count: usize) -> Vec<TcpListener> {
    (0..count).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect()
}

/// Hands over an edge with `count` addresses; returns the received sockets and the addresses.
fn handed_over(count: usize) -> (InheritedSockets, Vec<SocketAddr>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _entered = runtime.enter();
    let (ours, theirs) = UnixStream::pair().unwrap();
    let (edge, admin) = (listeners(count), listeners(1).remove(0));
    let addresses = edge.iter().map(|socket| socket.local_addr().unwrap()).collect();
    let sockets = HotRestart::new(&edge, &admin).unwrap().sockets;
    ours.set_nonblocking(true).unwrap();
    send(&tokio::net::UnixStream::from_std(ours).unwrap(), &sockets).unwrap();
    let ([first, admin], others) = receive(&theirs).unwrap();
    let edge = std::iter::once(first).chain(others).collect();
    (InheritedSockets { predecessor: theirs, edge, admin: InheritedSocket(Some(admin)) }, addresses)
}

#[test]
fn socket_transfers_with_queued_connections() {
    for count in [1, 2, tollgate_edge_host::LISTENER_NAMES.len()] {
        let (mut inherited, addresses) = handed_over(count);
        for address in addresses {
            // It waits in the socket's backlog, whichever process owns that.
            let mut client = TcpStream::connect(address).unwrap();
            let socket = inherited.take_edges(&[address]).remove(0).unwrap();
            socket.accept().unwrap().0.write_all(b"x").unwrap();
            client.read_exact(&mut [0]).unwrap();
        }
        assert!(inherited.admin.take("127.0.0.1:1".parse().unwrap()).is_none());
    }
}

#[test]
fn sockets_are_matched_by_address() {
    let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let elsewhere = "127.0.0.1:1".parse().unwrap();
    let (mut inherited, addresses) = handed_over(3);
    let found = inherited.take_edges(&[any, addresses[2], elsewhere, addresses[0], any]);
    let found: Vec<_> =
        found.iter().map(|it| it.as_ref().map(|it| it.local_addr().unwrap())).collect();
    assert_eq!(found, [Some(addresses[1]), Some(addresses[2]), None, Some(addresses[0]), None]);
}

/// Version 0adf037 sends no count, and reads none.
#[test]
fn single_address_version_stays_compatible() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _entered = runtime.enter();
    for is_giving in [true, false] {
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_nonblocking(true).unwrap();
        let ours = tokio::net::UnixStream::from_std(ours).unwrap();
        if is_giving {
            send_part(&ours, HELLO, &listeners(2)).unwrap();
            let (_, others) = receive(&theirs).unwrap();
            assert!(others.is_empty());
        } else {
            send(&ours, &listeners(5)).unwrap();
            let mut hello = [0; HELLO.len()];
            let (length, sockets) = receive_part(&theirs, &mut hello).unwrap();
            assert_eq!((length, sockets.len(), &hello[..]), (HELLO.len(), SOCKETS, HELLO));
        }
    }
}
