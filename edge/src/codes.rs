//! The codes of the edge's own errors, except those of `PathError`.

use tollgate_core::declare_errors;

declare_errors! {
    /// All of these codes.
    pub(crate) list ALL {
        /// The request body is incomplete or not valid HTTP.
        BODY = 400 "body",
        /// The chunked encoding of the request body is invalid.
        CHUNK = 400 "chunk",
        /// `Connection` names a header that is not hop-by-hop.
        CONNECTION_HEADER = 400 "connection_header",
        /// `Content-Length` is repeated or is not a plain decimal number.
        CONTENT_LENGTH = 400 "content_length",
        /// A header line has no colon.
        HEADER = 400 "header",
        /// A header name is empty or has an invalid character, such as a leading space.
        HEADER_NAME = 400 "header_name",
        /// A header value has a control character.
        HEADER_VALUE = 400 "header_value",
        /// The request's host is missing, invalid or repeated, or differs from the host in the
        /// target.
        HOST = 400 "host",
        /// The route transforms the request body, which is invalid JSON or too complex.
        JSON = 400 "json",
        /// The body has an array or scalar where `request_body` expects an object, or has
        /// `__proto__` or an invalid name in that object.
        JSON_SHAPE = 400 "json_shape",
        /// A line of the request head does not end with CRLF.
        LINE_END = 400 "line_end",
        /// The HTTP/2 request is malformed. The response has no body if the client's flow-control
        /// window is closed.
        MALFORMED_HEAD = 400 "malformed_head",
        /// A subrequest needs a value that the client did not send. A missing identity value gives
        /// 403, an earlier subrequest's missing value 502.
        MISSING_VALUE = 400 "missing_value",
        /// The request line is malformed.
        REQUEST_LINE = 400 "request_line",
        /// A value in the rewritten path is unsafe, such as `..`. The status is 502 if the
        /// offending value in a subrequest's path did not come from the client.
        TARGET = 400 "target",
        /// An HTTP/1.0 request has `Transfer-Encoding`.
        TRANSFER_ENCODING = 400 "transfer_encoding",
        /// The request has both `Content-Length` and `Transfer-Encoding`.
        TWO_LENGTHS = 400 "two_lengths",
        /// A header's name differs only in `_` and `-` from one that Tollgate sets, strips or
        /// reads. Some upstreams cannot tell the two apart.
        UNDERSCORE = 400 "underscore",
        /// The client closed the connection in the middle of the request head.
        UNFINISHED_HEAD = 400 "unfinished_head",
        /// The route charges a model's tokens, but the request is a WebSocket, or asks for a
        /// background response without an output cap.
        UNMETERED_REQUEST = 400 "unmetered_request",
        /// No route matches, or the route has no action for the edge, such as `upstream`.
        NO_ROUTE = 404 "no_route",
        /// The method is `CONNECT` or `TRACE`, or a route matches only with another method. `Allow`
        /// lists the methods.
        METHOD = 405 "method",
        /// The request did not arrive in time, or arrived so slowly that the upstream stopped
        /// waiting.
        REQUEST_TIMEOUT = 408 "request_timeout",
        /// The request body exceeds the route's `max_body_size` or `request_body.max_body_size`.
        BODY_TOO_LONG = 413 "body_too_long",
        /// The request target exceeds `listeners.edge.max_header_size`.
        TARGET_TOO_LONG = 414 "target_too_long",
        /// The route transforms the request body, whose `Content-Encoding` is neither gzip nor
        /// deflate.
        ENCODING = 415 "encoding",
        /// The route transforms the request body, whose `Content-Type` is not JSON or is ambiguous.
        NOT_JSON = 415 "not_json",
        /// `Expect` has a value other than `100-continue`.
        EXPECTATION = 417 "expectation",
        /// The connection's certificate is for another host. The client must open a new connection.
        MISDIRECTED = 421 "misdirected",
        /// The request head exceeds `listeners.edge.max_header_size` or has more than 100 headers.
        HEADERS_TOO_LARGE = 431 "headers_too_large",
        /// The client or a shutdown closed the connection before the response. Appears only in the
        /// access log and metrics.
        CANCELLED = 499 "cancelled",
        /// The request uses a transfer coding other than `chunked`.
        UNSUPPORTED_CODING = 501 "transfer_encoding",
        /// The response to transform or compose has an unsupported `Content-Encoding`.
        ANSWER_ENCODING = 502 "answer_encoding",
        /// The response to transform or compose is invalid JSON or too complex.
        ANSWER_NOT_JSON = 502 "answer_not_json",
        /// The result of a subrequest with `join` is not a list. Set its `response_body.unwrap`.
        ANSWER_NOT_LIST = 502 "answer_not_list",
        /// A subrequest's upstream returned a status that is neither a success nor an error, such
        /// as a redirect.
        ANSWER_STATUS = 502 "answer_status",
        /// The response exceeds `response_body.max_body_size` or `compose.max_body_size`.
        ANSWER_TOO_LONG = 502 "answer_too_long",
        /// Another subrequest's array or scalar blocks this subrequest's `target`. Appears only in
        /// the composed response's list of errors.
        NO_PLACE = 502 "no_place",
        /// The upstream closed the connection early or sent an invalid response.
        UPSTREAM_BROKEN = 502 "upstream_broken",
        /// No endpoint accepted a connection. See the event `upstream_failed`.
        UPSTREAM_UNREACHABLE = 502 "upstream_unreachable",
        /// The circuit breaker of the route or of every endpoint is open. `Retry-After` gives the
        /// retry delay.
        BREAKER_OPEN = 503 "breaker_open",
        /// The edge is short of memory or connections, and the caller has its share of them.
        /// `Retry-After` is 1, unless the upstream has already responded. If many callers get this, raise the memory limit or `ulimit -Hn`.
        SHORTAGE = 503 "overflow",
        /// The caller has its share of the upstream's `max_requests`. `Retry-After` is 1.
        OVERFLOW = 503 "overflow",
        /// The edge is shutting down, and a limit's queue would hold the request for too long.
        /// `Retry-After` is 1.
        SHUTTING_DOWN = 503 "shutting_down",
        /// None of the upstream's names exists in DNS. See the event `upstream_unknown`.
        UPSTREAM_UNKNOWN = 503 "upstream_unknown",
        /// The upstream did not respond before the client's own deadline.
        CLIENT_DEADLINE = 504 "client_deadline",
        /// The upstream did not respond within its `timeout`, or a subrequest exceeded its
        /// `timeout`.
        UPSTREAM_LATE = 504 "upstream_late",
        /// The HTTP version is not supported.
        VERSION = 505 "version",
        /// The request has passed Tollgate's edges ten times, so an upstream leads back to an edge.
        /// Check its endpoints and `host`.
        LOOP = 508 "loop_detected",
    }
}

/// The gRPC code for an error's HTTP status. Follows gRPC's own mapping where that applies.
pub const fn grpc_code(status: u16) -> u16 {
    match status {
        404 | 405 => 12,
        413 | 414 | 431 => 8,
        502 | 503 => 14,
        504 => 4,
        508 => 9,
        _ => 13,
    }
}
