//! HOT PATH: the fields of a `CheckRequest` that a verdict depends on.

use tollgate_core::error_code::ErrorCode;

use super::ignored::{self, check_field};
use super::{Address, CheckRequest, HttpAttributes};
use crate::protobuf::{for_each_field, set_once, string_pair};

tollgate_core::declare_errors! {
    /// The denial reasons for an incomplete check request.
    list REASONS {
        /// Envoy's check request has no `attributes`.
        NO_ATTRIBUTES = 400 "no_attributes",
        /// Envoy's check request describes no HTTP request. Use the HTTP filter, not the network
        /// filter.
        NO_HTTP_REQUEST = 400 "no_http_request",
    }
}

/// Entries of a map that is decoded in place, where finding duplicate keys takes quadratic time.
/// Envoy allows 100 headers by default.
const MAP_ENTRIES_MAX: usize = 128;

/// More headers than most requests have.
const HEADERS_TYPICAL: usize = 24;

/// The attributes of a request that Envoy sends for authorization.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckRequestView<'a> {
    /// The HTTP method.
    pub method: &'a str,
    /// The URL's scheme.
    pub scheme: &'a str,
    /// The authority.
    pub host: &'a str,
    /// The path with its query.
    pub path: &'a str,
    /// The entries of `headers`, unordered, or those of `header_map` if `headers` is empty.
    pub headers: Vec<(&'a str, &'a [u8])>,
    /// The client's IP address as text; empty for another kind of socket.
    pub source_address: &'a str,
    /// The identity in the client's certificate; empty without one.
    pub principal: &'a str,
    /// The client's certificate as percent-encoded PEM; empty unless Envoy is set to include it.
    pub certificate: &'a str,
    /// The context extensions, unordered.
    pub context: Vec<(&'a str, &'a str)>,
    /// The body, if Envoy has `with_request_body`.
    pub body: BodyView<'a>,
}

/// As much of a request's body as Envoy has sent, in one of two forms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BodyView<'a> {
    /// `body`, in which Envoy replaces bytes that are not UTF-8.
    pub text: &'a str,
    /// `raw_body`.
    pub raw: &'a [u8],
    /// The bytes that Envoy has received; -1 if unknown.
    pub size: i64,
}

impl<'a> CheckRequestView<'a> {
    /// Borrows from a decoded message.
    ///
    /// # Errors
    /// A reason code for a message without an HTTP request.
    pub fn new(message: &'a CheckRequest) -> Result<Self, ErrorCode> {
        let attributes = message.attributes.as_ref().ok_or(NO_ATTRIBUTES)?;
        let http = attributes.request.as_ref().and_then(|request| request.http.as_ref());
        let http = http.ok_or(NO_HTTP_REQUEST)?;
        let source = attributes.source.as_ref();
        let address = source.and_then(|source| source.address.as_ref()?.address.as_ref());
        let context = attributes.context_extensions.iter();
        Ok(Self {
            method: &http.method,
            scheme: &http.scheme,
            host: &http.host,
            path: &http.path,
            headers: headers(http),
            source_address: match address {
                Some(Address::SocketAddress(address)) => &address.address,
                _ => "",
            },
            principal: source.map_or("", |source| &source.principal),
            certificate: source.map_or("", |source| &source.certificate),
            context: context.map(|(key, value)| (&**key, &**value)).collect(),
            body: BodyView { text: &http.body, raw: &http.raw_body, size: http.size },
        })
    }

    /// Borrows from an encoded message. `None` if it is malformed, incomplete or unusually encoded:
    /// `prost` and [`Self::new`] then give the verdict.
    pub fn decode(message: &'a [u8]) -> Option<Self> {
        let mut view = Self::default();
        let (mut source, mut request) = (None, None);
        for_each_field(nested(message, 1, &[])??, |number, field| match number {
            1 => set_once(&mut source, field.bytes()?),
            4 => set_once(&mut request, field.bytes()?),
            10 => {
                let (key, value) = string_pair(field.bytes()?)?;
                insert(&mut view.context, key, value)
            }
            _ => check_field(ignored::ATTRIBUTES, number, field),
        })?;
        view.read_source(source.unwrap_or_default())?;
        view.read_http(nested(request?, 2, ignored::REQUEST)??)?;
        Some(view)
    }

