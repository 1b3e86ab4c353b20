//! HOT PATH: the fields of a `CheckResponse` that Tollgate sets, as a message or encoded.

use std::borrow::Cow;

use tollgate_core::limit::headers::is_list;

use super::{
    BoolValue, CheckResponse, DeniedHttpResponse, HeaderAppendAction, HeaderValue,
    HeaderValueOption, HttpResponse, HttpStatus, OkHttpResponse, Status, Struct, Value, ValueKind,
};
use crate::message;
use crate::protobuf::Encoder;

/// A name and its value.
pub type TextPair<'a> = (&'a str, Cow<'a, str>);

/// A verdict for Envoy.
#[derive(Clone, Debug)]
pub struct CheckResponseView<'a> {
    /// Envoy's instructions for the request.
    pub http: HttpResponseView<'a>,
    /// Dynamic metadata; of two with one name, the later counts.
    pub metadata: Vec<TextPair<'a>>,
}

/// Instructs Envoy to forward or deny a request.
#[derive(Clone, Debug)]
pub enum HttpResponseView<'a> {
    /// Envoy forwards the request.
    Ok {
        /// Request headers to overwrite.
        headers: Vec<TextPair<'a>>,
        /// Request headers to remove.
        headers_to_remove: Vec<&'a str>,
        /// Query parameters to remove.
        query_parameters_to_remove: Vec<&'a str>,
        /// Response headers to overwrite, or to [append](is_appended).
        response_headers: Vec<TextPair<'a>>,
    },
    /// Envoy responds itself.
    Denied {
        /// The gRPC code. Envoy allows a request if it is zero.
        code: u8,
        /// The gRPC message.
        message: &'a str,
        /// The HTTP status.
        status: u16,
        /// The response's headers.
        headers: Vec<TextPair<'a>>,
        /// The response's body.
        body: Cow<'a, str>,
    },
}

impl CheckResponseView<'_> {
    /// The owned message.
    pub fn to_message(&self) -> CheckResponse {
        let options = |headers: &[TextPair<'_>]| {
            headers.iter().map(|(name, value)| header_option(name, value, false)).collect()
        };
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let (status, http) = match &self.http {
            HttpResponseView::Ok {
                headers,
                headers_to_remove,
                query_parameters_to_remove,
                response_headers,
            } => {
                let added = response_headers.iter();
                let added =
                    added.map(|(name, value)| header_option(name, value, is_appended(name)));
                let ok = message!(OkHttpResponse {
                    headers: options(headers),
                    headers_to_remove: owned(headers_to_remove),
                    response_headers_to_add: added.collect(),
                    query_parameters_to_remove: owned(query_parameters_to_remove)
                });
                (Status::default(), HttpResponse::OkResponse(ok))
            }
            HttpResponseView::Denied { code, message, status, headers, body } => {
                let denied = message!(DeniedHttpResponse {
                    status: Some(message!(HttpStatus { code: (*status).into() })),
                    headers: options(headers),
                    body: body.to_string(),
                });
                let (code, message) = ((*code).into(), (*message).to_owned());
                let status = message!(Status { code, message, details: Vec::new() });
                (status, HttpResponse::DeniedResponse(denied))
            }
        };
        let text =
            |value: &str| message!(Value { kind: Some(ValueKind::StringValue(value.to_owned())) });
        let fields = self.metadata.iter().map(|(name, value)| ((*name).to_owned(), text(value)));
        let metadata =
            (!self.metadata.is_empty()).then(|| message!(Struct { fields: fields.collect() }));
        message!(CheckResponse {
            status: Some(status),
            http_response: Some(http),
            dynamic_metadata: metadata,
        })
    }

    /// Encodes the same message.
    pub fn encode(&self, response: &mut Encoder<'_>) {
        match &self.http {
            HttpResponseView::Ok {
                headers,
                headers_to_remove,
                query_parameters_to_remove,
                response_headers,
            } => {
                response.message(1, |_| {});
                response.message(3, |ok| {
                    encode_headers(ok, 2, headers, |_| false);
                    headers_to_remove.iter().for_each(|name| ok.present_string(5, name));
                    encode_headers(ok, 6, response_headers, is_appended);
                    query_parameters_to_remove.iter().for_each(|name| ok.present_string(8, name));
                });
            }
            HttpResponseView::Denied { code, message, status, headers, body } => {
                response.message(1, |rpc| {
                    rpc.varint(1, *code);
                    rpc.string(2, message);
                });
                response.message(2, |denied| {
                    denied.message(1, |http| http.varint(1, *status));
                    encode_headers(denied, 2, headers, |_| false);
                    denied.string(3, body);
                });
            }
        }
        if self.metadata.is_empty() {
            return;
        }
        response.message(4, |metadata| {
            for (name, text) in &self.metadata {
                metadata.message(1, |entry| {
                    entry.string(1, name);
                    entry.message(2, |value| value.present_string(3, text));
                });
            }
        });
    }
}

/// Whether a response header of this name joins the upstream's, instead of replacing them.
pub fn is_appended(name: &str) -> bool {
    is_list(name) || name == "set-cookie"
}

/// A header that is appended to the existing one or overwrites it; Envoy reads one of the two
/// flags, depending on its version.
#[expect(deprecated, reason = "Envoy up to 1.40 reads only `append`")]
pub(crate) fn header_option(name: &str, value: &str, appends: bool) -> HeaderValueOption {
    let (key, value) = (name.to_owned(), value.to_owned());
    message!(HeaderValueOption {
        header: Some(message!(HeaderValue { key, value })),
        append: Some(message!(BoolValue { value: appends })),
        append_action: append_action(appends).into(),
        keep_empty_value: false,
    })
}

const fn append_action(appends: bool) -> HeaderAppendAction {
    match appends {
        true => HeaderAppendAction::AppendIfExistsOrAdd,
        false => HeaderAppendAction::OverwriteIfExistsOrAdd,
    }
}

/// Encodes a [`header_option`] for each.
fn encode_headers(
    message: &mut Encoder<'_>,
    number: u32,
    headers: &[TextPair<'_>],
    appends: impl Fn(&str) -> bool,
) {
    for (name, value) in headers {
        let appends = appends(name);
        message.message(number, |option| {
            option.message(1, |header| {
                header.string(1, name);
                header.string(2, value);
            });
            option.message(2, |append| append.varint(1, appends));
            option.varint(3, append_action(appends) as u32);
        });
    }
}
