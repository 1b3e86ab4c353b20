//! Parses lines of JSON: Tollgate's own, and others by their usual or given field names.

use std::borrow::Cow;
use std::str::FromStr;
use std::sync::Arc;

use http::header::USER_AGENT;
use http::{HeaderName, Method};
use serde_json::Value;
use tollgate_config::excerpt;
use tollgate_core::address::parse_address;

use super::entry::{
    Caller, Entry, Escapes, OwnFields, SkipError, USER_AGENT_HEADER, last_address, present,
};
use crate::timestamp;

/// Each part of a request, and its names in the logs of nginx, Envoy, Traefik, Caddy, Kong and
/// Google Cloud. The first that a line has counts.
#[rustfmt::skip]
const NAMES: [(&str, &[&str]); 16] = [
    ("time", &[
        "start_time", "StartUTC", "started_at", "msec", "time_iso8601", "time_local", "ts",
        "timestamp", "@timestamp", "time",
    ]),
    ("ip", &[
        "client_ip", "request.client_ip", "ClientHost", "ClientAddr", "remote_addr", "remote_ip",
        "request.remote_ip", "downstream_remote_address", "httpRequest.remoteIp", "ip",
    ]),
    ("forwarded_for", &[
        "x_forwarded_for", "x-forwarded-for", "http_x_forwarded_for", "request_X-Forwarded-For",
        "request.headers.X-Forwarded-For", "request.headers.x-forwarded-for",
    ]),
    ("request", &["request"]),
    ("method", &[
        "method", "request_method", "RequestMethod", "request.method", "httpRequest.requestMethod",
    ]),
    ("path", &[
        "request_uri", "RequestPath", "request.uri", "httpRequest.requestUrl", "x-envoy-origin-path",
        "path", "url", "uri",
    ]),
    ("query", &["args", "query_string", "query"]),
    ("host", &[
        "http_host", "authority", ":authority", "RequestHost", "request.host", "request.headers.host",
        "host",
    ]),
    ("status", &[
        "status", "status_code", "response_code", "DownstreamStatus", "response.status",
        "httpRequest.status",
    ]),
    ("user", &["user", "user_id", "remote_user", "ClientUsername"]),
    ("client", &["client_id", "consumer.username"]),
    ("key", &["key_id"]),
    ("tier", &["tier"]),
    ("duration_ms", &["duration_ms", "latencies.request"]),
    ("duration_s", &["request_time"]),
    ("user_agent", &[
        "user_agent", "http_user_agent", "user-agent", "request_User-Agent",
        "request.headers.User-Agent", "request.headers.user-agent", "httpRequest.userAgent",
    ]),
];

/// nginx and Caddy log the time at which a request has ended.
const END_TIMES: [&str; 4] = ["msec", "time_iso8601", "time_local", "ts"];

/// The members by which a logging library marks an application's own messages.
const MESSAGE_FIELDS: [&str; 4] = ["msg", "message", "level", "severity"];

/// Headers that can be named.
const HEADERS_MAX: usize = 64;

/// The field that has a part of the request, as in `ip=client.address`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldName {
    part: String,
    field: String,
}

/// Reads lines of JSON.
#[derive(Debug)]
pub(super) struct JsonParser {
    given: Vec<FieldName>,
    /// The given fields that no line has had so far.
    missing: Vec<String>,
    headers: Vec<(HeaderName, String)>,
    /// The names of those headers, without and with `User-Agent`.
    known_headers: [Arc<[Box<str>]>; 2],
}

impl FromStr for FieldName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let pair = text.split_once('=').filter(|(_, field)| !field.is_empty());
        let (part, field) = pair.ok_or("expected PART=FIELD, such as `ip=client.address`")?;
        let is_header =
            part.strip_prefix("header:").is_some_and(|it| it.parse::<HeaderName>().is_ok());
        if !is_header && NAMES.iter().all(|(known, _)| *known != part) {
            let parts = NAMES.map(|(part, _)| part).join("`, `");
            return Err(format!(
                "unknown part `{}`: expected `{parts}` or `header:NAME`",
                excerpt(part)
            ));
        }
        Ok(Self { part: part.to_owned(), field: field.to_owned() })
    }
}

impl JsonParser {
    pub(super) fn new(given: &[FieldName]) -> Self {
        let header = |it: &FieldName| {
            Some((it.part.strip_prefix("header:")?.parse().ok()?, it.field.clone()))
        };
        let headers: Vec<(HeaderName, _)> =
            given.iter().filter_map(header).take(HEADERS_MAX).collect();
        let names = || headers.iter().map(|(name, _)| Box::from(name.as_str()));
        let known_headers =
            [names().collect(), names().chain(USER_AGENT_HEADER.iter().cloned()).collect()];
        let missing = given.iter().map(|name| name.field.clone()).collect();
        Self { given: given.to_vec(), missing, headers, known_headers }
    }

