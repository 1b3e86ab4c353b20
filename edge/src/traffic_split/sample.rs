//! Judges one request to a version of a rollout, as its client would.
//!
//! This differs from what counts against an endpoint: the analysis compares two versions under the
//! same clients, so it can count results that a client may have caused.

use std::time::Duration;

use http::{Response, StatusCode};
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{ClientId, Observation, RequestResult};

use super::EdgeRollout;
use crate::cut_off::is_cut_off;
use crate::grpc::grpc_status;
use crate::upstream::{UpstreamError, is_grpc_server_error};

/// Missing a client deadline of this length is an error. With a shorter one, the request counts as
/// abandoned.
const DEADLINE_MIN: Duration = Duration::from_millis(100);

/// A client that gives up sooner than this has not waited for the version.
const ABANDONED_MIN: Duration = Duration::from_millis(20);

/// The last status that gRPC defines. Clients treat a higher one as UNKNOWN.
const GRPC_STATUS_MAX: u16 = 16;

/// The response that a request needs to succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    /// Any status below 400.
    Response,
    /// A `grpc-status`, in the headers or the trailers.
    GrpcStatus,
    /// 101 Switching Protocols.
    Upgrade,
}

/// One request served by a version of a rollout.
#[derive(Clone, Debug)]
pub(crate) struct VersionSample {
    pub(crate) rollout: EdgeRollout,
    pub(crate) is_canary: bool,
    pub(crate) expected: Expected,
    /// The result so far; `None` until the response head, and if the client or this edge was at
    /// fault.
    result: Option<RequestResult>,
    /// The status that the client would have got if no fallback had answered.
    pub(crate) status: Option<StatusCode>,
    client: ClientId,
    ticket: u64,
}

/// The end of a request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ending {
    /// The time to the response head, if there was one.
    pub(crate) time_to_headers: Option<Duration>,
    pub(crate) duration: Duration,
    /// Whether the client got the whole response.
    pub(crate) is_complete: bool,
    /// Whether the response broke off, or the route turned it into an error.
    pub(crate) is_broken: bool,
    pub(crate) grpc_status: Option<u16>,
    pub(crate) attempts: u32,
}

impl VersionSample {
    /// Begins a request, which [`Self::count`] must end.
    pub(super) fn begin(
        rollout: &EdgeRollout,
        is_canary: bool,
        client: ClientId,
        now: Monotonic,
    ) -> Self {
        let (ticket, expected) =
            (rollout.begin_request(client, is_canary, now), Expected::Response);
        let rollout = rollout.clone();
        Self { rollout, is_canary, expected, result: None, status: None, client, ticket }
    }

    /// Records the version's response head, before a status map or a fallback replaces it.
    pub(crate) fn classify<T>(
        &mut self,
        result: &Result<Response<T>, UpstreamError>,
        deadline: Option<Duration>,
    ) {
        self.result = match result {
            Ok(response) => Some(self.head_result(response)),
            Err(UpstreamError::Deadline) if deadline.is_some_and(|max| max >= DEADLINE_MIN) => {
                Some(RequestResult::Error)
            }
            Err(UpstreamError::Deadline) => Some(RequestResult::Abandoned),
            Err(failed) => failed.is_upstream_fault().then_some(RequestResult::Error),
        };
    }

    /// Records that the version's response cannot be used.
    pub(crate) const fn fail(&mut self) {
        self.result = Some(RequestResult::Error);
    }

    /// Counts the finished request.
    pub(crate) fn count(&self, ending: &Ending) {
        let Self { client, is_canary, .. } = *self;
        let latency = Some(ending.time_to_headers.unwrap_or(ending.duration));
        let duration = Some(ending.duration);
        let observe = |result| Observation { client, is_canary, result, latency, duration };
        self.rollout.end_request(self.ticket, self.final_result(ending).map(observe));
    }

    fn head_result<T>(&self, response: &Response<T>) -> RequestResult {
        match response.status() {
            // Like a 4xx, these can be the right response to an odd request.
            StatusCode::NOT_IMPLEMENTED | StatusCode::HTTP_VERSION_NOT_SUPPORTED => {
                RequestResult::Refused
            }
            status if status.is_server_error() => RequestResult::Error,
            status if status.is_client_error() => RequestResult::Refused,
            StatusCode::NOT_MODIFIED => RequestResult::Success,
            // A version that sends everyone to a login page serves nobody.
            status if status.is_redirection() => RequestResult::Refused,
            StatusCode::SWITCHING_PROTOCOLS => RequestResult::Success,
            _ if self.expected == Expected::Upgrade => RequestResult::Refused,
            _ => grpc_status(response.headers()).map_or(RequestResult::Success, grpc_result),
        }
    }

    fn final_result(&self, ending: &Ending) -> Option<RequestResult> {
        let has_waited = ending.duration >= ABANDONED_MIN && !is_cut_off();
        let abandoned = has_waited.then_some(RequestResult::Abandoned);
        match (self.result, ending.grpc_status) {
            (None, _) => abandoned.filter(|_| ending.time_to_headers.is_none()),
            (Some(RequestResult::Abandoned), _) => abandoned,
            (Some(RequestResult::Success), Some(status @ 1..)) => Some(grpc_result(status)),
            (Some(RequestResult::Success), _) if ending.is_broken => Some(RequestResult::Error),
            (Some(RequestResult::Success), None) if !ending.is_complete => {
                abandoned.or(self.result)
            }
            (Some(RequestResult::Success), None) if self.expected == Expected::GrpcStatus => {
                Some(RequestResult::Error)
            }
            (Some(RequestResult::Success), _) if ending.attempts > 1 => {
                Some(RequestResult::Retried)
            }
            (result, _) => result,
        }
    }
}

fn grpc_result(status: u16) -> RequestResult {
    match status {
        0 => RequestResult::Success,
        _ if status > GRPC_STATUS_MAX || is_grpc_server_error(status) => RequestResult::Error,
        _ => RequestResult::Refused,
    }
}
