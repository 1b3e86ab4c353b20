//! The default formats of Envoy and Istio:
//!
//! `[TIME] "REQUEST" STATUS FLAGS RECEIVED SENT DURATION UPSTREAM_TIME "FORWARDED" "AGENT" "ID"
//! "AUTHORITY" "UPSTREAM"`

use tollgate_core::address::parse_address;

use super::fields::{Field, Fields};
use crate::log::entry::Entry;

/// Fields from the status up to `X-Forwarded-For`. Istio adds some.
const FIELDS_MAX: usize = 12;

/// Reads the fields after the status.
pub(super) fn parse(mut fields: Fields<'_>) -> Option<Entry> {
    let mut head: Vec<Field<'_>> = Vec::new();
    let is_number = |field: &Field<'_>| !field.is_quoted && field.text.parse::<u64>().is_ok();
    let (millis, forwarded) = loop {
        match head.last_chunk() {
            Some([received, sent, millis, _, forwarded])
                if forwarded.is_quoted && [received, sent, millis].into_iter().all(is_number) =>
            {
                break (millis.text, forwarded.text);
            }
            _ if head.len() < FIELDS_MAX => head.push(fields.next()?),
            _ => return None,
        }
    };
    // Envoy escapes no quotes, and clients choose this field.
    let quoted = fields.rest.strip_prefix(" \"")?;
    let end = quoted.find("\" \"")?;
    let mut rest = Fields::new(&quoted[end + 1..]);
    let mut entry = Entry { format: "envoy", ..Entry::default() };
    entry.set_user_agent(&quoted[..end]);
    entry.set_host(rest.nth(1)?.text);
    entry.set_duration(millis.parse::<f64>().ok()? / 1e3);
    // Only Istio has the peer.
    entry.peer = rest.nth(4).and_then(|field| parse_address(field.text));
    entry.add_forwarded_for(forwarded);
    Some(entry)
}
