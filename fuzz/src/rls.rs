//! Fuzzes gRPC rate-limit requests: decodes like the decide listener and decides like its adapter.

use prost::Message as _;
use tollgate_proto::message;
use tollgate_proto::rls::RateLimitRequest;
use tollgate_proto::rls::rate_limit_descriptor::Entry;
use tollgate_proto::rls::{RateLimitDescriptor, RateLimitResponse};

use crate::fixture::{Fixture, SETUPS, message_bytes_max};
use crate::repeat;

/// A domain of the rules in which one honest client counts.
const HONEST: &str = "honest";

/// Panics if the message is answered with anything but a decision that its limits allow, or one of
/// the errors; if the decision depends on the time or the secret; or if it moves a counter of
/// another domain.
pub fn rls(data: &[u8]) {
    if data.len() > message_bytes_max() {
        return;
    }
    let Ok(request) = RateLimitRequest::decode(data) else {
        return;
    };
    let fixtures = SETUPS.map(Fixture::rich);
    let before = honest_remaining(&fixtures[0]);
    repeat::send([&fixtures[0], &fixtures[1]], &request);
    if request.domain != HONEST {
        assert_eq!(honest_remaining(&fixtures[0]) + 1, before, "another domain's counter moved");
    }
    if let Ok(response) = fixtures[0].call(&request) {
        let read = RateLimitResponse::decode(&*response.encode_to_vec());
        assert_eq!(read.as_ref(), Ok(&response));
    }
}

/// Spends one hit of the honest client and returns what is left.
fn honest_remaining(fixture: &Fixture) -> u32 {
    let entry = message!(Entry { key: "client".to_owned(), value: "honest".to_owned() });
    let descriptor = message!(RateLimitDescriptor { entries: vec![entry] });
    let domain = HONEST.to_owned();
    let request =
        message!(RateLimitRequest { domain, descriptors: vec![descriptor], hits_addend: 0 });
    let result = fixture.call(&request);
    assert!(result.is_ok(), "{result:?}");
    result
        .map(|result| result.statuses.first().map_or(0, |status| status.limit_remaining))
        .unwrap_or(0)
}
