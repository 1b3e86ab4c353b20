//! Finds the process that owns the other end of a local connection, on Linux.
//!
//! The kernel looks up the one socket of a connection (`sock_diag(7)`). The table in
//! `/proc/net/tcp` has the same, but it is read in pieces, and what changes meanwhile can hide a
//! socket.

use std::fs;
use std::net::{SocketAddr, SocketAddrV4};

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, netlink, recv, send, socket};

/// `SOCK_DIAG_BY_FAMILY`: the kind of the request and of its answer.
const BY_FAMILY: u16 = 20;

/// `NLM_F_REQUEST`.
const REQUEST: u16 = 1;

/// `IPPROTO_TCP`.
const TCP: u8 = 6;

/// `AF_INET`.
const IPV4: u8 = 2;

/// Every state of a socket, or any cookie.
const ANY: [u8; 4] = [0xff; 4];

/// `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;

/// The offsets of the message type and of `idiag_inode` in a response.
const KIND_AT: usize = 4;
const INODE_AT: usize = 84;

/// The response buffer's size; attributes follow the fields that we need.
const RESPONSE_BYTES: usize = 4096;

/// The name of the listed process that connected from `dialer` to `listener`.
pub(crate) fn socket_owner(
    dialer: SocketAddr,
    listener: SocketAddr,
    processes: &[(u32, &'static str)],
) -> Option<&'static str> {
    let socket = format!("socket:[{}]", inode(dialer, listener)?);
    // Newest first, since pids are reused.
    let found = processes.iter().rev().find(|(pid, _)| owns_socket(*pid, &socket));
    found.map(|(_, name)| *name)
}

/// The number of the socket that is at `local` and connected to `remote`.
fn inode(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let (SocketAddr::V4(local), SocketAddr::V4(remote)) = (local, remote) else { return None };
    let kernel = socket(AddressFamily::NETLINK, SocketType::RAW, Some(netlink::SOCK_DIAG)).ok()?;
    send(&kernel, &request(local, remote), SendFlags::empty()).ok()?;
    let mut response = [0; RESPONSE_BYTES];
    let (read, _) = recv(&kernel, &mut response, RecvFlags::empty()).ok()?;
    let response = response.get(..read)?;
    let kind = response.get(KIND_AT..)?.first_chunk()?;
    let inode = response.get(INODE_AT..)?.first_chunk()?;
    (u16::from_ne_bytes(*kind) == BY_FAMILY).then(|| u32::from_ne_bytes(*inode))
}

/// Asks for the one TCP socket between these addresses.
fn request(local: SocketAddrV4, remote: SocketAddrV4) -> Vec<u8> {
    let (none, rest_of_ip) = ([0; 4], [0; 12]);
    let header = [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &BY_FAMILY.to_ne_bytes(),
        &REQUEST.to_ne_bytes(),
        &none, // sequence
        &none, // port of the caller
    ];
    let what = [&[IPV4, TCP, 0, 0][..], &ANY];
    let ports = [&local.port().to_be_bytes()[..], &remote.port().to_be_bytes()];
    let (from, to) = (local.ip().octets(), remote.ip().octets());
    let ips = [&from[..], &rest_of_ip, &to, &rest_of_ip];
    let interface_and_cookie = [&none[..], &ANY, &ANY];
    [header.concat(), what.concat(), ports.concat(), ips.concat(), interface_and_cookie.concat()]
        .concat()
}

fn owns_socket(pid: u32, socket: &str) -> bool {
    let files = fs::read_dir(format!("/proc/{pid}/fd"));
    files.is_ok_and(|files| {
        let mut targets = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
        targets.any(|target| target.as_os_str() == socket)
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn finds_the_connecting_process() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = listener.local_addr().unwrap();
        let dialed = TcpStream::connect(at).unwrap();
        let dialer = dialed.local_addr().unwrap();
        let own = std::process::id();
        assert_eq!(socket_owner(dialer, at, &[(1, "first"), (own, "this")]), Some("this"));
        assert_eq!(socket_owner(dialer, at, &[]), None);
        assert_eq!(socket_owner(at, dialer, &[]), None);
    }
}
