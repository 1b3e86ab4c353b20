//! HOT PATH: shows each allowed request to its core's rechecks, and lets them end it.
//!
//! A connection reuses its watches, so a request needs no allocation and no timer for this.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use http::{HeaderValue, StatusCode};
use tokio::task::AbortHandle;
use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::Monotonic;
use tollgate_runtime::connections::Connection;

use crate::access_record::AccessRecord;
use crate::cut_off;
use crate::open_request::{OpenRequest, RequestCopy, ResponseKind};

/// The most memory that an idle watch keeps for the next request's line.
const LINE_BYTES_KEPT: usize = 512;

/// An allowed request, in the form that is cheapest to make.
pub(crate) struct WatchedRequest {
    pub(crate) proof: Option<Arc<dyn Any + Send + Sync>>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) started: Monotonic,
    pub(crate) closes_on_expiry: Option<bool>,
    pub(crate) fails_open: bool,
    /// Present if the request has any of them.
    pub(crate) details: Option<Box<RequestDetails>>,
}

/// The parts of a request that a watch copies.
pub(crate) struct RequestLine<'a> {
    pub(crate) method: &'a str,
    pub(crate) host: &'a str,
    pub(crate) path: &'a str,
    pub(crate) query: Option<&'a str>,
    pub(crate) route: &'a str,
}

/// The parts that few requests need for a recheck.
#[derive(Clone, Default)]
pub(crate) struct RequestDetails {
    pub(crate) certificate: Option<Arc<str>>,
    pub(crate) headers: Vec<(String, Vec<u8>)>,
    pub(crate) header_names: Option<Arc<str>>,
    pub(crate) body: Vec<(String, String)>,
}

/// Follows one request at a time.
#[derive(Default)]
pub(crate) struct Watch {
    /// Present from the decision to the request's end.
    request: RefCell<Option<WatchedRequest>>,
    /// Its method, host, target and route, with a space after each but the last.
    line: RefCell<String>,
    pub(crate) response: Cell<ResponseKind>,
    /// Whether the request was open at the last recheck.
    is_lasting: Cell<bool>,
    /// Why the request was cut off.
    reason: Cell<Option<ErrorCode>>,
    /// The task that serves the request, unless that is the connection's.
    task: Cell<Option<AbortHandle>>,
    connection: Connection,
    /// The record of a WebSocket's handshake, which is logged already.
    handshake: Cell<Option<Box<AccessRecord>>>,
}

/// The watches of one connection: as many as it has had requests at once.
#[derive(Debug, Default)]
pub(crate) struct WatchPool {
    watches: RefCell<Vec<Rc<Watch>>>,
    /// The index of the latest request's watch.
    latest: Cell<usize>,
}

/// The watches of one core.
#[derive(Default)]
pub(crate) struct WatchList(RefCell<Vec<Weak<Watch>>>);

impl Watch {
    #[inline]
    pub(crate) fn start(&self, request: WatchedRequest, parts: &RequestLine<'_>) {
        self.is_lasting.set(false);
        self.response.set(ResponseKind::Finite);
        self.request.replace(Some(request));
        let mut line = self.line.borrow_mut();
        line.clear();
        line.push_str(parts.method);
        line.push(' ');
        line.push_str(parts.host);
        line.push(' ');
        line.push_str(parts.path);
        if let Some(query) = parts.query {
            line.push('?');
            line.push_str(query);
        }
        line.push(' ');
        line.push_str(parts.route);
    }

    /// Notes that only this task serves the request from now on.
    pub(crate) fn move_to(&self, task: AbortHandle) {
        if self.reason.get().is_some() {
            cut_off::abort(&task);
        }
        self.task.set(Some(task));
    }

    /// Completes the record of a request. A WebSocket stays watched until its connection closes.
    #[inline]
    pub(crate) fn finish(&self, record: &mut AccessRecord) {
        if let Some(reason) = self.reason.take() {
            record.reason = reason.name();
        } else if record.status == StatusCode::SWITCHING_PROTOCOLS {
            self.response.set(ResponseKind::Stream);
            return self.keep_handshake(record);
        }
        self.request.take();
        self.task.set(None);
        if self.line.borrow().capacity() > LINE_BYTES_KEPT {
            self.line.take();
        }
    }

    /// Ends the request, if it is still open. Returns the record of a WebSocket's handshake.
    pub(crate) fn cut_off(&self, reason: ErrorCode) -> Option<Box<AccessRecord>> {
        self.request.take()?;
        let own = self.task.take();
        let task = own.as_ref().or(self.connection.task()).filter(|task| !task.is_finished())?;
        self.reason.set(Some(reason));
        cut_off::abort(task);
        self.handshake.take()
    }

