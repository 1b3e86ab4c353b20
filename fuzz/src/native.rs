//! Fuzzes sequences of decision API messages, handled as by the decide listener, with time advancing
//! between them.

use std::future::Future;
use std::time::Duration;

use prost::Message;
use tollgate_proto::v1::decisions_server::Decisions as _;
use tollgate_proto::v1::{
    CancelRequest, CheckBatchRequest, CheckRequest, CommitRequest, ExtendRequest, PeekRequest,
    RefundRequest, ReserveRequest, ResetRequest,
};
use tollgate_runtime::drain::Drain;
use tollgate_service::decision_api::Service;
use tonic::{Code, Request, Response, Status};

use crate::fixture::message_bytes_max;
use crate::native_fixture::{NativeFixture, poll_once};

/// Calls of one input.
const CALLS_MAX: usize = 64;

/// Panics if a call returns INTERNAL or is not ready at once, or if spent and held hits exceed a
/// limit. Each call is a verb byte, a length byte and a message: see `EncodedCall`.
pub fn native(data: &[u8]) {
    if data.len() > message_bytes_max() {
        return;
    }
    let (fixture, drain) = (NativeFixture::new(), Drain::new());
    let mut caller = Caller {
        service: Service::new(fixture.native.clone(), drain.watch()),
        reservations: Vec::new(),
    };
    for EncodedCall { verb, bytes } in calls(data) {
        if verb == ADVANCE {
            fixture.advance(bytes.iter().map(|byte| Duration::from_secs(u64::from(*byte))).sum());
        } else {
            caller.call(verb, bytes);
        }
        fixture.assert_limits();
    }
}

/// The verb under which no call is made: time passes, a second for each unit of each byte.
const ADVANCE: u8 = 8;

/// Only this byte extends, so that the other bytes keep their verbs in the corpus.
const EXTEND: u8 = 9;

/// A call: its verb, a byte of length, the message.
struct EncodedCall<'a> {
    verb: u8,
    bytes: &'a [u8],
}

fn calls(mut data: &[u8]) -> impl Iterator<Item = EncodedCall<'_>> {
    let next = move || {
        let (&[verb, length], rest) = data.split_first_chunk()?;
        let (bytes, rest) = rest.split_at(usize::from(length).min(rest.len()));
        data = rest;
        Some(EncodedCall { verb: if verb == EXTEND { verb } else { verb % (ADVANCE + 1) }, bytes })
    };
    std::iter::from_fn(next).take(CALLS_MAX)
}

struct Caller {
    service: Service,
    /// Issued ids, which the fuzzer cannot guess.
    reservations: Vec<String>,
}

impl Caller {
    fn call(&mut self, verb: u8, bytes: &[u8]) {
        let service = &self.service;
        match verb {
            0 => {
                with_decoded(bytes, |message: CheckRequest| {
                    expect_ready(service.check(Request::new(message)))
                });
            }
            1 => with_decoded(bytes, |message: CheckBatchRequest| {
                expect_ready(service.check_batch(Request::new(message)))
            }),
            2 => with_decoded(bytes, |message: PeekRequest| {
                expect_ready(service.peek(Request::new(message)))
            }),
            3 => {
                let mut reserved = None;
                with_decoded(bytes, |message: ReserveRequest| {
                    reserved = expect_ready(service.reserve(Request::new(message)));
                });
                let name = reserved.map(|response| response.reservation);
                self.reservations.extend(name.filter(|name| !name.is_empty()));
            }
            4 => with_decoded(bytes, |mut message: CommitRequest| {
                self.name(&mut message.reservation);
                expect_ready(service.commit(Request::new(message)))
            }),
            5 => with_decoded(bytes, |mut message: CancelRequest| {
                self.name(&mut message.reservation);
                expect_ready(service.cancel(Request::new(message)))
            }),
            EXTEND => with_decoded(bytes, |mut message: ExtendRequest| {
                self.name(&mut message.reservation);
                expect_ready(service.extend(Request::new(message)))
            }),
            6 => with_decoded(bytes, |message: RefundRequest| {
                expect_ready(service.refund(Request::new(message)))
            }),
            _ => {
                with_decoded(bytes, |message: ResetRequest| {
                    expect_ready(service.reset(Request::new(message)))
                });
            }
        }
    }

    /// One digit stands for the reservation of that number.
    fn name(&self, name: &mut String) {
        let number = name.parse::<u8>().ok();
        let id = number.and_then(|number| self.reservations.get(usize::from(number)));
        if let Some(id) = id {
            name.clone_from(id);
        }
    }
}

/// Passes the message to `call` if it decodes.
fn with_decoded<M: Message + Default, T>(bytes: &[u8], call: impl FnOnce(M) -> T) {
    if let Ok(message) = M::decode(bytes) {
        call(message);
    }
}

/// The response, which must be ready at once.
fn expect_ready<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Option<T> {
    let response = poll_once(call);
    assert!(response.is_some(), "a call that waits");
    match response? {
        Ok(response) => Some(response.into_inner()),
        Err(status) => {
            assert!(!matches!(status.code(), Code::Internal | Code::Unknown), "{status:?}");
            None
        }
    }
}
