//! Turns a request's body into the entries of its context that rules read.
//!
//! It does no IO, so that the edge, Envoy's protocols, `Authorize` and `explain` read alike. It
//! refuses nothing itself: a fault travels in the entries, to the rules that need them.

use std::sync::Arc;

use http::HeaderValue;
use serde_json::Value;
use tollgate_core::form::FormType;
use tollgate_core::method_override::Form;
use tollgate_core::request_body::{
    BODY_KEY, BodyFault, FORM_KEY, FORM_METHODS_KEY, MEMBER_KEY, REQUEST_SIZE_KEY, VALUE_BYTES_MAX,
};
use tollgate_core::response::UsageFormat;
use tollgate_core::route::HeaderLookup;
use tollgate_json::{Found, Pointer};
use tollgate_usage::{RequestSize, request_size};

use crate::buffer::{BODY_BYTES_MAX, BufferError, BufferedBody, Encoding};
use crate::headers::BodyHeaders;
use crate::transform::canonical_json_type;

/// The longest form that is read only for its `_method` fields.
const METHODS_BYTES_MAX: u64 = 1 << 20;

/// JavaScript rounds larger integers, and Python does not.
const INTEGER_MAX: f64 = ((1_u64 << 53) - 1) as f64;

/// Reads what one route's rules need of a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BodyReader {
    members: Vec<Member>,
    /// The API whose requests are measured for an estimate.
    size: Option<UsageFormat>,
    reads_methods: bool,
    bytes_max: u64,
}

/// A request's body, as far as its proxy has it.
#[derive(Clone, Copy, Debug)]
pub enum RequestBody<'a> {
    /// All of it; empty if the request has none.
    Whole(&'a [u8]),
    /// There is one, which [`BodyReader::needs_body`] did not ask for.
    Unread,
    /// It exceeds the reader's bound, or the proxy has cut it.
    TooLarge,
}

/// What a reader has found. The values may be secret.
#[derive(Default)]
pub struct BodyReading {
    /// The entries for the request's context.
    pub context: Vec<(Arc<str>, String)>,
    /// The `Content-Type` that the upstream must get, to read the body alike.
    pub content_type: Option<HeaderValue>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Member {
    key: Arc<str>,
    kind: Kind,
    pointer: Pointer,
}

/// The use of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A limit counts by it.
    Key,
    /// A limit counts by it, or by the form's field of that name.
    Field,
    /// An expression reads it.
    Value,
}

/// A body's syntax, by its headers.
enum Format {
    Json(HeaderValue),
    Form(FormType),
}

type Entry = Result<Value, BodyFault>;

impl BodyReader {
    /// The bound for a route that has none.
    pub const DEFAULT_BYTES: u64 = 10 << 20;

