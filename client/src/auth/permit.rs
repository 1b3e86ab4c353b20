//! The guard of an allowed request, which reports its end exactly once.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;
use std::pin::Pin;
use std::time::Duration;

use http::{HeaderMap, StatusCode};
use tollgate_proto::v1;

use super::admission::Report;
use super::verdict::header_map;
use super::{Admission, Details, Usage};

/// Keeps an allowed request's slots and estimates, which the client renews in the background.
///
/// End it with [`Permit::complete`] or [`Permit::fail`]. A dropped permit reports
/// [`End::Cancelled`], or [`End::Failed`] during a panic. On a route without slots or costs, ending
/// it makes no call.
#[must_use = "dropping the permit frees the request's slots"]
pub struct Permit {
    admission: Admission,
    headers: Vec<v1::Header>,
    pub(crate) hold: Option<Box<dyn Hold>>,
    /// The response's status, once it has one.
    pub(crate) status: Option<StatusCode>,
    /// Whether the first byte of the body was produced.
    pub(crate) has_output: bool,
    pub(crate) end_on_drop: End,
}

/// A request's slots and estimates, at a cluster or a fake.
pub(crate) trait Hold: Send + Sync {
    /// The names of the values that the route's costs read.
    fn reads(&self) -> &[String];

    /// Starts the settlement, which continues whatever happens to the receipt.
    fn settle(self: Box<Self>, settlement: Settlement) -> Receipt;
}

/// Waits a bounded time for a settlement.
pub(crate) type Receipt = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

/// How a request ended. The manual's page on costs has the charge for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum End {
    /// The whole response was produced, with any status.
    Complete,
    /// The handler or its response body failed.
    Failed,
    /// The client left.
    Cancelled,
    /// The client left while the request was queued.
    NotStarted,
}

/// The report of a request's end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settlement {
    /// How the request ended.
    pub end: End,
    /// The response's status. A request that failed before any output has none.
    pub status: Option<StatusCode>,
    /// The last reported usage.
    pub usage: Option<Usage>,
    /// The reported parts of the response.
    pub values: BTreeMap<String, String>,
}

impl Permit {
    pub(crate) fn new(details: Details, headers: Vec<v1::Header>) -> Self {
        let admission = Admission::new(details);
        Self {
            admission,
            headers,
            hold: None,
            status: None,
            has_output: false,
            end_on_drop: End::Cancelled,
        }
    }

    /// The rate-limit headers to add to your response.
    pub fn headers(&self) -> HeaderMap {
        header_map(&self.headers)
    }

    /// Frees the slots, and charges the cost of a whole response. It waits for at most a second;
    /// the client repeats a failed settlement in the background.
    pub async fn complete(mut self, status: StatusCode) {
        self.status = Some(status);
        if let Some(receipt) = self.settle(End::Complete) {
            receipt.await;
        }
    }

    /// Like [`Permit::complete`], for a handler that failed before any output.
    pub async fn fail(mut self) {
        if let Some(receipt) = self.settle(End::Failed) {
            receipt.await;
        }
    }

    pub(crate) async fn wait_for_turn(&mut self, delay: Duration) {
        self.end_on_drop = End::NotStarted;
        tokio::time::sleep(delay).await;
        self.end_on_drop = End::Cancelled;
    }

    /// The parts of the response that the route's costs read; see [`Admission::report_value`].
    pub fn reads(&self) -> &[String] {
        self.hold.as_ref().map_or(&[], |hold| hold.reads())
    }

    /// Reports the fields that costs read under `prefix`, unless the handler has reported them.
    pub(crate) fn report_fields(&self, prefix: &str, fields: &HeaderMap) {
        for read in self.reads() {
            let Some(name) = read.strip_prefix(prefix) else { continue };
            let lines = fields.get_all(name).into_iter();
            let lines: Vec<_> = lines.map(|it| String::from_utf8_lossy(it.as_bytes())).collect();
            if !lines.is_empty() {
                self.report().values.entry(read.clone()).or_insert_with(|| lines.join(", "));
            }
        }
    }

    /// Returns `None` if there is nothing left to settle.
    pub(crate) fn settle(&mut self, end: End) -> Option<Receipt> {
        let hold = self.hold.take()?;
        let Report { usage, values } = std::mem::take(&mut *self.report());
        // A failure with a status costs at least the estimate.
        let status = self.status.filter(|_| end != End::Failed || self.has_output);
        Some(hold.settle(Settlement { end, status, usage, values }))
    }
}

impl Deref for Permit {
    type Target = Admission;

    fn deref(&self) -> &Admission {
        &self.admission
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let end = match self.end_on_drop {
            End::Cancelled if std::thread::panicking() => End::Failed,
            end => end,
        };
        drop(self.settle(end));
    }
}

impl fmt::Debug for Permit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Permit").field("admission", &self.admission).finish_non_exhaustive()
    }
}
