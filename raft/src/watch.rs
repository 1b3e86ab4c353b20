//! The watch channel that openraft runs on.
//!
//! A round updates about thirty of these, and waits on as many. tokio's locks eight wait lists for
//! each update, and joins and leaves one for each wait. Here a receiver stays on the one list until
//! the next update, so it may be woken after it has stopped waiting.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::task::{Context, Poll, Waker};

use openraft_rt::watch::{RecvError, SendError};
use openraft_rt::{OptionalSend, OptionalSync, WatchReceiver, WatchSender};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

/// Creates the channels.
#[derive(Debug)]
pub struct Watch;

impl openraft_rt::Watch for Watch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (Sender<T>, Receiver<T>) {
        let signal = Signal { senders: AtomicUsize::new(1), ..Signal::default() };
        let sender = Sender(Arc::new(Shared { value: RwLock::new(value), signal }));
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

struct Shared<T> {
    value: RwLock<T>,
    signal: Signal,
}

/// All of a channel but its value, so that its code exists once.
#[derive(Default)]
struct Signal {
    /// Changes only while the value is locked for writing.
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    last_id: AtomicU64,
    /// At most one for each receiver, by its id.
    waiting: Mutex<Vec<(u64, Waker)>>,
}

/// A receiver's position.
struct Cursor {
    seen: u64,
    /// Set once it has waited.
    id: Option<u64>,
}

impl Signal {
    fn wake(&self) {
        self.waiting.lock().drain(..).for_each(|(_, waker)| waker.wake());
    }

    fn poll_changed(&self, cursor: &mut Cursor, cx: &Context<'_>) -> Poll<Result<(), RecvError>> {
        // A sender that these reads miss has yet to take the lock, and then finds the waker.
        let mut waiting = self.waiting.lock();
        let is_closed = self.senders.load(Acquire) == 0;
        let version = self.version.load(Acquire);
        if std::mem::replace(&mut cursor.seen, version) != version {
            return Poll::Ready(Ok(()));
        }
        if is_closed {
            return Poll::Ready(Err(RecvError(())));
        }
        let id = *cursor.id.get_or_insert_with(|| self.last_id.fetch_add(1, Relaxed));
        match waiting.iter_mut().find(|(other, _)| *other == id) {
            Some((_, waker)) => waker.clone_from(cx.waker()),
            None => waiting.push((id, cx.waker().clone())),
        }
        Poll::Pending
    }

    fn leave(&self, cursor: &Cursor) {
        self.receivers.fetch_sub(1, Relaxed);
        if let Some(id) = cursor.id {
            self.waiting.lock().retain(|(other, _)| *other != id);
        }
    }
}

/// Updates the value.
pub struct Sender<T>(Arc<Shared<T>>);

impl<T: OptionalSend + OptionalSync> WatchSender<Watch, T> for Sender<T> {
    fn send(&self, mut value: T) -> Result<(), SendError<T>> {
        if self.0.signal.receivers.load(Relaxed) == 0 {
            return Err(SendError(value));
        }
        self.send_if_modified(|old| {
            std::mem::swap(old, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.write();
        let is_modified = modify(&mut value);
        if is_modified {
            self.0.signal.version.fetch_add(1, AcqRel);
            drop(value);
            self.0.signal.wake();
        }
        is_modified
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read_recursive()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver::new(&self.0, self.0.signal.version.load(Acquire))
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.signal.senders.fetch_add(1, Relaxed);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.signal.senders.fetch_sub(1, AcqRel) == 1 {
            self.0.signal.wake();
        }
    }
}

/// Reads the value, and waits for its updates.
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    cursor: Cursor,
}

impl<T> Receiver<T> {
    fn new(shared: &Arc<Shared<T>>, seen: u64) -> Self {
        shared.signal.receivers.fetch_add(1, Relaxed);
        Self { shared: Arc::clone(shared), cursor: Cursor { seen, id: None } }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<Watch, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        poll_fn(|cx| self.shared.signal.poll_changed(&mut self.cursor, cx))
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.shared.value.read_recursive()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.value.read_recursive();
        self.cursor.seen = self.shared.signal.version.load(Acquire);
        value
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self::new(&self.shared, self.cursor.seen)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.signal.leave(&self.cursor);
    }
}

// `runtime.rs` runs openraft's own tests of a channel.
#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use openraft_rt::Watch as _;

    use super::*;

    #[test]
    fn abandoned_waits_do_not_accumulate() {
        let (sender, mut receiver) = Watch::channel(0);
        for _ in 0..10 {
            assert!(receiver.changed().now_or_never().is_none());
            assert!(receiver.clone().changed().now_or_never().is_none());
        }
        assert_eq!(sender.0.signal.waiting.lock().len(), 1);
    }

    #[test]
    fn no_update_is_lost_between_threads() {
        let ((ping, pinged), (pong, ponged)) = (Watch::channel(1), Watch::channel(0));
        let play = |mut input: Receiver<u32>, output: Sender<u32>, step| {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            for number in 1..=5_000 {
                assert_eq!(runtime.block_on(input.wait_until_ge(&number)), Ok(number));
                output.send_if_greater(number + step);
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(|| play(pinged, pong, 0));
            play(ponged, ping, 1);
        });
    }
}
