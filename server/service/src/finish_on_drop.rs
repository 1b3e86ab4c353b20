//! Lets a call of several steps run to its end, also if its caller leaves.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;

/// Awaits a future, and moves it to a task if it is dropped early. The future must have a timeout.
pub(crate) struct FinishOnDrop<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send> FinishOnDrop<T> {
    pub(crate) const fn new(future: BoxFuture<'static, T>) -> Self {
        Self(Some(future))
    }
}

impl<T: Send> Future for FinishOnDrop<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Some(future) = &mut self.0 else { return Poll::Pending };
        let output = ready!(future.as_mut().poll(context));
        self.0 = None;
        Poll::Ready(output)
    }
}

impl<T: Send> Drop for FinishOnDrop<T> {
    fn drop(&mut self) {
        if let Some(future) = self.0.take().filter(|_| !std::thread::panicking())
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(future);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn dropped_call_takes_its_last_step() {
        let (sender, receiver) = oneshot::channel();
        let steps = tokio::task::yield_now().map(|()| sender.send(()));
        assert!(FinishOnDrop::new(steps.boxed()).now_or_never().is_none());
        receiver.await.unwrap();
    }
}