    fn read_source(&mut self, peer: &'a [u8]) -> Option<()> {
        let mut address = None;
        for_each_field(peer, |number, field| match number {
            1 => set_once(&mut address, field.bytes()?),
            4 => field.string().map(|principal| self.principal = principal),
            5 => field.string().map(|certificate| self.certificate = certificate),
            _ => check_field(ignored::PEER, number, field),
        })?;
        let mut kind = None;
        for_each_field(address.unwrap_or_default(), |number, field| match number {
            1..=3 => set_once(&mut kind, (number, field)),
            _ => Some(()),
        })?;
        match kind {
            Some((1, socket)) => for_each_field(socket.bytes()?, |number, field| match number {
                2 => field.string().map(|address| self.source_address = address),
                _ => check_field(ignored::SOCKET_ADDRESS, number, field),
            }),
            Some((number, other)) => check_field(ignored::ADDRESS, number, other),
            None => Some(()),
        }
    }

    fn read_http(&mut self, http: &'a [u8]) -> Option<()> {
        let mut header_map = None;
        self.headers.reserve(HEADERS_TYPICAL);
        for_each_field(http, |number, field| {
            match number {
                2 => self.method = field.string()?,
                3 => {
                    let (name, value) = header_entry(field.bytes()?)?;
                    insert(&mut self.headers, name, value)?;
                }
                4 => self.path = field.string()?,
                5 => self.host = field.string()?,
                6 => self.scheme = field.string()?,
                9 => self.body.size = field.varint()?.cast_signed(),
                11 => self.body.text = field.string()?,
                12 => self.body.raw = field.bytes()?,
                13 => set_once(&mut header_map, field.bytes()?)?,
                _ => check_field(ignored::HTTP_REQUEST, number, field)?,
            }
            Some(())
        })?;
        let Some(header_map) = header_map else { return Some(()) };
        // Envoy sends one form or the other.
        if !self.headers.is_empty() {
            return None;
        }
        for_each_field(header_map, |number, field| {
            if number == 1 {
                self.headers.push(header_value(field.bytes()?)?);
            }
            Some(())
        })
    }
}

fn headers(http: &HttpAttributes) -> Vec<(&str, &[u8])> {
    match &http.header_map {
        Some(map) if http.headers.is_empty() => {
            let lines = map.headers.iter();
            lines.map(|line| (&*line.key, raw_or_text(&line.raw_value, &line.value))).collect()
        }
        _ => http.headers.iter().map(|(name, value)| (&**name, value.as_bytes())).collect(),
    }
}

/// Decodes an entry of the map `headers`.
fn header_entry(message: &[u8]) -> Option<(&str, &[u8])> {
    let (mut key, mut value) = ("", &[][..]);
    for_each_field(message, |number, field| {
        match number {
            1 => key = field.string()?,
            2 => value = field.utf8()?,
            _ => {}
        }
        Some(())
    })?;
    Some((key, value))
}

/// Decodes a `HeaderValue`.
fn header_value(message: &[u8]) -> Option<(&str, &[u8])> {
    let (mut key, mut text, mut raw) = ("", "", &[][..]);
    for_each_field(message, |number, field| {
        match number {
            1 => key = field.string()?,
            2 => text = field.string()?,
            3 => raw = field.bytes()?,
            _ => {}
        }
        Some(())
    })?;
    Some((key, raw_or_text(raw, text)))
}

const fn raw_or_text<'a>(raw: &'a [u8], text: &'a str) -> &'a [u8] {
    if raw.is_empty() { text.as_bytes() } else { raw }
}

/// Finds the nested message of one field, if there is one, and checks the other fields.
fn nested(message: &[u8], wanted: u32, others: ignored::Schema) -> Option<Option<&[u8]>> {
    let mut found = None;
    for_each_field(message, |number, field| match number == wanted {
        true => set_once(&mut found, field.bytes()?),
        false => check_field(others, number, field),
    })?;
    Some(found)
}

/// Adds an entry to a map. Declines a duplicate key.
fn insert<'a, V>(map: &mut Vec<(&'a str, V)>, key: &'a str, value: V) -> Option<()> {
    let is_new = map.len() < MAP_ENTRIES_MAX && map.iter().all(|(other, _)| *other != key);
    is_new.then(|| map.push((key, value)))
}
