//! Tells a response that ends by itself from a stream, which a recheck treats differently.

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response};
use http_body::Body as _;

use crate::meter::Meter;
use crate::open_request::ResponseKind;
use crate::response::ResponseBody;

#[inline]
pub(crate) fn response_kind(
    response: &Response<ResponseBody>,
    meter: Option<&Meter>,
) -> ResponseKind {
    if response.body().size_hint().exact().is_some() || meter.is_some_and(Meter::has_estimates) {
        return ResponseKind::Finite;
    }
    let content_type = response.headers().get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    ResponseKind::of_unsized(content_type.unwrap_or_default())
}
