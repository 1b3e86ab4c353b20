//! What one process gives, and what the other makes of it.

use std::io::Read as _;
use std::net::TcpStream;

use super::*;

fn listeners(count: usize) -> Vec<TcpListener> {
    (0..count).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect()
}

/// What arrives of an edge with so many addresses, and where each of them is.
fn handed_over(count: usize) -> (Taken, Vec<SocketAddr>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _entered = runtime.enter();
    let (ours, theirs) = UnixStream::pair().unwrap();
    let (edge, admin) = (listeners(count), listeners(1).remove(0));
    let places = edge.iter().map(|socket| socket.local_addr().unwrap()).collect();
    let sockets = HandOver::new(&edge, &admin).unwrap().sockets;
    ours.set_nonblocking(true).unwrap();
    send(&tokio::net::UnixStream::from_std(ours).unwrap(), &sockets).unwrap();
    let ([first, admin], others) = receive(&theirs).unwrap();
    let edge = std::iter::once(first).chain(others).collect();
    (Taken { from: theirs, edge, admin: Socket(Some(admin)) }, places)
}

#[test]
fn a_socket_goes_over_and_its_connections_with_it() {
    for count in [1, 2, tollgate_proxy::NAMES.len()] {
        let (mut taken, places) = handed_over(count);
        for place in places {
            // It waits in the queue of the socket, whoever has that.
            let mut client = TcpStream::connect(place).unwrap();
            let socket = taken.edges(&[place]).remove(0).unwrap();
            socket.accept().unwrap().0.write_all(b"x").unwrap();
            client.read_exact(&mut [0]).unwrap();
        }
        assert!(taken.admin.take("127.0.0.1:1".parse().unwrap()).is_none());
    }
}

#[test]
fn sockets_are_found_by_address_and_not_by_order() {
    let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let elsewhere = "127.0.0.1:1".parse().unwrap();
    let (mut taken, places) = handed_over(3);
    let found = taken.edges(&[any, places[2], elsewhere, places[0], any]);
    let found: Vec<_> =
        found.iter().map(|it| it.as_ref().map(|it| it.local_addr().unwrap())).collect();
    assert_eq!(found, [Some(places[1]), Some(places[2]), None, Some(places[0]), None]);
}

/// Version 0adf037 sends no count, and reads none.
#[test]
fn an_edge_that_knows_one_address_gives_and_takes_that() {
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
