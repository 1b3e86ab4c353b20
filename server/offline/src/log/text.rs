//! Parses the combined and common formats of nginx and Apache, and Envoy's default format.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use http::header::{REFERER, USER_AGENT};
use tollgate_core::address::parse_address;

use super::entry::{Caller, Entry, SkipError, present};
use crate::timestamp;

static COMBINED_HEADERS: LazyLock<Arc<[Box<str>]>> =
    LazyLock::new(|| ["referer".into(), "user-agent".into()].into());

pub(super) static USER_AGENT_HEADER: LazyLock<Arc<[Box<str>]>> =
    LazyLock::new(|| ["user-agent".into()].into());

/// Fields of Envoy's line up to `X-Forwarded-For`. Istio adds some.
const ENVOY_FIELDS_MAX: usize = 12;

/// The fields after a line's time, which spaces separate.
struct Fields<'a>(&'a str);

#[derive(Clone, Copy)]
struct Field<'a> {
    text: &'a str,
    is_quoted: bool,
}

pub(super) fn parse(line: &str) -> Result<Entry, SkipError> {
    // A visitor's name may have brackets, but no quote that is not escaped.
    let end = line.find("] \"").ok_or(SkipError::Format)?;
    let (before, time) = line[..end].rsplit_once('[').ok_or(SkipError::Format)?;
    let mut fields = Fields(&line[end + 1..]);
    let request = fields.next().filter(|it| it.is_quoted).ok_or(SkipError::Format)?;
    let status =
        fields.next().and_then(|it| it.text.parse::<u16>().ok()).ok_or(SkipError::Format)?;
    let time = timestamp::parse(time).ok_or(SkipError::Time)?;
    let mut entry = Entry { time, status: Some(status), has_query: true, ..Entry::default() };
    entry.set_request_line(request.text, true)?;
    if before.is_empty() { envoy(entry, fields) } else { combined(entry, before, fields) }
}

/// `[HOST] ADDRESS IDENT USER [TIME] "REQUEST" STATUS BYTES "REFERER" "AGENT" "FORWARDED"`, of which
/// the last three may be missing.
fn combined(mut entry: Entry, before: &str, mut fields: Fields<'_>) -> Result<Entry, SkipError> {
    let rest = read_addresses(&mut entry, before).ok_or(SkipError::Format)?;
    let (_, user) = rest.split_once(' ').ok_or(SkipError::Format)?;
    let user = present(user.trim_end()).filter(|user| *user != "\"\"");
    entry.caller = user.map(|user| Caller { user: Some(user.into()), ..Caller::default() }.into());
    entry.format = "combined";
    fields.next().ok_or(SkipError::Format)?;
    let mut quoted = fields.map_while(|field| field.is_quoted.then_some(field.text));
    if let (Some(referer), Some(agent)) = (quoted.next(), quoted.next()) {
        entry.known_headers = Arc::clone(&COMBINED_HEADERS);
        entry.add_header(REFERER, referer);
        entry.add_header(USER_AGENT, agent);
        // Only `$upstream_addr` has a port.
        let is_upstream = |text: &&str| text.parse::<SocketAddr>().is_ok();
        if let Some(forwarded) = quoted.next().filter(|text| !is_upstream(text)) {
            entry.add_forwarded_for(forwarded);
        }
    }
    Ok(entry)
}

/// Reads the start of a line up to its address, and returns the rest. The address may be the list of
/// `X-Forwarded-For`, or follow a host or a prefix such as syslog's.
fn read_addresses<'a>(entry: &mut Entry, before: &'a str) -> Option<&'a str> {
    let mut start = 0;
    for (index, word) in before.split(' ').enumerate() {
        let (at, first) = (start, word.split(',').next().unwrap_or_default());
        start += word.len() + 1;
        if parse_address(first).is_none() {
            continue;
        }
        let list = &before[at..];
        let (length, _) = list.match_indices(' ').find(|(at, _)| !list[..*at].ends_with(','))?;
        let rest = &list[length + 1..];
        let is_followed = rest.split(' ').next().and_then(parse_address).is_some();
        // Another address stands for the server, or is a visitor's name.
        if is_followed && index == 0 || index > 1 && !rest.starts_with("- ") {
            continue;
        }
        if index == 1 {
            entry.host.get_or_insert_with(|| before[..at - 1].into());
        }
        entry.add_forwarded_for(&list[..length]);
        return Some(rest);
    }
    Some(before.split_once(' ')?.1)
}

/// `[TIME] "REQUEST" STATUS FLAGS RECEIVED SENT DURATION UPSTREAM_TIME "FORWARDED" "AGENT" "ID"
/// "AUTHORITY" "UPSTREAM"`.
fn envoy(mut entry: Entry, mut fields: Fields<'_>) -> Result<Entry, SkipError> {
    let mut head: Vec<Field<'_>> = Vec::new();
    let is_number = |field: &Field<'_>| !field.is_quoted && field.text.parse::<u64>().is_ok();
    let (millis, forwarded) = loop {
        match head.last_chunk() {
            Some([received, sent, millis, _, forwarded])
                if forwarded.is_quoted && [received, sent, millis].into_iter().all(is_number) =>
            {
                break (millis.text, forwarded.text);
            }
            _ if head.len() < ENVOY_FIELDS_MAX => {
                head.push(fields.next().ok_or(SkipError::Format)?);
            }
            _ => return Err(SkipError::Format),
        }
    };
    // Envoy escapes no quotes, and clients choose this field.
    let quoted = fields.0.strip_prefix(" \"").ok_or(SkipError::Format)?;
    let end = quoted.find("\" \"").ok_or(SkipError::Format)?;
    let (agent, mut rest) = (&quoted[..end], Fields(&quoted[end + 1..]));
    let host = rest.nth(1).ok_or(SkipError::Format)?;
    entry.format = "envoy";
    // Envoy has 0 for a request without a response.
    entry.status.take_if(|status| *status == 0);
    entry.set_duration(millis.parse::<f64>().unwrap_or_default() / 1e3);
    entry.host = present(host.text).map(Box::from);
    // Only Istio has the peer.
    entry.peer = rest.nth(4).and_then(|field| parse_address(field.text));
    entry.add_forwarded_for(forwarded);
    entry.known_headers = Arc::clone(&USER_AGENT_HEADER);
    entry.add_header(USER_AGENT, agent);
    Ok(entry)
}

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    fn next(&mut self) -> Option<Field<'a>> {
        let rest = self.0.trim_ascii_start();
        let Some(quoted) = rest.strip_prefix('"') else {
            let text;
            (text, self.0) = rest.split_once(' ').unwrap_or((rest, ""));
            return (!text.is_empty()).then_some(Field { text, is_quoted: false });
        };
        // Not every server escapes quotes, so only one before a space ends a field.
        let is_end = |&at: &usize| {
            let backslashes = quoted.as_bytes()[..at].iter().rev().take_while(|it| **it == b'\\');
            matches!(quoted.as_bytes().get(at + 1), None | Some(b' '))
                && backslashes.count() % 2 == 0
        };
        let end = memchr::memchr_iter(b'"', quoted.as_bytes()).find(is_end)?;
        self.0 = &quoted[end + 1..];
        Some(Field { text: &quoted[..end], is_quoted: true })
    }
}
