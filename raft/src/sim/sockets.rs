//! Closes a killed process's connections in the order in which they were opened.
//!
//! tokio drops tasks in an order that depends on their ids, which all threads draw from one counter.
//! Each close takes a latency from the seed, so that order would let other tests change a run.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::durable::kill::is_killed;
use crate::network::BoxIo;

/// A process's connections. Its main task owns this, because turmoil drops that task last.
#[derive(Default)]
pub(super) struct Sockets {
    opened: AtomicU64,
    killed: Mutex<BTreeMap<u64, BoxIo>>,
}

/// Makes a connection one of a process's sockets.
pub(super) type Register = Arc<dyn Fn(BoxIo) -> BoxIo + Send + Sync>;

impl Sockets {
    pub(super) fn register(self: &Arc<Self>) -> Register {
        let owner = Arc::downgrade(self);
        Arc::new(move |io| {
            let Some(sockets) = owner.upgrade() else { return io };
            let number = sockets.opened.fetch_add(1, Ordering::Relaxed);
            Box::new(Socket { io, number, owner: Weak::clone(&owner) })
        })
    }
}

struct Socket {
    io: BoxIo,
    number: u64,
    owner: Weak<Sockets>,
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Some(sockets) = self.owner.upgrade().filter(|_| is_killed()) {
            let io = std::mem::replace(&mut self.io, Box::new(tokio::io::empty()));
            sockets.killed.lock().insert(self.number, io);
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
