//! One request of an access log, whatever its format.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use http::header::USER_AGENT;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use tollgate_auth::{Identity, LoggedRequest, reasons};
use tollgate_core::address::parse_address;
use tollgate_core::error_code::ErrorCode;
use tollgate_core::route::normalize_host;
use tollgate_core::time::{Wall, saturating_nanos};
use tollgate_edge::NoResponse;

use super::responses::Response;
use crate::evaluator::{LogDetails, Request, Upstream, UpstreamResponse};

/// A longer duration is a mistake of its unit.
const DURATION_MAX: Duration = Duration::from_secs(30 * 86_400);

pub(super) static USER_AGENT_HEADER: LazyLock<Arc<[Box<str>]>> =
    LazyLock::new(|| ["user-agent".into()].into());

/// Denials for a credential or a record, which a replay cannot check.
const REJECTIONS: [ErrorCode; 11] = [
    reasons::UNKNOWN_KEY,
    reasons::EXPIRED_KEY,
    reasons::REVOKED_KEY,
    reasons::SUSPENDED_KEY,
    reasons::KEY_NETWORK,
    reasons::REQUIREMENT_SCOPE,
    reasons::BLOCKED,
    reasons::CLIENT_SUSPENDED,
    reasons::CLIENT_PROVIDER,
    reasons::SERVICE_FORBIDDEN,
    reasons::SEVERAL_CREDENTIALS,
];

/// Denials by a scope or a policy.
const REFUSALS: [ErrorCode; 6] = [
    reasons::SCOPE,
    reasons::POLICY,
    reasons::POLICY_FAILED,
    reasons::POLICY_MISSING,
    reasons::POLICY_TYPE,
    reasons::POLICY_TOO_COSTLY,
];

/// A request as its line describes it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Entry {
    /// When it began, if the line says so; otherwise when it ended.
    pub time: Wall,
    /// The name of the line's format.
    pub format: &'static str,
    pub(super) method: Method,
    /// The path and the query, in printable ASCII.
    pub target: Box<str>,
    pub(super) has_query: bool,
    pub(super) host: Option<Box<str>>,
    pub(super) peer: Option<IpAddr>,
    pub(super) status: Option<u16>,
    pub(super) duration: Option<Duration>,
    pub(super) headers: Vec<(HeaderName, HeaderValue)>,
    /// The headers that its format has.
    pub(super) known_headers: Arc<[Box<str>]>,
    /// Present if its format names callers.
    pub(super) caller: Option<Box<Caller>>,
    pub(super) own: Option<Box<OwnFields>>,
}

/// A line's account; empty if the request had none.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Caller {
    pub(super) user: Option<Box<str>>,
    pub(super) client: Option<Box<str>>,
    pub(super) key: Option<Box<str>>,
    pub(super) tier: Option<Box<str>>,
}

/// The fields that only Tollgate's own log has.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct OwnFields {
    pub(super) denial_reason: Option<Box<str>>,
    pub(super) route: Box<str>,
    pub(super) limits: Box<str>,
    pub(super) settled: Box<str>,
    /// The response that a denied request is assumed to have had.
    pub(super) lent: Option<Response>,
}

/// How a format writes the bytes that would disturb its lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Escapes {
    /// The text is already unescaped.
    None,
    /// `\xHH`, `\"` and `\\`.
    Backslash,
    /// HAProxy's `#HH`.
    Hash,
}

/// Why a line is no request that can be replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum SkipError {
    /// The line is in none of the formats.
    #[error("not in a known format")]
    Format,
    /// The line starts as JSON does, but cannot be parsed.
    #[error("invalid or incomplete JSON")]
    Json,
    /// The line is JSON, but has no request under the usual or the given names.
    #[error("JSON without a field for the method or the path")]
    Fields,
    /// A proxy has passed on TCP or TLS, or has received no request.
    #[error("a connection without an HTTP request")]
    Connection,
    /// The server has logged the request in another line too.
    #[error("a server's error or debug message")]
    Diagnostic,
    /// The line's time is missing or impossible.
    #[error("no valid time")]
    Time,
    /// The line has `OPTIONS *`, or is no HTTP request.
    #[error("no method and path")]
    Path,
    /// The edge has redirected or refused it, or it was a preflight.
    #[error("answered without a decision")]
    Undecided,
    /// The replay had already passed its time.
    #[error("too far out of order")]
    Late,
    /// The compressed data ends or is damaged in this line.
    #[error("the compressed file is cut off or damaged here")]
    Cut,
}

