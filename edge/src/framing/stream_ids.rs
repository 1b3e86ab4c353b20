//! Relates the requests of an HTTP/2 connection to their stream IDs, which hyper does not expose.
//!
//! Requests reach the service in the order in which their streams were opened. If every opened
//! stream has reached it, the n-th request is therefore on the n-th stream.

use std::cell::Cell;
use std::ops::RangeInclusive;

/// `SETTINGS_HEADER_TABLE_SIZE` and its initial value (RFC 9113 §6.5.2).
const TABLE_SIZE: [u8; 2] = [0, 1];
const INITIAL_TABLE_BYTES: u32 = 4_096;

/// Tracks which streams were opened and which are validated.
#[derive(Debug, Default)]
pub(crate) struct StreamIds {
    /// The last stream that the client has opened.
    last: Cell<u32>,
    /// The last stream that the library has validated.
    validated: Cell<u32>,
    /// The number of streams that the client has opened.
    opened: Cell<u32>,
    /// The number of requests that have reached the service.
    begun: Cell<u32>,
    /// The last count at which those two were equal.
    matched: Cell<u32>,
    /// The number of the stream since which the client has skipped no ID.
    consecutive_from: Cell<u32>,
    /// The size of the client's HPACK table, if it has set one.
    table_bytes: Cell<Option<u32>>,
    /// Whether the client may have shrunk that table. The next header block must then confirm the
    /// size (RFC 7541 §4.2), which only the library can do.
    is_table_shrunk: Cell<bool>,
}

impl StreamIds {
    /// Notes a HEADERS frame from the client.
    pub(super) fn on_headers(&self, stream: u32) {
        let last = self.last.get();
        if stream > last {
            self.last.set(stream);
            self.opened.set(self.opened.get() + 1);
            if stream != last + 2 {
                self.consecutive_from.set(self.opened.get());
            }
        }
    }

    /// Notes the payload of a SETTINGS frame from the client; `None` if it was not read whole.
    pub(super) fn on_settings(&self, payload: Option<&[u8]>) {
        let Some(payload) = payload else { return self.is_table_shrunk.set(true) };
        for [first, second, value @ ..] in payload.as_chunks::<6>().0 {
            if [*first, *second] == TABLE_SIZE {
                let bytes = u32::from_be_bytes(*value);
                if bytes < self.table_bytes.replace(Some(bytes)).unwrap_or(INITIAL_TABLE_BYTES) {
                    self.is_table_shrunk.set(true);
                }
            }
        }
    }

    /// Called when a request reaches the service: the library has validated all streams so far.
    /// Returns the request's number.
    pub(crate) fn begin(&self) -> u32 {
        self.validated.set(self.last.get());
        let number = self.begun.get() + 1;
        self.begun.set(number);
        if number == self.opened.get() {
            self.matched.set(number);
        }
        number
    }

    /// The streams that may have a request that the service does not get.
    pub(super) fn unvalidated(&self) -> RangeInclusive<u32> {
        self.validated.get() + 1..=self.last.get()
    }

    /// The stream of the request with this number, if that is certain and headers can be injected.
    pub(super) fn injectable(&self, number: u32) -> Option<u32> {
        let is_certain = (self.consecutive_from.get()..=self.matched.get()).contains(&number);
        (is_certain && !self.is_table_shrunk.get())
            .then(|| self.last.get() - 2 * (self.opened.get() - number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_certain_streams_are_named() {
        let ids = StreamIds::default();
        [1, 13, 15, 13].into_iter().for_each(|stream| ids.on_headers(stream));
        assert_eq!([ids.begin(), ids.begin(), ids.begin()], [1, 2, 3]);
        // The library refuses one of these.
        [17, 19].into_iter().for_each(|stream| ids.on_headers(stream));
        ids.begin();
        let streams = [1, 2, 3, 4].map(|number| ids.injectable(number));
        assert_eq!(streams, [None, Some(13), Some(15), None]);
    }

    #[test]
    fn shrunk_table_prevents_injection() {
        let ids = StreamIds::default();
        ids.on_headers(1);
        let number = ids.begin();
        ids.on_settings(Some(&[0, 2, 0, 0, 0, 0, 0, 1, 0, 1, 0, 0]));
        assert_eq!(ids.injectable(number), Some(1));
        ids.on_settings(Some(&[0, 1, 0, 0, 0, 0]));
        assert_eq!(ids.injectable(number), None);
    }
}
