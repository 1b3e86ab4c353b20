//! Compresses responses (RFC 9110 §8.4): chooses the coding and the responses, and corrects their
//! headers.

mod body;
mod encoder;
#[cfg(test)]
mod tests;

use http::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, IF_NONE_MATCH,
};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Version};
use http_body::Body as _;
use tollgate_runtime::share::Permit;

use self::body::{CompressedBody, CountedEncoder};
pub use self::encoder::Coding;
use crate::entity_tag;
use crate::grpc::GRPC;
use crate::headers::accept_encoding::weight;
use crate::headers::add_vary;
use crate::headers::cache_control::directives;
use crate::response::ResponseBody;
use crate::transform::{essence, has_body, strip_body_headers};

/// A route's compression settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compression {
    /// The codings, the preferred one first.
    pub codings: Box<[Coding]>,
    /// Media types in lower case. One `*` in each stands for any text.
    pub types: Box<[Box<str>]>,
    /// A response that is known to be shorter stays as it is.
    pub bytes_min: u64,
}

/// The result of content negotiation for one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Negotiated {
    coding: Option<Coding>,
    /// Whether the request validates a copy that the edge has compressed.
    has_compressed_copy: bool,
    /// Whether the client can tell a complete body of unknown length from a cut one.
    has_chunks: bool,
}

impl Compression {
    /// Whether a media type is never compressed: its clients need each event at once, or it has
    /// compression of its own.
    pub fn is_excluded(media_type: &str) -> bool {
        media_type == "text/event-stream" || media_type.starts_with(GRPC)
    }

    /// Chooses the coding, and gives the upstream its own entity tags back.
    pub(crate) fn negotiate(
        &self,
        method: &Method,
        version: Version,
        headers: &mut HeaderMap,
    ) -> Negotiated {
        let coding = self.choose(headers).filter(|_| !forbids_transform(headers));
        // Only a copy in this coding may be confirmed: a shared cache also lists the others.
        let has_compressed_copy = coding.filter(|_| method.is_safe()).is_some_and(|coding| {
            entity_tag::restore(headers, &IF_NONE_MATCH, &[coding.tag_suffix()])
        });
        Negotiated { coding, has_compressed_copy, has_chunks: version != Version::HTTP_10 }
    }

    /// The coding with the highest weight; among equals, the route's first.
    fn choose(&self, headers: &HeaderMap) -> Option<Coding> {
        let any = weight(headers, "*");
        let weighted = self.codings.iter().filter_map(|coding| {
            let weight = weight(headers, coding.name()).or(any)?;
            (weight > 0.0).then_some((*coding, weight))
        });
        let (coding, best) = weighted.min_by(|(_, one), (_, other)| other.total_cmp(one))?;
        weight(headers, "identity").is_none_or(|identity| identity <= best).then_some(coding)
    }

    /// Compresses a response, if it and its request allow that. `permit` is for the pool of encoders.
    pub(crate) fn apply(
        &self,
        mut response: Response<ResponseBody>,
        method: &Method,
        negotiated: Negotiated,
        permit: Permit,
    ) -> Response<ResponseBody> {
        let Negotiated { coding, has_compressed_copy, has_chunks } = negotiated;
        if response.status() == StatusCode::NOT_MODIFIED {
            // It has the tag and `Vary` of the copy that it confirms (RFC 9110 §15.4.5).
            add_vary(response.headers_mut(), ACCEPT_ENCODING.as_str());
            if let Some(coding) = coding.filter(|_| has_compressed_copy) {
                strip_body_headers(response.headers_mut());
                entity_tag::weaken(response.headers_mut(), coding.tag_suffix());
            }
            return response;
        }
        if !self.covers(&response) {
            return response;
        }
        add_vary(response.headers_mut(), ACCEPT_ENCODING.as_str());
        let has_content = method != Method::HEAD && !response.body().is_end_stream();
        let length = response.body().size_hint().exact();
        let coding = coding.filter(|_| has_content && (has_chunks || length.is_none()));
        let Some(coding) = coding else { return response };
        // Beyond its share of the encoders, a caller gets the response uncompressed.
        let Some(encoder) = CountedEncoder::new(coding, length, permit) else { return response };
        let headers = response.headers_mut();
        strip_body_headers(headers);
        entity_tag::weaken(headers, coding.tag_suffix());
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
        response.map(|body| ResponseBody::compressed(CompressedBody::new(body, encoder)))
    }

    /// Whether a response is compressed for the clients that accept it.
    fn covers(&self, response: &Response<ResponseBody>) -> bool {
        let (status, headers) = (response.status(), response.headers());
        // The response to `HEAD` has only the header.
        let declared = headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
        let length = declared.or_else(|| response.body().size_hint().exact());
        let is_encoded = headers.get_all(CONTENT_ENCODING).iter().any(|it| it != "identity");
        has_body(status)
            && !status.is_informational()
            && status != StatusCode::PARTIAL_CONTENT
            && length.is_none_or(|length| length >= self.bytes_min)
            && !is_encoded
            && !headers.contains_key(CONTENT_RANGE)
            && !forbids_transform(headers)
            && headers.get(CONTENT_TYPE).is_some_and(|kind| self.lists(&essence(kind)))
    }

    fn lists(&self, media_type: &str) -> bool {
        let matches = |pattern: &str| match pattern.split_once('*') {
            Some((start, end)) => {
                media_type.strip_prefix(start).is_some_and(|it| it.ends_with(end))
            }
            None => pattern == media_type,
        };
        !Self::is_excluded(media_type) && self.types.iter().any(|pattern| matches(pattern))
    }
}

/// Whether a message has `no-transform` (RFC 9111 §5.2.1.6, §5.2.2.6).
fn forbids_transform(headers: &HeaderMap) -> bool {
    directives(headers).any(|directive| directive.eq_ignore_ascii_case("no-transform"))
}