impl SkipError {
    /// What to do about a log whose lines are all skipped for this reason.
    pub(super) const fn remedy(self) -> &'static str {
        match self {
            Self::Format => {
                "use the combined format, JSON, or the default format of Envoy, HAProxy's `option \
                 httplog` or an AWS load balancer"
            }
            Self::Json => "have the server escape its values, as nginx does with `escape=json`",
            Self::Fields => {
                "name the fields, as in `--field method=NAME --field path=NAME`, or if one object \
                 holds the list of requests, extract that with `jq`"
            }
            Self::Connection => "use the log of the server that reads the requests",
            Self::Diagnostic => "turn on the server's access log",
            Self::Time => {
                "a time must be in RFC 3339, in the combined format, or counted from 1970; in JSON, \
                 name its field with `--field time=NAME`"
            }
            Self::Path | Self::Undecided | Self::Late => "use a log with ordinary requests",
            Self::Cut => "copy the file again",
        }
    }
}

impl Entry {
    /// Sets the method and the target, which may be a URL.
    pub(super) fn set_request(
        &mut self,
        method: &str,
        url: &str,
        escapes: Escapes,
    ) -> Result<(), SkipError> {
        let method = present(method).ok_or(SkipError::Path)?;
        self.method = Method::from_bytes(method.as_bytes()).map_err(|_| SkipError::Path)?;
        let mut target = url;
        if let Some(rest) = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://")) {
            let (host, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
            // AWS logs a request that it could not read as `GET http://host:80- -`.
            if normalize_host(host).is_none() {
                return Err(SkipError::Path);
            }
            self.host = Some(host.into());
            if !path.starts_with('/') {
                self.target = encode(&format!("/{path}"), escapes);
                return Ok(());
            }
            target = path;
        }
        if !target.starts_with('/') {
            return Err(SkipError::Path);
        }
        self.target = encode(target, escapes);
        Ok(())
    }

    /// Parses `METHOD TARGET PROTOCOL`.
    pub(super) fn set_request_line(
        &mut self,
        line: &str,
        escapes: Escapes,
    ) -> Result<(), SkipError> {
        // Envoy and AWS's Classic Load Balancer write this.
        if line.starts_with("- - -") {
            return Err(SkipError::Connection);
        }
        let (method, rest) = line.split_once(' ').ok_or(SkipError::Path)?;
        let url = rest.rsplit_once(" HTTP/").map_or(rest, |(url, _)| url);
        self.set_request(method, url, escapes)
    }

    /// Sets the host from a field that is known only by its place in the line. Text that is no host
    /// is some other field, for which the request must not be denied.
    pub(super) fn set_host(&mut self, text: &str) {
        if present(text).and_then(normalize_host).is_some() {
            self.host = Some(text.into());
        }
    }

    /// Sets the status, unless it is the 0 of a request without a response.
    pub(super) const fn set_status(&mut self, status: u16) {
        if status > 0 {
            self.status = Some(status);
        }
    }

    /// Sets the user agent of a format that has no other header.
    pub(super) fn set_user_agent(&mut self, agent: &str) {
        self.known_headers = Arc::clone(&USER_AGENT_HEADER);
        self.add_header(USER_AGENT, agent);
    }

    /// Adds a header, unless its value is `-`.
    pub(super) fn add_header(&mut self, name: HeaderName, value: &str) {
        if let (Some(_), Ok(value)) = (present(value), HeaderValue::from_bytes(value.as_bytes())) {
            self.headers.push((name, value));
        }
    }

    /// Adds `X-Forwarded-For`. Its last address stands for the peer of a line without one.
    pub(super) fn add_forwarded_for(&mut self, mut list: &str) {
        if self.peer.is_none() {
            self.peer = last_address(list);
            list = list.rsplit_once(',').map_or("", |(others, _)| others);
        }
        self.add_header(HeaderName::from_static("x-forwarded-for"), list);
    }

    pub(super) fn set_duration(&mut self, seconds: f64) {
        self.duration = Duration::try_from_secs_f64(seconds).ok().filter(|it| *it <= DURATION_MAX);
    }

    /// Subtracts the duration from the time, for a format that logs the end of a request.
    pub(super) fn move_time_to_start(&mut self) {
        let nanos = saturating_nanos(self.duration.unwrap_or_default());
        self.time = Wall::from_nanos(self.time.as_nanos().saturating_sub(nanos));
    }

    /// Whether Tollgate has allowed the request, if the line is its own.
    pub(crate) fn was_allowed(&self) -> Option<bool> {
        self.own.as_ref().map(|own| own.denial_reason.is_none() && !own.route.is_empty())
    }

