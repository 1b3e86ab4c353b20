//! Classifies a failed attempt: whether it was executed, whether it is retryable, and what it
//! implies for endpoint health.
//!
//! The rule is narrow on purpose. A call is retried if it was certainly not executed: the
//! connection was never made; HTTP/2 reports the stream as unprocessed (REFUSED_STREAM, or GOAWAY
//! with a lower last stream: RFC 9113, 6.8 and 8.7); the request never left its queue; or the node
//! says so. Anything else is retried only with an idempotency key.

use std::error::Error as StdError;
use std::io;
use std::time::Duration;

use tollgate_proto::v1::CheckError;
use tonic::{Code, ConnectError, Status, TimeoutExpired};
use tonic_types::StatusExt as _;

use super::protocol_mismatch;
use crate::error::{Error, Executed, Reason};
use crate::wire;

/// The domain of a node's own error details.
const DOMAIN: &str = "tollgate";

/// The most of a peer's message that an error carries, in bytes.
const MESSAGE_BYTES_MAX: usize = 512;

/// hyper's error text for a stream that has had no response; errors within a response body read
/// differently. Nothing else distinguishes them, and any other text counts as in doubt.
const BEFORE_RESPONSE: &str = "http2 error";

/// A failed attempt.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) error: Error,
    pub(super) retry: Retry,
    pub(super) signal: Signal,
    /// The attempt cost no work: no node was reached, or the node refused it unprocessed.
    pub(super) is_free: bool,
}

/// What an attempt implies about its endpoint's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    /// The endpoint responds, even if with an error.
    Healthy,
    /// The endpoint is unreachable, or reports that it cannot decide now.
    Unhealthy,
    /// There was no answer in time.
    Timeout,
}

/// Whether an attempt is retryable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    Never,
    /// Nothing was executed.
    Safe,
    /// Only with an idempotency key.
    WithKey,
}

impl Retry {
    /// Whether a retry is safe, with or without an idempotency key.
    pub(super) fn is_safe(self, has_key: bool) -> bool {
        match self {
            Self::Never => false,
            Self::Safe => true,
            Self::WithKey => has_key,
        }
    }
}

impl Failure {
    /// A non-retryable failure.
    pub(super) fn permanent(error: Error) -> Self {
        Self { error, retry: Retry::Never, signal: Signal::Healthy, is_free: false }
    }

    /// Whether the attempt never reached a node.
    pub(super) fn is_undelivered(&self) -> bool {
        matches!(self.error, Error::Unavailable { executed: Executed::No, .. })
    }

    /// Whether every node would reject the call.
    pub(super) fn is_final(&self) -> bool {
        self.retry == Retry::Never && self.error.is_callers_mistake()
    }

    /// Classifies a call's gRPC status.
    pub(super) fn from_status(status: &Status, address: &str, timeout: Duration) -> Self {
        if let Some(why) = protocol_mismatch::explain(status, address) {
            let error = Error::Misconfigured { what: "endpoint".to_owned(), why };
            return Self { signal: Signal::Unhealthy, ..Self::permanent(error) };
        }
        match Cause::from_status(status) {
            Cause::Remote => from_remote(status, address, timeout),
            Cause::TimedOut => timed_out(timeout, Signal::Timeout),
            Cause::NotConnected => unavailable(status, address, Executed::No, Signal::Unhealthy),
            Cause::NotExecuted => unavailable(status, address, Executed::No, Signal::Healthy),
            Cause::Broken => unavailable(status, address, Executed::Maybe, Signal::Unhealthy),
        }
    }

    /// The error of one check among several.
    pub(super) fn from_check_error(error: &CheckError) -> Self {
        let executed = if error.executed { Executed::Maybe } else { Executed::No };
        let (reason, message) =
            (Reason::of_word(&truncate(&error.reason)), truncate(&error.message));
        let retry_after = wire::duration(error.retry_after);
        refusal(Code::from_i32(error.code), reason, message, executed, retry_after)
    }

    /// No response before the idempotency key expired, or before the deadline; the caller fills in
    /// the timeout.
    pub(super) fn attempt_timeout(is_key_expired: bool, address: &str) -> Self {
        if !is_key_expired {
            return timed_out(Duration::ZERO, Signal::Timeout);
        }
        let status = Status::unavailable(
            "the idempotency key expired before a response arrived, so a retry is unsafe",
        );
        let failure = unavailable(&status, address, Executed::Maybe, Signal::Timeout);
        Self { retry: Retry::Never, ..failure }
    }