    /// The given fields that no line has had so far.
    pub(super) fn missing_fields(&self) -> impl Iterator<Item = &str> {
        self.missing.iter().map(String::as_str)
    }

    pub(super) fn parse(&mut self, line: &Value) -> Result<Entry, SkipError> {
        self.missing.retain(|field| lookup(line, field).is_none());
        if ["request_id", "tries", "bytes_out"].iter().all(|name| line.get(name).is_some()) {
            return own(line);
        }
        // Caddy repeats a request in its lines about errors and upstreams.
        if let Some(logger) = line.get("logger").and_then(Value::as_str)
            && (logger.starts_with("http.log.error") || logger.starts_with("http.handlers."))
        {
            return Err(SkipError::Diagnostic);
        }
        self.parse_by_names(line)
    }

    fn parse_by_names(&self, line: &Value) -> Result<Entry, SkipError> {
        let text =
            |part| self.find(line, part).map(|(_, text)| text).filter(|it| present(it).is_some());
        let mut entry = Entry { format: "json", has_query: true, ..Entry::default() };
        match (text("request"), text("method").zip(self.find(line, "path"))) {
            (Some(request), None) => entry.set_request_line(&request, Escapes::None)?,
            // nginx's `uri` has no query, but its `request` has.
            (Some(request), Some((_, ("uri", _)))) => {
                entry.set_request_line(&request, Escapes::None)?;
            }
            (_, Some((method, (name, mut path)))) => {
                entry.has_query = name != "uri" || self.find(line, "query").is_some();
                if let Some(query) = text("query").filter(|_| !path.contains('?')) {
                    path.to_mut().extend(["?", query.trim_start_matches('?')]);
                }
                entry.set_request(&method, &path, Escapes::None)?;
            }
            // nginx leaves the fields empty for a request that it could not read.
            (None, None) if self.has_request_fields(line) => return Err(SkipError::Path),
            (None, None) => return Err(SkipError::Fields),
        }
        if self.is_message(line) {
            return Err(SkipError::Diagnostic);
        }
        let (time_field, time) = self.find(line, "time").ok_or(SkipError::Time)?;
        entry.time = timestamp::parse(&time).ok_or(SkipError::Time)?;
        if let Some(seconds) = self.seconds(line, time_field) {
            entry.set_duration(seconds);
        }
        if END_TIMES.contains(&time_field) {
            entry.move_time_to_start();
        }
        entry.host = text("host").map(Box::from).or(entry.host);
        entry.set_status(text("status").and_then(|it| it.parse().ok()).unwrap_or_default());
        // The address can be a list too: Traefik's `ClientHost` is the whole `X-Forwarded-For`.
        let addresses = text("ip").unwrap_or_default();
        match text("forwarded_for") {
            Some(list) => {
                entry.peer = last_address(&addresses);
                entry.add_forwarded_for(&list);
            }
            None => entry.add_forwarded_for(&addresses),
        }
        let agent = self.find(line, "user_agent");
        entry.known_headers = Arc::clone(&self.known_headers[usize::from(agent.is_some())]);
        entry.add_header(USER_AGENT, &agent.unwrap_or_default().1);
        for (name, field) in &self.headers {
            entry.add_header(name.clone(), &lookup(line, field).unwrap_or_default());
        }
        let [user, client, key, tier] =
            ["user", "client", "key", "tier"].map(|it| text(it).map(Box::from));
        let is_named = self.given.iter().any(|it| matches!(&*it.part, "user" | "client" | "key"));
        let has_caller = is_named || user.is_some() || client.is_some() || key.is_some();
        entry.caller = has_caller.then(|| Box::new(Caller { user, client, key, tier }));
        Ok(entry)
    }

    /// Whether a line only mentions a method and a path, as one about a registered route does. It
    /// has no response and no caller, nor any field that the user has named.
    fn is_message(&self, line: &Value) -> bool {
        let signs_of_request = ["status", "ip", "forwarded_for", "user", "client", "key"];
        MESSAGE_FIELDS.iter().any(|name| line.get(name).is_some())
            && signs_of_request.iter().all(|part| self.find(line, part).is_none())
            && self.given.iter().all(|given| lookup(line, &given.field).is_none())
    }

