//! Fuzzes the decoders that borrow from a message, with `prost` as their oracle.
//!
//! Each target panics if its decoder accepts a message that the owned path refuses or reads
//! differently. Declining a message is always right: the owned path then answers it.

use prost::Message as _;
use tollgate_proto::RequestBounds;
use tollgate_proto::authorization::{CheckRequest, CheckRequestView};
use tollgate_proto::ratelimit::{self, RequestView};
use tollgate_proto::rls::RateLimitRequest;
use tollgate_proto::v1::{self, CheckStreamRequest, CheckView, ParsedSubject};

use crate::native_fixture::limit_set;

/// So small that inputs reach each of them.
const BOUNDS: RequestBounds = RequestBounds {
    descriptors_max: 5,
    entries_max: 4,
    domain_bytes_max: 12,
    key_bytes_max: 16,
    value_bytes_max: 140,
};

/// `RateLimitRequest`.
#[expect(clippy::expect_used, reason = "a panic is the finding")]
pub fn rls_view(data: &[u8]) {
    let Some(view) = RequestView::decode(data, &BOUNDS) else { return };
    let message = RateLimitRequest::decode(data).expect("prost decodes it");
    let entries = ratelimit::entries(&message, &BOUNDS).expect("it is within bounds");
    let expected = ratelimit::descriptors(&message, &entries).expect("it is valid");
    let descriptors = view.descriptors();
    let request = view.request(&descriptors);
    assert_eq!(
        (request.domain, request.hits_addend),
        (&*message.domain, message.hits_addend.into())
    );
    assert_eq!(descriptors, expected);
    assert_eq!(view.quota_mode(), message.quota_mode);
}

/// ext_authz's `CheckRequest`.
#[expect(clippy::expect_used, reason = "a panic is the finding")]
pub fn authz_view(data: &[u8]) {
    let Some(mut view) = CheckRequestView::decode(data) else { return };
    let message = CheckRequest::decode(data).expect("prost decodes it");
    let mut expected = CheckRequestView::new(&message).expect("it is complete");
    for view in [&mut view, &mut expected] {
        // Maps have no order. The sort is stable, so the lines of one header keep theirs.
        view.headers.sort_by_key(|(name, _)| *name);
        view.context.sort_unstable();
    }
    assert_eq!(view, expected);
}

/// `CheckStreamRequest`.
#[expect(clippy::expect_used, reason = "a panic is the finding")]
pub fn check_view(data: &[u8]) {
    let Some(view) = CheckView::decode(data, &BOUNDS) else { return };
    let message = CheckStreamRequest::decode(data).expect("prost decodes it");
    let check = message.check.expect("it has a check");
    assert_eq!((view.id, &*check.idempotency_key), (message.id, ""));
    assert_eq!(Ok(view.timeout), v1::timeout(check.timeout.as_ref()));
    let count = view.decision_count();
    let Some(subject) = view.into_subject(limit_set()) else { return };
    let expected = ParsedSubject::parse(check.subject.as_ref(), check.hits, &BOUNDS, limit_set());
    assert_eq!(subject, expected.expect("it is valid"));
    assert_eq!(subject.descriptors().len(), count);
}
