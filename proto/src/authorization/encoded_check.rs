//! HOT PATH: encodes a standalone edge's `CheckRequest`, once for all its attempts.

use super::CheckRequestView;
use crate::protobuf::Encoder;

/// More bytes than most requests' attributes have.
const ATTRIBUTES_BYTES: usize = 768;

/// Room for the context extensions of an attempt.
const ATTEMPT_BYTES: usize = 160;

/// The encoded `attributes` of a request.
#[derive(Debug)]
pub struct EncodedCheck(Vec<u8>);

impl EncodedCheck {
    /// Encodes the headers as `header_map`, which keeps repeated lines and their bytes. An edge
    /// sends no body.
    pub fn new(view: &CheckRequestView<'_>) -> Self {
        let mut buffer = Vec::with_capacity(ATTRIBUTES_BYTES);
        let mut attributes = Encoder::new(&mut buffer);
        attributes.message(1, |peer| {
            if !view.source_address.is_empty() {
                peer.message(1, |it| it.message(1, |socket| socket.string(2, view.source_address)));
            }
            peer.string(4, view.principal);
            peer.string(5, view.certificate);
        });
        attributes.message(4, |request| request.message(2, |http| encode_http(http, view)));
        encode_context(&mut attributes, view.context.iter().copied());
        Self(buffer)
    }

    /// The whole message, with further context extensions.
    pub fn to_message<'a>(&self, context: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<u8> {
        let mut buffer = Vec::with_capacity(self.0.len() + ATTEMPT_BYTES);
        Encoder::new(&mut buffer).message(1, |attributes| {
            attributes.raw(&self.0);
            encode_context(attributes, context);
        });
        buffer
    }
}

fn encode_http(http: &mut Encoder<'_>, view: &CheckRequestView<'_>) {
    http.string(2, view.method);
    http.string(4, view.path);
    http.string(5, view.host);
    http.string(6, view.scheme);
    http.message(13, |map| {
        for (name, value) in &view.headers {
            map.message(1, |line| {
                line.string(1, name);
                line.message(3, |bytes| bytes.raw(value));
            });
        }
    });
}

fn encode_context<'a>(
    attributes: &mut Encoder<'_>,
    context: impl Iterator<Item = (&'a str, &'a str)>,
) {
    for (key, value) in context {
        attributes.message(10, |entry| {
            entry.string(1, key);
            entry.string(2, value);
        });
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::authorization::CheckRequest;

    #[test]
    fn both_decoders_read_the_same_request() {
        let long = [0xff; 20_000];
        let full = CheckRequestView {
            method: "GET",
            scheme: "https",
            host: "host",
            path: "/path?query",
            headers: vec![("a", b"1"), ("a", b""), ("b", &long)],
            source_address: "::1",
            principal: "principal",
            certificate: "certificate",
            context: vec![("a", ""), ("b", "2")],
            ..CheckRequestView::default()
        };
        for mut view in [CheckRequestView::default(), full] {
            let bytes = EncodedCheck::new(&view).to_message([("c", "3")].into_iter());
            view.context.push(("c", "3"));
            assert_eq!(CheckRequestView::decode(&bytes).as_ref(), Some(&view));
            let message = CheckRequest::decode(&bytes[..]).unwrap();
            let mut read = CheckRequestView::new(&message).unwrap();
            read.context.sort_unstable();
            assert_eq!(read, view);
        }
    }
}
