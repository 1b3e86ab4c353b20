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

/// An executor whose next pending call needs budget.
fn saturated(bytes_max: usize) -> CallExecutor {
    let calls = CallExecutor::new(MemoryBudget::new(bytes_max), SHORT);
    calls.waiting.set(FREE_CALLS);
    calls
}

#[test]
fn pending_call_holds_budget_until_timeout() {
    let (calls, dropped) = (saturated(CALL_BYTES), Rc::new(Cell::new(false)));
    run(async {
        let mut call = pin!(call_task(never(dropped.clone()), calls.clone(), CallTimeout::Fixed));
        let waits = poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx).is_pending())).await;
        assert!(waits);
        assert_eq!((calls.budget.used(), calls.waiting.get()), (CALL_BYTES, FREE_CALLS + 1));
        call.await;
    });
    assert!(dropped.get());
    assert_eq!((calls.budget.used(), calls.waiting.get()), (0, FREE_CALLS));
}

#[test]
fn exhausted_budget_drops_only_pending_calls() {
    let (calls, dropped) = (saturated(CALL_BYTES - 1), Rc::new(Cell::new(false)));
    run(call_task(never(dropped.clone()), calls.clone(), CallTimeout::Never));
    assert!(dropped.get());
    let done = Rc::new(Cell::new(false));
    run(call_task(async { done.set(true) }, calls, CallTimeout::Never));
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
        let task =
            TaskTracker::new().spawn_local(call_task(call, calls.clone(), CallTimeout::Never));
        tokio::task::yield_now().await;
        assert_eq!((calls.budget.used(), calls.waiting.get()), (CALL_BYTES, FREE_CALLS + 1));
        drop(sender);
        assert!(task.await.unwrap_err().is_panic());
    });
    assert_eq!((calls.budget.used(), calls.waiting.get()), (0, FREE_CALLS));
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
        calls.timeout.set(CallTimeout::Never);
        calls.execute(holds(sender));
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
    let waiting: Vec<_> = (0..FREE_CALLS).map(|_| calls.wait().unwrap()).collect();
    assert_eq!((calls.check_capacity(), calls.wait().is_err()), (Err(BudgetError), true));
    drop(waiting);
    assert_eq!(calls.check_capacity(), Ok(()));
}

#[test]
fn call_over_budget_gets_a_status() {
    let calls = saturated(0);
    let status_for = |path| {
        let (call, refuse) = (Ok(std::future::pending()), refuser_for(path));
        let response = run(BoundedFuture { call, refuse, calls: calls.clone(), was_polled: false });
        response.unwrap().headers().get("grpc-status").cloned()
    };
    let exhausted = (tonic::Code::ResourceExhausted as i32).to_string();
    assert_eq!(status_for(CHECK_STREAM).unwrap(), exhausted.as_str());
    // E8: an error would allow the request if Envoy fails open. A denial has its status in
    // trailers.
    assert_eq!(status_for("/envoy.service.auth.v3.Authorization/Check"), None);
}
