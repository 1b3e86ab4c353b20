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
    struct Tells(Rc<Cell<bool>>);
    impl Drop for Tells {
        fn drop(&mut self) {
            self.0.set(true);
        }
    }
    let _tells = Tells(dropped);
    std::future::pending::<()>().await;
}

/// One more than may wait without room.
fn crowded(bytes_max: usize) -> Calls {
    let calls = Calls::new(Budget::new(bytes_max), SHORT);
    calls.waiting.set(FREE_CALLS);
    calls
}

#[test]
fn a_call_that_waits_holds_room_until_its_time_is_over() {
    let (calls, dropped) = (crowded(CALL_BYTES), Rc::new(Cell::new(false)));
    run(async {
        let mut call = pin!(waited_for(never(dropped.clone()), calls.clone(), Ends::InTime));
        let waits = poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx).is_pending())).await;
        assert!(waits);
        assert_eq!((calls.budget.held(), calls.waiting.get()), (CALL_BYTES, FREE_CALLS + 1));
        call.await;
    });
    assert!(dropped.get());
    assert_eq!((calls.budget.held(), calls.waiting.get()), (0, FREE_CALLS));
}

#[test]
fn a_call_that_finds_no_room_is_dropped_and_one_that_need_not_wait_is_not() {
    let (calls, dropped) = (crowded(CALL_BYTES - 1), Rc::new(Cell::new(false)));
    run(waited_for(never(dropped.clone()), calls.clone(), Ends::Never));
    assert!(dropped.get());
    let done = Rc::new(Cell::new(false));
    run(waited_for(async { done.set(true) }, calls, Ends::Never));
    assert!(done.get());
}

#[test]
fn a_call_that_panics_while_it_waits_gives_back_what_it_held() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build_local(LocalOptions::default()).unwrap();
    let calls = crowded(CALL_BYTES);
    runtime.block_on(async {
        let (sender, waits) = oneshot::channel::<()>();
        let call = async move {
            let _ = waits.await;
            panic!("planted by this test");
        };
        let task = TaskTracker::new().spawn_local(waited_for(call, calls.clone(), Ends::Never));
        tokio::task::yield_now().await;
        assert_eq!((calls.budget.held(), calls.waiting.get()), (CALL_BYTES, FREE_CALLS + 1));
        drop(sender);
        assert!(task.await.unwrap_err().is_panic());
    });
    assert_eq!((calls.budget.held(), calls.waiting.get()), (0, FREE_CALLS));
}

#[test]
fn a_watch_has_no_time_to_end_in() {
    async fn holds(_sender: oneshot::Sender<()>) {
        std::future::pending::<()>().await;
    }
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build_local(LocalOptions::default()).unwrap();
    runtime.block_on(async {
        let calls = Calls::new(Budget::new(0), SHORT);
        let (sender, mut watch) = oneshot::channel();
        calls.ends.set(Ends::Never);
        calls.execute(holds(sender));
        let (sender, call) = oneshot::channel();
        calls.execute(holds(sender));
        // Made later, and given up: so the watch would have been, too.
        assert!(call.await.is_err());
        assert_eq!(watch.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    });
}

#[test]
fn the_first_calls_of_a_connection_wait_without_room() {
    let calls = Calls::new(Budget::new(0), SHORT);
    let waiting: Vec<_> = (0..FREE_CALLS).map(|_| calls.wait().unwrap()).collect();
    assert_eq!((calls.room(), calls.wait().is_err()), (Err(NoRoom), true));
    drop(waiting);
    assert_eq!(calls.room(), Ok(()));
}

#[test]
fn a_call_that_would_wait_without_room_is_told_so() {
    let calls = crowded(0);
    let told = |path| {
        let (call, refuse) = (Ok(std::future::pending()), refusing(path));
        let answer = run(Answer { call, refuse, calls: calls.clone(), waits: false });
        answer.unwrap().headers().get("grpc-status").cloned()
    };
    let exhausted = (tonic::Code::ResourceExhausted as i32).to_string();
    assert_eq!(told(CHECK_STREAM).unwrap(), exhausted.as_str());
    // E8: an error would be leave, if Envoy's operator wants that. A denial ends with its trailers.
    assert_eq!(told("/envoy.service.auth.v3.Authorization/Check"), None);
}
