//! A copy of the headers that describe a body, for work on another thread.

use std::borrow::Cow;

use tollgate_core::route::HeaderLookup;

/// A body's type and encoding, as they were sent.
#[derive(Debug)]
pub(crate) struct BodyHeaders {
    content_type: Option<String>,
    pub(crate) content_encoding: Option<String>,
}

impl BodyHeaders {
    pub(crate) fn new(headers: &dyn HeaderLookup) -> Self {
        Self {
            content_type: headers.header_value("content-type").map(Cow::into_owned),
            content_encoding: headers.header_value("content-encoding").map(Cow::into_owned),
        }
    }
}

impl HeaderLookup for BodyHeaders {
    fn header_value(&self, name: &str) -> Option<Cow<'_, str>> {
        match name {
            "content-type" => self.content_type.as_deref().map(Cow::Borrowed),
            "content-encoding" => self.content_encoding.as_deref().map(Cow::Borrowed),
            _ => None,
        }
    }
}
