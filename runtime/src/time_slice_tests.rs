//! Tests of time slice order, and that short calls run in between.

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;

use tokio::net::UnixStream;
use tokio::runtime::{Builder, LocalOptions};
use tokio_util::task::TaskTracker;

use super::*;

/// Runs `test` on a core.
fn on_a_core(test: impl Future<Output = ()>) {
    let mut builder = Builder::new_current_thread();
    let runtime = builder.enable_all().build_local(LocalOptions::default()).unwrap();
    runtime.block_on(async {
        let scheduler = TaskTracker::new();
        scheduler.spawn_local(serve());
        tokio::task::yield_now().await;
        test.await;
    });
}

/// A task of this connection.
async fn owned<T>(owner: u64, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    let polled = poll_fn(|cx| {
        Owner(owner).set_current();
        work.as_mut().poll(cx)
    });
    polled.await
}

/// Runs several slices, recording the owner of each.
async fn long_work(owner: u64, pieces: usize, done: Rc<RefCell<Vec<u64>>>) {
    for _ in 0..pieces {
        next().await;
        done.borrow_mut().push(owner);
    }
}

#[test]
fn slices_are_fair_per_connection() {
    on_a_core(async {
        let (tasks, done) = (TaskTracker::new(), Rc::<RefCell<Vec<_>>>::default());
        for _ in 0..4 {
            tasks.spawn_local(owned(1, long_work(1, 3, Rc::clone(&done))));
        }
        tasks.spawn_local(owned(2, long_work(2, 5, Rc::clone(&done))));
        tasks.close();
        tasks.wait().await;
        assert_eq!(*done.borrow(), [1, 2, 1, 2, 1, 2, 1, 2, 1, 2, 1, 1, 1, 1, 1, 1, 1]);
    });
}

#[test]
fn short_call_runs_between_slices() {
    on_a_core(async {
        let (tasks, done) = (TaskTracker::new(), Rc::<RefCell<Vec<_>>>::default());
        for owner in 1..=20 {
            tasks.spawn_local(owned(owner, long_work(owner, 10, Rc::clone(&done))));
        }
        let (ours, theirs) = UnixStream::pair().unwrap();
        for sent in 0..5 {
            ours.writable().await.unwrap();
            ours.try_write(&[sent]).unwrap();
            let before = done.borrow().len();
            let mut answer = [0];
            while theirs.try_read(&mut answer).is_err() {
                theirs.readable().await.unwrap();
            }
            let between = done.borrow().len() - before;
            assert!(answer == [sent] && between <= 2, "{between} pieces before answer {sent}");
        }
        tasks.close();
        tasks.wait().await;
        assert_eq!(done.borrow().len(), 200);
    });
}

#[test]
fn aborted_task_blocks_no_others() {
    on_a_core(async {
        let (tasks, done) = (TaskTracker::new(), Rc::<RefCell<Vec<_>>>::default());
        let work = |owner| tasks.spawn_local(owned(owner, long_work(owner, 2, Rc::clone(&done))));
        let all: Vec<_> = (1..=6).map(work).collect();
        // All are queued by now.
        tokio::task::yield_now().await;
        for gone in [0, 2, 5] {
            all[gone].abort();
        }
        tasks.close();
        tasks.wait().await;
        let done = done.borrow();
        assert!([2, 4, 5].iter().all(|owner| done.iter().filter(|one| *one == owner).count() == 2));
        RUN_QUEUE.with_borrow(|line| {
            let line = line.as_ref().unwrap();
            assert!(line.waiting.is_empty(), "{line:?}");
        });
    });
}

#[test]
fn unused_slice_blocks_no_others() {
    on_a_core(async {
        let (tasks, done) = (TaskTracker::new(), Rc::<RefCell<Vec<_>>>::default());
        let mut stalled = pin!(next());
        // It is queued, and never polled again.
        assert!(poll_fn(|cx| Poll::Ready(stalled.as_mut().poll(cx).is_pending())).await);
        tasks.spawn_local(owned(1, long_work(1, 3, Rc::clone(&done))));
        tasks.close();
        tasks.wait().await;
        assert_eq!(done.borrow().len(), 3);
    });
}

#[test]
fn non_core_thread_yields_once() {
    let mut turn = pin!(next());
    let mut cx = Context::from_waker(Waker::noop());
    assert!(turn.as_mut().poll(&mut cx).is_pending());
    assert!(turn.as_mut().poll(&mut cx).is_ready());
}