    /// A reader of the entries with these keys; `None` if there are none. `usage` is the format of
    /// the route's responses.
    pub fn new<'a>(
        keys: impl IntoIterator<Item = &'a str>,
        usage: Option<UsageFormat>,
        bytes_max: Option<u64>,
    ) -> Option<Self> {
        let bytes_max = bytes_max.unwrap_or(Self::DEFAULT_BYTES).min(BODY_BYTES_MAX);
        let mut reader = Self { members: Vec::new(), size: None, reads_methods: false, bytes_max };
        for key in keys {
            match key {
                REQUEST_SIZE_KEY => reader.size = usage,
                FORM_METHODS_KEY => reader.reads_methods = true,
                _ => reader.members.extend(Member::parse(key)),
            }
        }
        (reader.has_rules() || reader.reads_methods).then_some(reader)
    }

    /// The longest body that is read.
    pub const fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Whether any rule needs the body, beyond a form's `_method`.
    pub const fn has_rules(&self) -> bool {
        !self.members.is_empty() || self.size.is_some()
    }

    /// Whether the bytes of this request's body can change the result.
    pub fn needs_body(&self, method: &str, headers: &dyn HeaderLookup) -> bool {
        let length = headers.header_value("content-length").and_then(|it| it.parse().ok());
        self.format(headers).is_some()
            || length.is_some_and(|length| self.form(method, headers, length).is_some())
    }

    /// Reads a request's body.
    pub fn read(
        &self,
        method: &str,
        headers: &dyn HeaderLookup,
        body: RequestBody<'_>,
    ) -> BodyReading {
        let body = match body {
            RequestBody::Whole(bytes) if bytes.len() as u64 <= self.bytes_max => Ok(bytes),
            RequestBody::Whole(_) | RequestBody::TooLarge => Err(BodyFault::TooLarge),
            RequestBody::Unread => Err(BodyFault::MediaType),
        };
        let mut reading = BodyReading::default();
        let encoding =
            Encoding::parse(&headers.header_value("content-encoding").unwrap_or_default());
        let (entries, size) = match (body, self.format(headers)) {
            (Ok([]), _) => self.read_json(b"", Ok(Encoding::Identity)),
            (Err(fault), _) => self.fail(fault),
            (Ok(_), None) => self.fail(BodyFault::MediaType),
            (Ok(bytes), Some(Format::Form(form))) => self.read_form(&form, bytes),
            (Ok(bytes), Some(Format::Json(content_type))) => {
                reading.content_type = Some(content_type);
                self.read_json(bytes, encoding)
            }
        };
        let is_ignored = ["GET", "HEAD"].iter().any(|it| it.eq_ignore_ascii_case(method));
        let doubt = match body {
            Ok([]) | Err(_) => None,
            Ok(_) if is_ignored => Some(BodyFault::Method),
            Ok(_) => (encoding != Ok(Encoding::Identity)).then_some(BodyFault::Encoding),
        };
        for (member, entry) in self.members.iter().zip(entries) {
            // A key that no upstream finds only spends a counter.
            let entry = doubt.filter(|_| member.kind != Kind::Key).map_or(entry, Err);
            reading.add(Arc::clone(&member.key), entry);
        }
        if self.size.is_some() {
            reading.add(REQUEST_SIZE_KEY.into(), size);
        }
        if self.reads_methods && method == "POST" {
            let methods = body.and_then(|bytes| self.read_methods(headers, bytes));
            reading.add(FORM_METHODS_KEY.into(), methods);
        }
        reading
    }

    /// Like [`Self::read`] for a whole body, which it returns. Other requests need not wait for it.
    pub async fn read_buffered(
        self: &Arc<Self>,
        method: &str,
        headers: &(dyn HeaderLookup + Sync),
        body: BufferedBody,
    ) -> (BodyReading, BufferedBody) {
        let reader = Arc::clone(self);
        let method = method.to_owned();
        let headers = BodyHeaders::new(headers);
        let encoding = Encoding::parse(headers.content_encoding.as_deref().unwrap_or_default());
        let read = move |body: BufferedBody| {
            (reader.read(&method, &headers, RequestBody::Whole(body.as_ref())), body)
        };
        // A body with an unknown encoding is not decoded.
        body.process(encoding.unwrap_or(Encoding::Identity), read).await
    }

    /// `None` if no rule can read a body of this type.
    fn format(&self, headers: &dyn HeaderLookup) -> Option<Format> {
        let sent = headers.header_value("content-type");
        let sent = sent.as_deref().unwrap_or("application/json");
        // Of several lines the first counts, because the upstream gets only that.
        let json = canonical_json_type(sent);
        match json.or_else(|| canonical_json_type(sent.split_once(',')?.0)) {
            Some(content_type) => self.has_rules().then_some(Format::Json(content_type)),
            None if self.members.iter().any(|it| it.kind == Kind::Field) => {
                FormType::parse(sent).map(Format::Form)
            }
            None => None,
        }
    }

    /// The form of a body whose `_method` fields are read.
    fn form(&self, method: &str, headers: &dyn HeaderLookup, length: u64) -> Option<Form> {
        let header = |name| headers.header_value(name).unwrap_or_default();
        let is_read = self.reads_methods
            && method == "POST"
            && length <= METHODS_BYTES_MAX
            && Encoding::parse(&header("content-encoding")) == Ok(Encoding::Identity);
        is_read.then(|| Form::from_content_type(&header("content-type")))?
    }

    fn read_methods(&self, headers: &dyn HeaderLookup, body: &[u8]) -> Entry {
        if body.is_empty() {
            return texts(Some(Vec::new()));
        }
        let content_type = headers.header_value("content-type").unwrap_or_default();
        let form = self.form("POST", headers, body.len() as u64);
        texts(form.map(|form| form.methods(&content_type, body)))
    }

    /// The entries of the members, and that of the size.
    fn read_json(
        &self,
        body: &[u8],
        encoding: Result<Encoding, BufferError>,
    ) -> (Vec<Entry>, Entry) {
        let inflates = self.size.is_some() || self.members.iter().any(|it| it.kind == Kind::Key);
        let inflated;
        let body = match encoding {
            Ok(Encoding::Identity) => body,
            Ok(encoding) if inflates && let Ok(plain) = encoding.decode(body, self.bytes_max) => {
                inflated = plain;
                &inflated
            }
            _ => return self.fail(BodyFault::Encoding),
        };
        let size = self.size.and_then(|format| request_size(format, body)).map(size_texts);
        let text = if body.is_empty() || self.members.is_empty() { b"{}" } else { body };
        let pointers = self.members.iter().map(|member| &member.pointer);
        let entries = match str::from_utf8(text).ok().and_then(|it| Found::search(it, pointers)) {
            Some(all) => self.members.iter().zip(&all).map(|(it, found)| it.entry(found)).collect(),
            None => self.fail(BodyFault::Syntax).0,
        };
        (entries, texts(size))
    }

    fn read_form(&self, form: &FormType, body: &[u8]) -> (Vec<Entry>, Entry) {
        let text = String::from_utf8_lossy(body);
        let fields = form.fields(&text);
        let entry = |member: &Member| {
            let name = member.key.strip_prefix(FORM_KEY).ok_or(BodyFault::MediaType)?;
            let values = fields.as_ref().ok_or(BodyFault::Syntax)?.values(name);
            texts(values.take(VALUE_BYTES_MAX + 1).map(|it| it.map(Into::into)).collect())
        };
        (self.members.iter().map(entry).collect(), Err(BodyFault::MediaType))
    }

    fn fail(&self, fault: BodyFault) -> (Vec<Entry>, Entry) {
        (vec![Err(fault); self.members.len()], Err(fault))
    }
}