    /// The request to replay. `host` is that of a line without one.
    pub(crate) fn into_request(self, host: Option<&str>) -> Request {
        let is_own = self.own.is_some();
        let own = self.own.map(|own| *own).unwrap_or_default();
        let reason = own.denial_reason.as_deref();
        let find = |all: &[ErrorCode]| all.iter().copied().find(|it| Some(it.name()) == reason);
        let is_unauthenticated = self.status == Some(401);
        let is_invalid =
            is_unauthenticated && reason.is_some_and(|it| it != reasons::NO_CREDENTIALS.name());
        let named = self.caller.as_deref();
        let is_unidentified = is_own
            && (reason == Some(reasons::LIMIT.name()) || own.route.is_empty())
            && named.is_some_and(|it| *it == Caller::default());
        let known = LoggedRequest {
            is_unidentified,
            is_no_key: is_own && named.is_some_and(|it| it.client.is_some() && it.key.is_none()),
            has_host: self.host.is_some() || host.is_some(),
            has_query: self.has_query,
            has_address: self.peer.is_some(),
            has_caller: named.is_some() && !is_unidentified,
            has_status: self.status.is_some(),
            has_duration: self.duration.is_some(),
            headers: self.known_headers,
            rejection: find(&REJECTIONS).or(is_invalid.then_some(reasons::INACTIVE_TOKEN)),
            refusal: find(&REFUSALS),
        };
        let caller = match self.caller {
            // Another server logs the name in a wrong password too.
            _ if is_unauthenticated && own.route.is_empty() => None,
            Some(caller) if !is_unidentified => caller.into_identity(),
            _ => Some(Identity::default()),
        };
        let Response { status, duration, settled } = own.lent.unwrap_or(Response {
            // A request that was denied has no response of its upstream.
            status: self.status.filter(|_| reason.is_none()),
            duration: self.duration,
            settled: own.settled,
        });
        let status = status.and_then(|it| StatusCode::from_u16(it).ok());
        let upstream = match settled.contains("basis=not_sent") {
            true => Err(NoResponse::Unreachable),
            false => {
                Ok(UpstreamResponse { status: status.unwrap_or_default(), ..Default::default() })
            }
        };
        Request {
            method: self.method,
            is_secure: true,
            host: self.host.unwrap_or_else(|| host.unwrap_or("localhost").into()),
            target: self.target,
            headers: HeaderMap::from_iter(self.headers),
            peer: self.peer,
            caller,
            upstream: Upstream(upstream),
            duration: duration.unwrap_or_default(),
            log: Some(LogDetails { known, route: own.route, limits: own.limits, settled }),
            ..Request::default()
        }
    }
}

impl Caller {
    fn into_identity(self) -> Option<Identity> {
        let Self { user, client, key, tier } = self;
        user.as_ref().or(client.as_ref()).or(key.as_ref())?;
        Some(Identity { user, client, key, tier, ..Identity::default() })
    }
}

/// Logs write `-` for an absent value.
pub(super) fn present(value: &str) -> Option<&str> {
    Some(value).filter(|value| !matches!(*value, "" | "-"))
}

/// The last of the addresses that commas separate.
pub(super) fn last_address(list: &str) -> Option<IpAddr> {
    let last = list.rsplit_once(',').map_or(list, |(_, last)| last);
    parse_address(last.trim_ascii())
}

/// Undoes a log's escapes, and percent-encodes what a request's target cannot have.
fn encode(target: &str, escapes: Escapes) -> Box<str> {
    let is_allowed =
        |byte: u8| matches!(byte, b'!' | b'#'..=b';' | b'=' | b'?'..=b'_' | b'a'..=b'~');
    if target.bytes().all(|byte| is_allowed(byte) && byte != b'\\' && byte != b'#') {
        return target.into();
    }
    let hex = |digits: &[u8]| u8::from_str_radix(str::from_utf8(digits.get(..2)?).ok()?, 16).ok();
    let mut encoded = String::with_capacity(target.len());
    let mut rest = target.as_bytes();
    while let Some(&first) = rest.first() {
        let unescaped = match (escapes, rest) {
            (Escapes::Backslash, [b'\\', b'x', digits @ ..]) => hex(digits).map(|byte| (byte, 4)),
            (Escapes::Backslash, [b'\\', byte @ (b'"' | b'\\'), ..]) => Some((*byte, 2)),
            (Escapes::Hash, [b'#', digits @ ..]) => hex(digits).map(|byte| (byte, 3)),
            _ => None,
        };
        let (byte, length) = unescaped.unwrap_or((first, 1));
        if is_allowed(byte) {
            encoded.push(byte.into());
        } else {
            // Writing to a string does not fail.
            let _ = write!(encoded, "%{byte:02X}");
        }
        rest = &rest[length..];
    }
    encoded.into()
}
