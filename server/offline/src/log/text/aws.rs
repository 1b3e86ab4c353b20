//! The access logs of AWS's Application and Classic Load Balancers:
//!
//! `TIME NAME CLIENT:PORT TARGET:PORT SECONDS SECONDS SECONDS STATUS TARGET_STATUS RECEIVED SENT
//! "REQUEST" "AGENT" …`
//!
//! An Application Load Balancer starts the line with the protocol. Its `TIME` is that of the
//! response, and a later field has that of the request. A Classic one logs the request's time.

use tollgate_core::time::Wall;

use super::fields::{Fields, parse_client};
use crate::log::entry::{Entry, Escapes, SkipError};
use crate::timestamp;

/// The fields from the time up to the request.
const HEAD_FIELDS: usize = 11;

pub(super) fn parse(line: &str) -> Result<Entry, SkipError> {
    let Some(request_at) = line.find(" \"") else {
        // A Network Load Balancer logs `tls VERSION TIME net/NAME/ID …`.
        let is_network = line.starts_with("tls ") && line.contains(" net/");
        return Err(if is_network { SkipError::Connection } else { SkipError::Format });
    };
    let mut head: Vec<&str> = line[..request_at].rsplit(' ').take(HEAD_FIELDS).collect();
    head.reverse();
    let [time, name, client, _, sending, waiting, responding, status, _, _, _] = head[..] else {
        return Err(SkipError::Format);
    };
    let time = parse_time(time).ok_or(SkipError::Format)?;
    let mut seconds = 0.0;
    for step in [sending, waiting, responding] {
        // A step that did not end has -1.
        seconds += step.parse::<f64>().map_err(|_| SkipError::Format)?.max(0.0);
    }
    let mut fields = Fields::new(&line[request_at..]);
    let request = fields.next_quoted().ok_or(SkipError::Format)?;
    let mut entry = Entry { format: "aws", time, has_query: true, ..Entry::default() };
    entry.set_request_line(request, Escapes::Backslash)?;
    entry.set_status(status.parse().unwrap_or_default());
    entry.set_duration(seconds);
    entry.peer = parse_client(client);
    if let Some(agent) = fields.next_quoted() {
        entry.set_user_agent(agent);
    }
    if name.starts_with("app/") {
        // The three steps leave out the response's body, and the whole life of a WebSocket.
        let mut unquoted = fields.filter(|field| !field.is_quoted);
        if let Some(start) = unquoted.find_map(|field| parse_time(field.text)) {
            entry.set_duration(time.since(start).as_secs_f64());
        }
        entry.move_time_to_start();
    }
    Ok(entry)
}

/// Parses a time in ISO 8601. A plain number is a count of something here.
fn parse_time(text: &str) -> Option<Wall> {
    if text.contains('T') { timestamp::parse(text) } else { None }
}