    /// Adapts the failure for a check that was never sent.
    pub(super) fn unsent(mut self, address: &str) -> Self {
        if self.error.executed() == Executed::Maybe {
            let message = truncate(&self.error.to_string());
            let (endpoint, executed) = (address.to_owned(), Executed::No);
            self.error = Error::Unavailable { endpoint, message, executed };
            self.retry = Retry::Safe;
        }
        self.is_free = true;
        self
    }

    /// Adapts the failure for a check sent on an accepted stream: only the node's own end-of-stream
    /// reasons prove that pending checks were not executed. A revoked token is no outage.
    pub(super) fn on_stream(mut self, address: &str) -> Self {
        use Reason::{StaleTokens, StreamEnded, Unauthenticated};
        if let Error::Refused { reason: StreamEnded | Unauthenticated | StaleTokens, .. } =
            self.error
        {
            return self;
        }
        self.is_free = false;
        if self.error.executed() == Executed::No {
            let message = truncate(&self.error.to_string());
            let (endpoint, executed) = (address.to_owned(), Executed::Maybe);
            self.error = Error::Unavailable { endpoint, message, executed };
        }
        if self.retry == Retry::Safe {
            self.retry = Retry::WithKey;
        }
        self
    }

    /// A stream that closed with responses outstanding.
    pub(super) fn stream_closed(address: &str) -> Self {
        let status = Status::unavailable("the stream closed before the response arrived");
        unavailable(&status, address, Executed::Maybe, Signal::Healthy)
    }

    /// The endpoint was unreachable.
    #[cfg(test)]
    pub(super) fn unreachable(address: &str) -> Self {
        let status = Status::unavailable("connection refused");
        unavailable(&status, address, Executed::No, Signal::Unhealthy)
    }
}

/// Where a status comes from.
enum Cause {
    /// A node or an intermediary; the connection was fine.
    Remote,
    TimedOut,
    NotConnected,
    /// The connection reports that the request was not processed.
    NotExecuted,
    Broken,
}

impl Cause {
    fn from_status(status: &Status) -> Self {
        // A status that came over the wire has no source.
        if status.source().is_none() {
            return Self::Remote;
        }
        let chain = || sources(status);
        if chain().any(<dyn StdError>::is::<TimeoutExpired>) {
            return Self::TimedOut;
        }
        if chain().any(<dyn StdError>::is::<ConnectError>) {
            return Self::NotConnected;
        }
        let h2 = chain().find_map(|error| error.downcast_ref::<h2::Error>());
        let hyper = chain().find_map(|error| error.downcast_ref::<hyper::Error>());
        if let Some(h2) = h2 {
            // A GOAWAY reaches only the streams above its last one; those below go on, and break
            // with the connection.
            let is_beyond_last = h2.is_go_away() && h2.is_remote();
            let is_refused =
                h2.is_reset() && h2.is_remote() && h2.reason() == Some(h2::Reason::REFUSED_STREAM);
            // A peer that has started to respond has processed the stream, whatever follows.
            let is_before_response =
                hyper.is_some_and(|hyper| hyper.to_string() == BEFORE_RESPONSE);
            let is_untouched = is_before_response && (is_beyond_last || is_refused);
            return if is_untouched { Self::NotExecuted } else { Self::Broken };
        }
        match hyper {
            // hyper's term for a request that was still in the queue when the connection closed.
            Some(hyper) if hyper.is_canceled() => Self::NotExecuted,
            Some(_) => Self::Broken,
            // A connect timeout is not wrapped in a `ConnectError`; failures of an established
            // connection always come through hyper.
            None if chain().any(is_timeout) => Self::NotConnected,
            None => Self::Broken,
        }
    }
}

/// The status's error chain, outermost first.
fn sources(status: &Status) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    std::iter::successors(status.source(), |&error| error.source())
}

