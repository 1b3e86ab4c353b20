//! Calls that wait: what they hold, and when they end.

use std::future::poll_fn;
use std::pin::pin;

use tokio::runtime::LocalOptions;
use tokio::sync::oneshot;
use tokio_util::task::TaskTracker;

use super::*;

const SHORT: Duration = Duration::from_millis(10);

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test)
}

/// A call that tells when it is dropped.
async fn never(dropped: Rc<Cell<bool>>) {
    struct DropFlag(Rc<Cell<bool>>);
    impl Drop for DropFlag {
        fn drop(&mut self) {
            self.0.set(true);
        }
    }
    let _flag = DropFlag(dropped);
    std::future::pending::<()>().await;
}

/// An executor whose next pending call needs budget, of which it may have so many bytes.
fn saturated(share: usize) -> CallExecutor {
    let calls = CallExecutor::new(MemoryBudget::new(share + share / 7), SHORT);
    calls.0.waiting.set(FREE_CALLS);
    calls
}

#[test]
fn pending_call_holds_budget_until_timeout() {
    let (calls, dropped) = (saturated(CALL_BYTES), Rc::new(Cell::new(false)));
    run(async {
        let mut call = pin!(calls.task(never(dropped.clone()), CallTimeout::Fixed));
        let waits = poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx).is_pending())).await;
        assert!(waits);
        assert_eq!((calls.0.budget.used(), calls.0.waiting.get()), (CALL_BYTES, FREE_CALLS + 1));
        call.await;
    });
    assert!(dropped.get());
    assert_eq!((calls.0.budget.used(), calls.0.waiting.get()), (0, FREE_CALLS));
}

#[test]
fn exhausted_budget_drops_only_pending_calls() {
    let (calls, dropped) = (saturated(CALL_BYTES - 1), Rc::new(Cell::new(false)));
    run(calls.task(never(dropped.clone()), CallTimeout::Never));
    assert!(dropped.get());
    let done = Rc::new(Cell::new(false));
    run(calls.task(async { done.set(true) }, CallTimeout::Never));
    assert!(done.get());
}

#[test]
fn panicking_call_releases_its_budget() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build_local(LocalOptions::default()).unwrap();
    let calls = saturated(CALL_BYTES);
    runtime.block_on(async {
        let (sender, waits) = oneshot::channel::<()>();
        let call = async move {
            let _ = waits.await;
            panic!("planted by this test");
        };
        let task = TaskTracker::new().spawn_local(calls.task(call, CallTimeout::Never));
        tokio::task::yield_now().await;
        assert_eq!((calls.0.budget.used(), calls.0.waiting.get()), (CALL_BYTES, FREE_CALLS + 1));
        drop(sender);
        assert!(task.await.unwrap_err().is_panic());
    });
    assert_eq!((calls.0.budget.used(), calls.0.waiting.get()), (0, FREE_CALLS));
}

#[test]
fn health_watch_has_no_timeout() {
    async fn holds(_sender: oneshot::Sender<()>) {
        std::future::pending::<()>().await;
    }
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build_local(LocalOptions::default()).unwrap();
    runtime.block_on(async {
        let calls = CallExecutor::new(MemoryBudget::new(0), SHORT);
        let (sender, mut watch) = oneshot::channel();
        calls.spawn(holds(sender), CallTimeout::for_path(WATCH));
        let (sender, call) = oneshot::channel();
        calls.execute(holds(sender));
        // This later call timed out, so the watch would have too.
        assert!(call.await.is_err());
        assert_eq!(watch.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    });
}

#[test]
fn first_calls_need_no_budget() {
    let calls = CallExecutor::new(MemoryBudget::new(0), SHORT);
    let waiting: Vec<_> = (0..FREE_CALLS).map(|_| calls.wait(CALL_BYTES).unwrap()).collect();
    assert_eq!((calls.check_capacity(), calls.wait(CALL_BYTES).is_err()), (Err(BudgetError), true));
    drop(waiting);
    assert_eq!(calls.check_capacity(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn download_lasts_while_it_advances() {
    for (is_download, expected) in [(false, 1), (true, 5)] {
        let (calls, parts) = (saturated(CALL_BYTES), Cell::new(0));
        let call = async {
            if is_download {
                calls.allow_download();
            }
            for _ in 0..5 {
                tokio::time::sleep(SHORT * 3 / 5).await; // tidy: virtual time
                parts.update(|parts| parts + 1);
            }
            std::future::pending::<()>().await;
        };
        calls.task(call, CallTimeout::Fixed).await;
        assert_eq!(parts.get(), expected);
    }
}
