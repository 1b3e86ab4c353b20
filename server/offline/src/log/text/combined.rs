//! The combined and common formats of nginx, Apache and Traefik:
//!
//! `[HOST] ADDRESS IDENT USER [TIME] "REQUEST" STATUS BYTES "REFERER" "AGENT" "FORWARDED"`
//!
//! The last three fields may be missing. The list of `X-Forwarded-For` may also precede the address,
//! or replace it.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use http::header::{REFERER, USER_AGENT};

use super::fields::Fields;
use crate::log::entry::{Caller, Entry, last_address, present};

static HEADERS: LazyLock<Arc<[Box<str>]>> =
    LazyLock::new(|| ["referer".into(), "user-agent".into()].into());

/// Reads the text before the time, and the fields after the status.
pub(super) fn parse(before: &str, mut fields: Fields<'_>) -> Option<Entry> {
    let end = find_client(before)?.end;
    let (_ident, user) = before[end + 1..].split_once(' ')?;
    let mut entry = Entry { format: "combined", ..Entry::default() };
    read_addresses(&mut entry, &before[..end]);
    if let Some(user) = present(user.trim_end())
        && user != "\"\""
    {
        entry.caller = Some(Box::new(Caller { user: Some(user.into()), ..Caller::default() }));
    }
    let _bytes = fields.next()?;
    if let Some(referer) = fields.next_quoted()
        && let Some(agent) = fields.next_quoted()
    {
        entry.known_headers = Arc::clone(&HEADERS);
        entry.add_header(REFERER, referer);
        entry.add_header(USER_AGENT, agent);
        // Sites append other fields too. Of those with an address, only `$upstream_addr` has a port.
        if let Some(list) = fields.next_quoted()
            && last_address(list).is_some()
            && list.parse::<SocketAddr>().is_err()
        {
            entry.add_forwarded_for(list);
        }
    }
    Some(entry)
}

/// Finds the word that stands for the client in `… ADDRESS IDENT USER `. A prefix can have
/// addresses too, and so can a name that a visitor has chosen.
fn find_client(text: &str) -> Option<Range<usize>> {
    let is_address = |word: &Range<usize>| last_address(&text[word.clone()]).is_some();
    let precedes_dash = |word: &Range<usize>| text[word.end..].starts_with(" - ");
    // Hardly any server looks up the ident.
    if let Some(word) = words(text).find(|word| precedes_dash(word) && is_address(word)) {
        return Some(word);
    }
    let words: Vec<_> = words(text).collect();
    let third_last = words.iter().nth_back(2);
    // Sites add fields after the address. One before a tag such as `nginx:` is syslog's host.
    let is_before_field = |pair: &&[Range<usize>]| !text[pair[1].clone()].ends_with(':');
    let leading = words.windows(2).take(2).filter(is_before_field).map(|pair| &pair[0]);
    if let Some(word) = third_last.into_iter().chain(leading).find(|word| is_address(word)) {
        return Some(word.clone());
    }
    // The server has logged the client's name instead of its address.
    third_last.cloned().filter(precedes_dash)
}

/// The places of the words that a space follows.
fn words(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut start = 0;
    memchr::memchr_iter(b' ', text.as_bytes()).map(move |end| {
        let word = start..end;
        start = end + 1;
        word
    })
}

/// Reads `PREFIX HOST FORWARDED ADDRESS` from its end. Only the address is always there.
fn read_addresses(entry: &mut Entry, text: &str) {
    let (rest, addresses) = split_last_list(text);
    let (mut prefix, mut previous) = split_last_list(rest);
    // A single address without quotes is the server's own.
    if previous.contains([',', '"']) && last_address(previous).is_some() {
        entry.add_forwarded_for(&format!("{}, {addresses}", previous.trim_matches('"')));
        (prefix, previous) = split_last_list(prefix);
    } else {
        entry.add_forwarded_for(addresses.trim_matches('"'));
    }
    // The last word of a prefix can look like a host too, as CRI's `F` and syslog's `nginx:` do.
    let is_host = prefix.is_empty() || previous.contains('.');
    if is_host && !previous.ends_with(':') {
        entry.set_host(previous);
    }
}

/// Splits off the last word, together with the words that commas join to it.
fn split_last_list(text: &str) -> (&str, &str) {
    for at in memchr::memrchr_iter(b' ', text.as_bytes()) {
        if !text[..at].ends_with(',') {
            return (&text[..at], &text[at + 1..]);
        }
    }
    ("", text)
}