    fn has_request_fields(&self, line: &Value) -> bool {
        let has = |part| self.find(line, part).is_some();
        has("request") || has("method") && has("path")
    }

    /// The name and the text of a part's field.
    fn find<'a>(&'a self, line: &'a Value, part: &str) -> Option<(&'a str, Cow<'a, str>)> {
        let read = |name: &'a str| Some((name, lookup(line, name)?));
        match self.given.iter().rfind(|it| it.part == part) {
            Some(given) => read(&given.field),
            None => NAMES.iter().find(|(own, _)| *own == part)?.1.iter().copied().find_map(read),
        }
    }

    /// The request's duration. The unit of `duration` depends on the server.
    fn seconds(&self, line: &Value, time_field: &str) -> Option<f64> {
        let given = |part, per_second| Some((self.find(line, part)?.1, per_second));
        let usual = || match time_field {
            "start_time" => Some((lookup(line, "duration")?, 1e3)),
            "ts" => Some((lookup(line, "duration")?, 1.0)),
            _ => Some((lookup(line, "Duration")?, 1e9)),
        };
        let (text, per_second) =
            given("duration_ms", 1e3).or_else(|| given("duration_s", 1.0)).or_else(usual)?;
        Some(text.parse::<f64>().ok()? / per_second)
    }
}

/// The text of a member, or of a nested one whose names are joined with dots. The values of a
/// list, such as Caddy has for a repeated header, are joined with commas.
fn lookup<'a>(line: &'a Value, name: &str) -> Option<Cow<'a, str>> {
    let nested =
        || name.contains('.').then(|| name.split('.').try_fold(line, |it, name| it.get(name)))?;
    let value = line.get(name).or_else(nested)?;
    match value.as_array().map(Vec::as_slice) {
        None => scalar(value),
        Some([only]) => scalar(only),
        Some(values) => {
            let texts: Vec<_> = values.iter().filter_map(scalar).collect();
            if texts.is_empty() { None } else { Some(texts.join(", ").into()) }
        }
    }
}

fn scalar(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(text.into()),
        Value::Number(number) => Some(number.to_string().into()),
        _ => None,
    }
}

/// A line of Tollgate's edge.
fn own(line: &Value) -> Result<Entry, SkipError> {
    let text = |name| line.get(name).and_then(Value::as_str);
    let boxed = |name| text(name).map(Box::<str>::from);
    let millis = |name| line.get(name).and_then(Value::as_f64);
    // Earlier versions have only whole seconds.
    let time = lookup(line, "time_ms").or_else(|| lookup(line, "time"));
    let mut entry = Entry {
        time: time.and_then(|time| timestamp::parse(&time)).ok_or(SkipError::Time)?,
        format: "tollgate",
        host: boxed("host").filter(|host| !host.is_empty()),
        peer: text("client").and_then(parse_address),
        status: line["status"].as_u64().and_then(|status| status.try_into().ok()),
        ..Entry::default()
    };
    entry.set_request(
        text("method").unwrap_or_default(),
        text("path").unwrap_or_default(),
        Escapes::None,
    )?;
    entry.set_user_agent(text("user_agent").unwrap_or_default());
    if let Some(total) = millis("total_ms") {
        let waited: f64 = ["queued_ms", "slot_wait_ms"].into_iter().filter_map(millis).sum();
        entry.set_duration((total - waited).max(0.0) / 1e3);
    }
    let (reason, is_sent) = (text("reason"), line["tries"].as_u64() > Some(0));
    let is_denied = text("denial_reason").is_some()
        || line.get("time_ms").is_none()
            && !is_sent
            && matches!(entry.status, Some(401 | 403 | 429));
    let is_undecided = match (entry.status, text("route")) {
        _ if is_denied || is_sent => false,
        (Some(400 | 404 | 405), None) => false,
        (Some(204), _) => entry.method == Method::OPTIONS,
        (Some(413), _) => line.get("limits").is_none(),
        (_, route) => route.is_none(),
    };
    if is_undecided {
        return Err(SkipError::Undecided);
    }
    let client = boxed("client_id");
    // `user` repeats the client of a caller without a user.
    let user = boxed("user").filter(|user| Some(user) != client.as_ref());
    entry.caller =
        Some(Box::new(Caller { user, client, key: boxed("key_id"), tier: boxed("tier") }));
    let [route, limits, settled] =
        ["route", "limits", "settled"].map(|it| boxed(it).unwrap_or_default());
    let denial_reason = reason.filter(|_| is_denied).map(Box::from);
    entry.own = Some(Box::new(OwnFields { denial_reason, route, limits, settled, lent: None }));
    Ok(entry)
}
