//! Fuzzes `x-forwarded-client-cert`: a proxy's element appended to client-controlled text.

use std::str;

use tollgate_auth::XfccElement;

/// The element that the nearest proxy adds.
const OURS: &str =
    r#"By=spiffe://prod/gateway;Hash=00;Subject="CN=a,O=\"x\"";URI=spiffe://prod/billing"#;

/// The principal in that element.
const CLIENT: &str = "spiffe://prod/billing";

/// Panics if a client can hide or change the nearest proxy's element, or an element does not
/// round-trip.
pub fn xfcc(data: &[u8]) {
    let Ok(value) = str::from_utf8(data) else {
        return;
    };
    if let Ok(Some(element)) = XfccElement::parse_last(value) {
        let written = element.to_string();
        let read = XfccElement::parse_last(&written);
        let is_empty = written.is_empty();
        assert_eq!(read, Ok((!is_empty).then_some(element)), "{written}");
    }
    let sent = format!("{value},{OURS}");
    if let Ok(found) = XfccElement::parse_last(&sent) {
        let client = found.as_ref().and_then(XfccElement::principal);
        assert_eq!(client, Some(CLIENT), "{sent}");
    }
}
