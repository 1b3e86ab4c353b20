//! Wire-level HTTP/2 tests with conforming and non-conforming clients.
//!
//! The cases follow h2spec and its numbering (release 2.6.0; 2.2.1 lacks only `hpack/2.3.3/2`). As
//! there, a connection close passes with any error code or none.

mod accepted;
mod case;
mod floods;
mod frames;
mod heads;
mod peer;
mod refusals;
mod requests;
mod stalls;
mod streams;
pub(super) mod wire;

use std::collections::BTreeSet;

use self::case::{Case, run_all};
use self::peer::Peer;
use super::fixture::Fixture;

/// Whether a request over HTTP/2 is answered.
pub(super) fn serves_http2(fixture: &Fixture) -> bool {
    let mut peer = Peer::handshake(fixture);
    peer.send(&wire::get(1));
    peer.response_body(1).starts_with("GET / HTTP/1.1")
}

type Cases = fn() -> Vec<Case>;

const ACCEPTED: [Cases; 5] = [
    accepted::streams,
    accepted::bodies_and_heads,
    accepted::other_frames,
    accepted::requests,
    accepted::field_encodings,
];
const STREAMS: [Cases; 4] = [
    streams::connections_and_frames,
    streams::before_and_after_a_request,
    streams::after_the_end,
    streams::numbers_and_errors,
];
const FRAMES: [Cases; 4] =
    [frames::bodies_and_heads, frames::settings_and_pings, frames::windows, frames::continuations];
const REQUESTS: [Cases; 3] = [requests::codes_and_bodies, requests::names, requests::hpack];

fn all(parts: &[Cases]) -> impl Iterator<Item = Case> {
    parts.iter().flat_map(|cases| cases())
}

#[test]
fn valid_client_frames_are_accepted() {
    run_all(all(&ACCEPTED));
}

#[test]
fn stream_state_rules_are_enforced() {
    run_all(all(&STREAMS));
}

#[test]
fn malformed_frames_are_refused() {
    run_all(all(&FRAMES));
}

#[test]
fn malformed_requests_are_refused() {
    run_all(all(&REQUESTS));
}

#[test]
fn every_h2spec_case_appears_once() {
    let every = [&ACCEPTED[..], &STREAMS, &FRAMES, &REQUESTS];
    let every: Vec<_> = every.iter().flat_map(|part| all(part)).map(|one| one.section).collect();
    let sections: BTreeSet<_> = every.iter().collect();
    let count = |part: &str| sections.iter().filter(|section| section.starts_with(part)).count();
    assert_eq!(
        (count("generic/"), count("http2/"), count("hpack/"), every.len()),
        (44, 95, 8, 147)
    );
}
