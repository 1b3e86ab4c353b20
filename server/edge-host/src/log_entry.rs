//! HOT PATH: the fields of an access log line. Absent values are omitted.

use std::sync::Arc;

use http::{HeaderValue, Version};
use tollgate_core::time::NANOS_PER_SECOND;
use tollgate_core::traffic::State;
use tollgate_edge::{AccessRecord, LegRecord};
use tollgate_telemetry::time_format::rfc3339;

use super::json_line::{JsonObject, JsonValue};

/// Maximum logged characters of a client-controlled string.
const CHARS_MAX: usize = 1_024;

/// Formats the lines of one core.
#[derive(Default)]
pub(super) struct EntryFormatter {
    /// The second of the last line, and its text.
    second: Option<u64>,
    time: String,
}

impl EntryFormatter {
    pub(super) fn write(&mut self, record: &AccessRecord, out: &mut Vec<u8>) {
        let second = record.received_at.as_nanos() / NANOS_PER_SECOND;
        if self.second.replace(second) != Some(second) {
            self.time = rfc3339(record.received_at);
        }
        JsonObject::write(out, |line| {
            line.add("time", &*self.time);
            line.add("time_ms", record.received_at.as_nanos() / 1_000_000);
            add_request(line, record);
            add_result(line, record);
        });
    }
}

fn add_request(line: &mut JsonObject<'_>, record: &AccessRecord) {
    let authority = record.uri.authority().map(|authority| truncate(authority.as_str()));
    let refused = record.refused_head.as_deref();
    line.add("request_id", str::from_utf8(record.id.as_bytes()).unwrap_or(""));
    line.add_some("client", record.client);
    line.add_some("peer", record.peer.filter(|peer| Some(*peer) != record.client));
    line.add("method", refused.map_or_else(|| truncate(record.method.as_str()), |it| &*it.method));
    line.add("host", authority.unwrap_or_else(|| text(record.host.as_ref())));
    // Without its query, which may have credentials.
    line.add("path", refused.map_or_else(|| truncate(record.uri.path()), |head| &*head.path));
    let protocol = match record.version {
        Version::HTTP_2 => "HTTP/2",
        Version::HTTP_10 => "HTTP/1.0",
        _ => "HTTP/1.1",
    };
    line.add("protocol", protocol);
}

fn add_result(line: &mut JsonObject<'_>, record: &AccessRecord) {
    line.add("status", u64::from(record.status.as_u16()));
    line.add_some("grpc_status", record.grpc_status.map(u64::from));
    line.add_some("reason", Some(record.reason).filter(|reason| !reason.is_empty()));
    line.add_some("denial_reason", record.is_denied.then_some(record.reason));
    line.add_some("user", record.subject.as_deref().map(truncate));
    if let Some(caller) = &record.caller {
        line.add_some("client_id", caller.client_id.as_deref().map(truncate));
        line.add_some("key_id", caller.key_id.as_deref());
        line.add_some("tier", caller.tier.as_deref().map(truncate));
    }
    line.add_some("route", record.route.as_deref());
    line.add_some("limits", record.limits.as_deref());
    line.add_some("settled", record.settled.as_deref());
    line.add_some("queued_ms", record.queued);
    line.add_some("slot_wait_ms", record.slot_wait);
    line.add_some("service", record.service.as_deref());
    line.add_some("endpoint", record.endpoint.as_deref());
    line.add("tries", u64::from(record.attempts));
    add_rollout(line, record.rollout());
    line.add_some("breaker", record.breaker.map(State::name));
    line.add_some("upstream_error", record.cause.as_deref());
    line.add_some("legs", Some(&*record.legs).filter(|legs| !legs.is_empty()));
    line.add("bytes_in", record.received);
    line.add("bytes_out", record.sent);
    line.add("answered_ms", record.time_to_headers);
    line.add("total_ms", record.duration);
    line.add("complete", record.is_complete);
    line.add("user_agent", text(record.user_agent.as_ref()));
}

impl JsonValue for LegRecord {
    fn write(&self, out: &mut Vec<u8>) {
        JsonObject::write(out, |leg| {
            leg.add("leg", &*self.leg);
            leg.add("service", &*self.service);
            leg.add_some("endpoint", self.endpoint.as_deref());
            leg.add("tries", u64::from(self.attempts));
            leg.add_some("status", self.status.map(|status| u64::from(status.as_u16())));
            leg.add_some("reason", Some(self.reason).filter(|reason| !reason.is_empty()));
            add_rollout(leg, self.rollout.as_ref().map(|(name, is_canary)| (name, *is_canary)));
            leg.add_some("breaker", self.breaker.map(State::name));
            leg.add_some("upstream_error", self.cause.as_deref());
            leg.add("total_ms", self.duration);
        });
    }
}

fn add_rollout(object: &mut JsonObject<'_>, rollout: Option<(&Arc<str>, bool)>) {
    if let Some((name, is_canary)) = rollout {
        object.add("rollout", &**name);
        object.add("version", if is_canary { "canary" } else { "stable" });
    }
}

fn text(value: Option<&HeaderValue>) -> &str {
    truncate(str::from_utf8(value.map_or(&[], HeaderValue::as_bytes)).unwrap_or("?"))
}

fn truncate(text: &str) -> &str {
    if text.len() <= CHARS_MAX {
        return text;
    }
    text.char_indices().nth(CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}