    /// The request, if it was also open at the previous call.
    fn lasting_request(&self, now: Monotonic) -> Option<OpenRequest> {
        if self.request.borrow().is_none() || !self.is_lasting.replace(true) {
            return None;
        }
        self.open_request(now)
    }

    /// The request as a recheck needs it, if it was allowed and is still open.
    pub(crate) fn open_request(&self, now: Monotonic) -> Option<OpenRequest> {
        let request = self.request.borrow();
        let request = request.as_ref()?;
        let details = match &request.details {
            Some(details) => RequestDetails::clone(details),
            None => RequestDetails { header_names: Some("".into()), ..RequestDetails::default() },
        };
        let line = self.line.borrow();
        let mut words = line.splitn(4, ' ').map(str::to_owned);
        let copy = RequestCopy {
            method: words.next()?,
            host: words.next()?,
            target: words.next()?,
            route: words.next()?,
            headers: details.headers,
            header_names: details.header_names,
            context: details.body,
        };
        let age = now.since(request.started);
        let is_stream = self.response.get().is_stream(age);
        Some(OpenRequest {
            proof: request.proof.clone(),
            address: request.address,
            certificate: details.certificate,
            copy,
            age,
            closes_on_expiry: request.closes_on_expiry.unwrap_or(is_stream),
            closes_in_outage: is_stream && !request.fails_open,
        })
    }

    #[cold]
    fn keep_handshake(&self, record: &AccessRecord) {
        // Clones would keep the connection's whole read buffer.
        let copy = |value: &HeaderValue| HeaderValue::from_bytes(value.as_bytes()).ok();
        self.handshake.set(Some(Box::new(AccessRecord {
            id: copy(&record.id).unwrap_or_else(|| record.id.clone()),
            uri: record.uri.path().parse().unwrap_or_default(),
            host: record.host.as_ref().and_then(copy),
            user_agent: record.user_agent.as_ref().and_then(copy),
            // The first line has the charges.
            limits: None,
            trace: None,
            ..record.clone()
        })));
    }
}

tollgate_core::partial_debug!(Watch { .. });

impl WatchPool {
    /// A watch that neither another request nor a recheck holds.
    #[inline]
    pub(crate) fn acquire(&self, list: &WatchList, connection: &Connection) -> Rc<Watch> {
        if let Some(watch) = self.watches.borrow().get(self.latest.get())
            && Rc::strong_count(watch) == 1
        {
            return Rc::clone(watch);
        }
        self.acquire_other(list, connection)
    }

    /// Gives the latest request a task of its own.
    pub(crate) fn move_latest_to(&self, task: AbortHandle) {
        if let Some(watch) = self.watches.borrow().get(self.latest.get()) {
            watch.move_to(task);
        }
    }

    #[inline(never)]
    fn acquire_other(&self, list: &WatchList, connection: &Connection) -> Rc<Watch> {
        let mut watches = self.watches.borrow_mut();
        let latest = self.latest.get();
        let mut oldest_first = (latest + 1..watches.len()).chain(0..latest);
        let free = oldest_first.find(|index| Rc::strong_count(&watches[*index]) == 1);
        let index = free.unwrap_or_else(|| {
            watches.push(list.add(connection));
            watches.len() - 1
        });
        self.latest.set(index);
        Rc::clone(&watches[index])
    }
}

impl WatchList {
    /// The requests that were also open at the previous call, and their watches.
    pub(crate) fn lasting(&self, now: Monotonic) -> (Vec<OpenRequest>, Vec<Rc<Watch>>) {
        let mut all = self.0.borrow_mut();
        all.retain(|watch| watch.strong_count() > 0);
        let watches = all.iter().filter_map(Weak::upgrade);
        watches.filter_map(|watch| Some((watch.lasting_request(now)?, watch))).unzip()
    }

    fn add(&self, connection: &Connection) -> Rc<Watch> {
        let mut all = self.0.borrow_mut();
        if all.len() == all.capacity() {
            all.retain(|watch| watch.strong_count() > 0);
            // Keeps the next such scan far away.
            let open = all.len();
            all.reserve(open);
        }
        let watch = Rc::new(Watch { connection: connection.clone(), ..Watch::default() });
        all.push(Rc::downgrade(&watch));
        watch
    }
}
