//! HOT PATH: an `AuthorizeRequest` that borrows its texts, from the received bytes or from a message.

use std::collections::BTreeMap;

use super::AuthorizeRequest;
use crate::protobuf::{for_each_field, set_once, string_pair};

/// A borrowed [`AuthorizeRequest`] whose header names are in lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the .proto file holds the words")]
pub struct AuthorizeView<'a> {
    pub route: &'a str,
    pub method: &'a str,
    pub scheme: &'a str,
    pub host: &'a str,
    pub path: &'a str,
    pub headers: Vec<(&'a str, &'a [u8])>,
    pub ip: &'a str,
    pub values: BTreeMap<&'a str, &'a str>,
    pub certificate: &'a str,
    pub can_hold: bool,
    pub can_wait: bool,
    pub include_claims: bool,
    pub attempt: Option<AttemptView<'a>>,
    pub counted: &'a str,
    pub other_path: &'a str,
}

/// A borrowed [`Attempt`](super::Attempt).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the .proto file holds the words")]
pub struct AttemptView<'a> {
    pub session: &'a str,
    pub sequence: u64,
    pub oldest: u64,
    pub is_retry: bool,
}

impl<'a> AuthorizeView<'a> {
    /// Puts the message's header names into lower case, and borrows it.
    pub fn new(message: &'a mut AuthorizeRequest) -> Self {
        message.headers.iter_mut().for_each(|header| header.name.make_ascii_lowercase());
        Self {
            route: &message.route,
            method: &message.method,
            scheme: &message.scheme,
            host: &message.host,
            path: &message.path,
            headers: message.headers.iter().map(|it| (&*it.name, &*it.value)).collect(),
            ip: &message.ip,
            values: message.values.iter().map(|(name, value)| (&**name, &**value)).collect(),
            certificate: &message.certificate,
            can_hold: message.can_hold,
            can_wait: message.can_wait,
            include_claims: message.include_claims,
            attempt: message.attempt.as_ref().map(|it| AttemptView {
                session: &it.session,
                sequence: it.sequence,
                oldest: it.oldest,
                is_retry: it.is_retry,
            }),
            counted: &message.counted,
            other_path: &message.other_path,
        }
    }

    /// Decodes a message. `None` if it is malformed, unusually encoded, or needs [`Self::new`].
    pub fn decode(message: &'a [u8]) -> Option<Self> {
        let mut view = Self { headers: Vec::with_capacity(16), ..Self::default() };
        for_each_field(message, |number, field| {
            match number {
                1 => view.route = field.string()?,
                2 => view.method = field.string()?,
                3 => view.scheme = field.string()?,
                4 => view.host = field.string()?,
                5 => view.path = field.string()?,
                6 => view.headers.push(header(field.bytes()?)?),
                7 => view.ip = field.string()?,
                8 => view.values.extend([string_pair(field.bytes()?)?]),
                9 => view.certificate = field.string()?,
                10 => view.can_hold = field.varint()? != 0,
                11 => view.can_wait = field.varint()? != 0,
                12 => view.include_claims = field.varint()? != 0,
                13 => set_once(&mut view.attempt, attempt(field.bytes()?)?)?,
                14 => view.counted = field.string()?,
                15 => view.other_path = field.string()?,
                _ => {}
            }
            Some(())
        })?;
        Some(view)
    }
}

fn header(message: &[u8]) -> Option<(&str, &[u8])> {
    let (mut name, mut value) = ("", &[][..]);
    for_each_field(message, |number, field| match number {
        1 => field.string().map(|text| name = text),
        2 => field.bytes().map(|bytes| value = bytes),
        _ => Some(()),
    })?;
    let has_uppercase = name.bytes().fold(false, |found, byte| found | byte.is_ascii_uppercase());
    (!has_uppercase).then_some((name, value))
}

fn attempt(message: &[u8]) -> Option<AttemptView<'_>> {
    let mut view = AttemptView::default();
    for_each_field(message, |number, field| match number {
        1 => field.string().map(|text| view.session = text),
        2 => field.varint().map(|number| view.sequence = number),
        3 => field.varint().map(|number| view.oldest = number),
        4 => field.varint().map(|flag| view.is_retry = flag != 0),
        _ => Some(()),
    })?;
    Some(view)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::v1::{Attempt, Header};

    #[test]
    fn every_changed_byte_agrees_with_prost() {
        let [route, method, scheme, host, path, ip, certificate, session] =
            ["a", "b", "c", "d", "e", "f", "g", "h"].map(str::to_owned);
        let message = AuthorizeRequest {
            route,
            method,
            scheme,
            host,
            path,
            ip,
            certificate,
            headers: vec![Header { name: "i".to_owned(), value: vec![0xff] }; 2],
            values: [("j", "k"), ("l", "m")].map(|(name, it)| (name.into(), it.into())).into(),
            can_hold: true,
            can_wait: true,
            include_claims: true,
            attempt: Some(Attempt { session, sequence: 300, oldest: 2, is_retry: true }),
            counted: "n".to_owned(),
            other_path: "o".to_owned(),
        };
        let original = message.encode_to_vec();
        assert!(AuthorizeView::decode(&original).is_some());
        for (at, byte) in (0..original.len()).flat_map(|at| (0..=255).map(move |it| (at, it))) {
            let mut bytes = original.clone();
            bytes[at] = byte;
            if let Some(view) = AuthorizeView::decode(&bytes) {
                let mut message = AuthorizeRequest::decode(&*bytes).unwrap();
                assert_eq!(view, AuthorizeView::new(&mut message), "{bytes:?}");
            }
        }
    }
}