fn is_timeout(error: &(dyn StdError + 'static)) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::TimedOut)
}

fn from_remote(status: &Status, address: &str, timeout: Duration) -> Failure {
    let info = status.get_details_error_info().filter(|info| info.domain == DOMAIN);
    let Some(info) = info else { return without_details(status, address, timeout) };
    let not_executed = info.metadata.get("executed").is_some_and(|value| value == "no");
    let executed = if not_executed { Executed::No } else { Executed::Maybe };
    let reason = Reason::of_word(&truncate(&info.reason));
    let retry_after = status.get_details_retry_info().and_then(|info| info.retry_delay);
    let message = truncate(status.message());
    refusal(status.code(), reason, message, executed, retry_after)
}

/// A node's own error.
fn refusal(
    code: Code,
    reason: Reason,
    message: String,
    executed: Executed,
    retry_after: Option<Duration>,
) -> Failure {
    let retry = match (code, executed) {
        (Code::Unavailable | Code::ResourceExhausted, Executed::No) => Retry::Safe,
        (Code::Unavailable | Code::ResourceExhausted, Executed::Maybe) => Retry::WithKey,
        _ => Retry::Never,
    };
    let cannot_decide = matches!(
        reason,
        Reason::NoLeader
            | Reason::TimedOut
            | Reason::NotLoaded
            | Reason::Removed
            | Reason::StaleTokens
    );
    // Other nodes may have capacity. If none does, retries would not help, so they cost budget.
    let is_busy = matches!(reason, Reason::NoRoom | Reason::Overloaded);
    let is_free = executed == Executed::No && (cannot_decide || reason == Reason::StreamEnded);
    let signal = if cannot_decide || is_busy { Signal::Unhealthy } else { Signal::Healthy };
    let error = Error::Refused { reason, message, executed, retry_after };
    Failure { error, retry, signal, is_free }
}

/// A status without Tollgate's details: from a proxy, or the library on either side.
fn without_details(status: &Status, address: &str, timeout: Duration) -> Failure {
    let refused = |reason: Reason| {
        let message = truncate(status.message());
        let executed = Executed::Maybe;
        Failure::permanent(Error::Refused { reason, message, executed, retry_after: None })
    };
    match status.code() {
        Code::Unavailable => unavailable(status, address, Executed::Maybe, Signal::Unhealthy),
        Code::Cancelled | Code::Unknown => {
            unavailable(status, address, Executed::Maybe, Signal::Healthy)
        }
        Code::DeadlineExceeded => timed_out(timeout, Signal::Healthy),
        Code::Internal => refused(Reason::Internal),
        // The second is a message of more bytes than the node takes.
        Code::InvalidArgument | Code::OutOfRange => refused(Reason::BadRequest),
        Code::Unauthenticated => refused(Reason::Unauthenticated),
        Code::PermissionDenied => refused(Reason::PermissionDenied),
        // gRPC servers send this code without a message.
        Code::Unimplemented => Failure::permanent(Error::Refused {
            reason: Reason::Other("unimplemented".to_owned()),
            message: format!(
                "{address} does not serve this call; check that it is a node's gRPC listener, and \
                 upgrade the node if it is older than this client"
            ),
            executed: Executed::Maybe,
            retry_after: None,
        }),
        code => refused(Reason::Other(format!("{code:?}").to_ascii_lowercase())),
    }
}

fn timed_out(timeout: Duration, signal: Signal) -> Failure {
    let error = Error::DeadlineExceeded { timeout, executed: Executed::Maybe };
    Failure { signal, ..Failure::permanent(error) }
}

fn unavailable(status: &Status, address: &str, executed: Executed, signal: Signal) -> Failure {
    let mut message = status.message().to_owned();
    let mut source = status.source();
    while let Some(error) = source {
        #[cfg(feature = "tls")]
        if let Some(tls) = error.downcast_ref().and_then(tollgate_trust::HandshakeError::from_io) {
            message = tls.to_string();
            break;
        }
        message = error.to_string();
        source = error.source();
    }
    let (endpoint, message) = (address.to_owned(), truncate(&message));
    let error = Error::Unavailable { endpoint, message, executed };
    let is_free = executed == Executed::No;
    let retry = if is_free { Retry::Safe } else { Retry::WithKey };
    Failure { error, retry, signal, is_free }
}

fn truncate(text: &str) -> String {
    text[..text.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned()
}

#[cfg(test)]
#[path = "failure_tests.rs"]
mod tests;
