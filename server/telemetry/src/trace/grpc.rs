//! gRPC statuses in spans, by the semantic conventions for gRPC.

/// The names of the status codes, by number.
const NAMES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// The statuses that make a server span an error.
const SERVER_ERRORS: [&str; 6] =
    ["UNKNOWN", "DEADLINE_EXCEEDED", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS"];

/// The value of `rpc.status_code`.
pub(super) fn status_name(code: u16) -> &'static str {
    NAMES.get(usize::from(code)).unwrap_or(&"UNKNOWN")
}

/// The value of a server span's `error.type`, if the status is an error of the server.
pub(super) fn server_error(code: u16) -> Option<&'static str> {
    Some(status_name(code)).filter(|name| SERVER_ERRORS.contains(name))
}
