//! The guard of an allowed request, which reports its end exactly once.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;
use std::pin::Pin;
use std::time::Duration;

use http::{HeaderMap, StatusCode};
use tollgate_proto::v1;

use super::ending::Ending;
use super::is_list_header;
use super::verdict::header_map;
use super::{Admission, Details, KeepGuard, Usage};
use crate::Algorithm;

/// Keeps an allowed request's slots and estimates, which the client renews in the background.
///
/// End it with [`Permit::complete`] or [`Permit::fail`]. A dropped permit reports
/// [`End::Cancelled`], or [`End::Failed`] during a panic. On a route without slots or costs, ending
/// it makes no call.
#[must_use = "dropping the permit frees the request's slots"]
pub struct Permit {
    admission: Admission,
    headers: Vec<v1::Header>,
    holds: Vec<Box<dyn Hold>>,
    /// The values that costs read; `None` if the request holds nothing while it runs.
    reads: Option<Vec<String>>,
    /// Stands for the limits that have counted the request.
    pub(crate) counted: String,
    pub(crate) has_slots: bool,
    /// Whether a status of 200 stands for an error.
    pub(crate) is_grpc_error: bool,
    has_ended: bool,
    /// The response's status, once it has one.
    pub(crate) status: Option<StatusCode>,
    /// Whether the first byte of the body was produced.
    pub(crate) has_output: bool,
    pub(crate) end_on_drop: End,
}

/// A request's slots and estimates, or its right to a refund, at a cluster or a fake.
pub(crate) trait Hold: Send + Sync {
    /// Starts the settlement, which continues whatever happens to the receipt.
    fn settle(self: Box<Self>, settlement: &Settlement) -> Option<Receipt>;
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
    /// The handler never ran: the client left a queue, or an inner layer denied the request.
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
        let mut limits = details.statuses.iter().flat_map(|status| &status.limit);
        let has_slots = limits.any(|limit| limit.algorithm == Some(Algorithm::Concurrent));
        let admission = Admission::new(details);
        Self {
            admission,
            headers,
            holds: Vec::new(),
            reads: None,
            counted: String::new(),
            has_slots,
            is_grpc_error: false,
            has_ended: false,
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
        self.reads.as_deref().unwrap_or_default()
    }

    pub(crate) fn add_hold(&mut self, hold: impl Hold + 'static, reads: Vec<String>) {
        self.holds.push(Box::new(hold));
        self.reads.get_or_insert_default().extend(reads);
    }

    pub(crate) fn add_refund(&mut self, refund: impl Hold + 'static) {
        self.holds.push(Box::new(refund));
    }

    pub(crate) fn has_holds(&self) -> bool {
        self.reads.is_some()
    }

    /// Keeps an outer layer's request until this one is settled.
    pub(crate) fn nest_in(&self, outer: KeepGuard) {
        self.progress().outer = Some(outer);
    }

    /// Takes over another decision on the same request.
    pub(crate) fn merge(&mut self, mut other: Self) {
        self.holds.append(&mut other.holds);
        if let Some(reads) = other.reads.take() {
            self.reads.get_or_insert_default().extend(reads);
        }
        other.headers.retain(|header| {
            if is_list_header(&header.name) {
                !self.headers.contains(header)
            } else {
                self.headers.iter().all(|own| own.name != header.name)
            }
        });
        self.headers.append(&mut other.headers);
        self.counted.push_str(&other.counted);
        self.has_slots |= other.has_slots;
        other.error_hook().inspect(|hook| self.set_error_hook(hook));
    }

    /// Reports the fields that costs read under `prefix`, unless the handler has reported them.
    pub(crate) fn report_fields(&self, prefix: &str, fields: &HeaderMap) {
        for read in self.reads() {
            let Some(name) = read.strip_prefix(prefix) else { continue };
            let lines = fields.get_all(name).into_iter();
            let lines: Vec<_> = lines.map(|it| String::from_utf8_lossy(it.as_bytes())).collect();
            if !lines.is_empty() {
                self.progress().values.entry(read.clone()).or_insert_with(|| lines.join(", "));
            }
        }
    }

    /// Returns `None` if there is nothing to wait for.
    pub(crate) fn settle(&mut self, end: End) -> Option<Receipt> {
        if std::mem::replace(&mut self.has_ended, true) {
            return None;
        }
        let holds = std::mem::take(&mut self.holds);
        let is_success = self.status.is_some_and(|it| it.as_u16() < 300) && !self.is_grpc_error;
        // A failure with a status costs at least the estimate.
        let status = self.status.filter(|_| end != End::Failed || self.has_output);
        self.advance(|progress| progress.ending = Some(Ending { holds, end, status, is_success }))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn permit(ratelimit: &str, remaining: &str) -> Permit {
        let lines = [("ratelimit", ratelimit), ("vary", "a"), ("x-ratelimit-remaining", remaining)];
        let headers =
            lines.map(|(name, value)| v1::Header { name: name.into(), value: value.into() });
        Permit::new(Details::default(), headers.into())
    }

    #[test]
    fn merged_lists_have_the_items_of_both_routes() {
        let mut first = permit("first", "1");
        first.merge(permit("second", "2"));
        let headers = first.headers();
        assert!(headers.get_all("ratelimit").iter().eq(["first", "second"]), "{headers:?}");
        assert!(headers.get_all("vary").iter().eq(["a"]), "{headers:?}");
        assert!(headers.get_all("x-ratelimit-remaining").iter().eq(["1"]), "{headers:?}");
    }
}
