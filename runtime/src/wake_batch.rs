//! Batches cross-thread wake-ups per core.
//!
//! Waking a task on another core costs the waker a system call, and that core a loop iteration in
//! which it answers one call, writes it and sleeps again. Inside [`batched`], each core gets one
//! message, wakes its tasks, and writes to each connection once. The tasks must wait through
//! [`batched_wake`]. Neither has an effect for tasks outside a core.
//!
//! [`notify_after_turn`] does the same for the work that a core hands to another thread.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::sync::Notify;
use tokio::sync::mpsc::{self, UnboundedSender, error::SendError};

/// A core's wake-up channel, bounded by the number of tasks to wake.
type WakeSender = UnboundedSender<Vec<Waker>>;

thread_local! {
    /// This thread's channel, if it is a core.
    static LOCAL_SENDER: RefCell<Option<WakeSender>> = const { RefCell::new(None) };
    /// Wake-ups deferred until the current batch ends.
    static PENDING: RefCell<Option<Vec<(WakeSender, Waker)>>> = const { RefCell::new(None) };
}

/// Makes this thread a core, and wakes its tasks for as long as it is polled.
pub(crate) async fn serve() {
    let (sender, mut woken) = mpsc::unbounded_channel();
    LOCAL_SENDER.set(Some(sender));
    while let Some(wakers) = woken.recv().await {
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Runs the closure and delivers its wake-ups together afterwards.
pub fn batched<T>(notify: impl FnOnce() -> T) -> T {
    // Deliver even on panic: the notified tasks are waiting.
    let _guard = WakeBatchGuard(PENDING.replace(Some(Vec::new())));
    notify()
}

/// Notifies a task of another thread once this core has run the tasks that are ready, so that it
/// finds the work of all of them. Outside a core, notifies it at once.
pub fn notify_after_turn(notify: &Arc<Notify>) {
    LOCAL_SENDER.with_borrow(|sender| match sender {
        Some(sender) => {
            drop(sender.send(vec![Arc::new(Notification(Arc::clone(notify))).into()]));
        }
        None => notify.notify_one(),
    });
}

/// Notifies when it is dropped, so that a core that ends does not lose it.
struct Notification(Arc<Notify>);

#[expect(clippy::manual_noop_waker, reason = "dropping it is what notifies")]
impl Wake for Notification {
    fn wake(self: Arc<Self>) {}
}

impl Drop for Notification {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

/// Wraps `future` so that another thread can batch its wake-up with others.
pub fn batched_wake<F: Future + Unpin>(future: F) -> BatchedWake<F> {
    BatchedWake { future, was_polled: false }
}

/// Flushes the batch on drop and restores the enclosing one.
struct WakeBatchGuard(Option<Vec<(WakeSender, Waker)>>);

impl Drop for WakeBatchGuard {
    fn drop(&mut self) {
        let pending = PENDING.replace(self.0.take()).unwrap_or_default();
        let mut cores: Vec<(WakeSender, Vec<Waker>)> = Vec::new();
        for (sender, waker) in pending {
            match cores.iter_mut().find(|(other, _)| other.same_channel(&sender)) {
                Some((_, wakers)) => wakers.push(waker),
                None => cores.push((sender, vec![waker])),
            }
        }
        for (sender, wakers) in cores {
            if let Err(SendError(wakers)) = sender.send(wakers) {
                wakers.into_iter().for_each(Waker::wake);
            }
        }
    }
}

/// See [`batched_wake`].
#[derive(Debug)]
pub struct BatchedWake<F> {
    future: F,
    was_polled: bool,
}

impl<F: Future + Unpin> Future for BatchedWake<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.get_mut();
        let mut future = Pin::new(&mut this.future);
        // Once woken it is mostly ready, and then needs no new waker.
        if std::mem::replace(&mut this.was_polled, true)
            && let Poll::Ready(output) =
                future.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            return Poll::Ready(output);
        }
        let Some(sender) = LOCAL_SENDER.with_borrow(Clone::clone) else { return future.poll(cx) };
        let waker = Waker::from(Arc::new(BatchWaker { sender, waker: cx.waker().clone() }));
        future.poll(&mut Context::from_waker(&waker))
    }
}

/// The waker of a task on a core.
struct BatchWaker {
    sender: WakeSender,
    waker: Waker,
}

impl Wake for BatchWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let is_batched = PENDING.with_borrow_mut(|pending| {
            let pending = pending.as_mut()?;
            pending.push((self.sender.clone(), self.waker.clone()));
            Some(())
        });
        if is_batched.is_none() {
            self.waker.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::thread;

    use tokio::runtime::{Builder, Handle, LocalOptions};
    use tokio::sync::oneshot;
    use tokio_util::task::TaskTracker;

    use super::*;

    /// No more than the runtime polls in one turn.
    const TASKS: usize = 50;

    /// Counts a core's remote wake-ups while another thread notifies its tasks.
    fn wake_ups(notify: impl FnOnce(Vec<oneshot::Sender<()>>) + Send + 'static) -> u64 {
        let runtime = Builder::new_current_thread().build_local(LocalOptions::default()).unwrap();
        runtime.block_on(async {
            let tasks = TaskTracker::new();
            tasks.spawn_local(serve());
            tokio::task::yield_now().await;
            let (senders, receivers): (Vec<_>, Vec<_>) =
                (0..TASKS).map(|_| oneshot::channel()).unzip();
            let waiting =
                receivers.into_iter().map(|receiver| tasks.spawn_local(batched_wake(receiver)));
            let waiting: Vec<_> = waiting.collect();
            // Let every task start waiting first.
            tokio::task::yield_now().await;
            let before = Handle::current().metrics().remote_schedule_count();
            thread::spawn(move || notify(senders)).join().unwrap();
            for task in waiting {
                task.await.unwrap().unwrap();
            }
            Handle::current().metrics().remote_schedule_count() - before
        })
    }

    fn notify_all(senders: Vec<oneshot::Sender<()>>) {
        senders.into_iter().for_each(|sender| sender.send(()).unwrap());
    }

    #[test]
    fn batch_needs_one_remote_wakeup() {
        assert_eq!(wake_ups(notify_all), TASKS as u64);
        assert_eq!(wake_ups(|senders| batched(|| notify_all(senders))), 1);
        assert_eq!(wake_ups(|senders| batched(|| batched(|| notify_all(senders)))), 1);
    }

    #[test]
    fn notification_waits_for_the_turn_but_not_for_a_core_that_ends() {
        let notify = Arc::new(Notify::new());
        let is_notified =
            || pin!(notify.notified()).poll(&mut Context::from_waker(Waker::noop())).is_ready();
        notify_after_turn(&notify);
        assert!(is_notified(), "this thread is no core yet");

        let mut core = Box::pin(serve());
        let mut turn = || core.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert!(turn().is_pending());
        notify_after_turn(&notify);
        assert!(!is_notified());
        assert!(turn().is_pending() && is_notified());

        notify_after_turn(&notify);
        drop(core);
        assert!(is_notified());
        notify_after_turn(&notify);
        assert!(is_notified());
    }

    #[test]
    fn batch_is_flushed_on_panic() {
        let notify = |mut senders: Vec<oneshot::Sender<()>>| {
            let rest = senders.split_off(TASKS / 2);
            let half = std::panic::AssertUnwindSafe(|| {
                batched(|| {
                    notify_all(senders);
                    panic!("half way");
                })
            });
            std::panic::catch_unwind(half).unwrap_err();
            notify_all(rest);
        };
        assert_eq!(wake_ups(notify), 1 + TASKS as u64 / 2);
    }
}