impl BodyReading {
    /// The entries as a request's context has them.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.context.iter().map(|(key, value)| (&**key, &**value))
    }

    fn add(&mut self, key: Arc<str>, entry: Entry) {
        self.context.push((key, entry.unwrap_or_else(|fault| fault.name().into()).to_string()));
    }
}

tollgate_core::partial_debug!(BodyReading { content_type, .. });

impl Member {
    fn parse(key: &str) -> Option<Self> {
        let (kind, pointer) = match key.split_at(key.find(':')? + 1) {
            (BODY_KEY, pointer) => (Kind::Key, Pointer::parse(pointer)),
            (MEMBER_KEY, pointer) => (Kind::Value, Pointer::parse(pointer)),
            (FORM_KEY, name) => (Kind::Field, Pointer::from_field(name)),
            _ => return None,
        };
        Some(Self { key: key.into(), kind, pointer: pointer.ok()? })
    }

    fn entry(&self, found: &Found<'_>) -> Entry {
        let is_whole = found.values.len() <= Found::VALUES_MAX;
        if found.is_misshapen {
            return Err(BodyFault::Batch);
        }
        if self.kind != Kind::Value {
            return texts(found.texts().filter(|_| is_whole));
        }
        if found.is_ambiguous {
            return Err(BodyFault::Ambiguous);
        }
        let bytes: usize = found.values.iter().map(|value| value.len()).sum();
        let is_short = is_whole && bytes <= VALUE_BYTES_MAX;
        let values = is_short.then(|| found.values.iter().copied().map(scalar).collect());
        Ok(Value::Array(values.flatten().unwrap_or_else(|| vec![serde_json::json!({})])))
    }
}

/// A value that every parser reads alike.
fn scalar(written: &str) -> Option<Value> {
    if written.is_empty() {
        return Some(Value::Array(Vec::new()));
    }
    if let Ok(number) = written.parse::<f64>() {
        let value = if number.fract() == 0.0 { (number as i64).into() } else { [written].into() };
        return (number.abs() <= INTEGER_MAX).then_some(value);
    }
    // This refuses lone surrogates. Parsers in C stop at NUL.
    match serde_json::from_str(written).ok()? {
        Value::Array(_) | Value::Object(_) => None,
        Value::String(text) if text.contains('\0') => None,
        other => Some(other),
    }
}

/// A list of texts, or `null` if they are unreadable or too long.
fn texts(all: Option<Vec<String>>) -> Entry {
    let bytes = |all: &[String]| all.iter().map(|text| text.len() + 1).sum::<usize>();
    Ok(all.filter(|all| bytes(all) <= VALUE_BYTES_MAX).into())
}

fn size_texts(size: RequestSize) -> Vec<String> {
    let RequestSize { bytes, output_cap, is_cap_binding, choices, model } = size;
    let sign = if is_cap_binding { "" } else { "+" };
    let cap = output_cap.map(|cap| format!("{sign}{cap}")).unwrap_or_default();
    vec![bytes.to_string(), cap, choices.to_string(), model]
}

#[cfg(test)]
#[path = "body_reader_tests.rs"]
mod tests;
