//! Session affinity: keeps a sender on one version.

use std::borrow::Cow;
use std::net::IpAddr;

use tollgate_core::route;
use tollgate_core::traffic::ClientId;

use super::Sender;
use crate::headers::request_id::REQUEST_ID;
use crate::sticky_cookie::StickyCookie;

/// The affinity key. Senders that lack it fall back to their address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Sticky {
    /// The user, or the client that acts for itself.
    #[default]
    User,
    /// The application or customer, or the user who has none.
    Client,
    /// The value of a header.
    Header(Box<str>),
    /// The value of a cookie.
    Cookie(Box<str>),
    /// The value of a cookie that the edge sets.
    SetCookie(StickyCookie),
    /// The address; of IPv6 its /64, in which devices change theirs.
    Address,
    /// No affinity: each request is assigned at random.
    Nothing,
}

impl Sticky {
    /// The key that determines a request's version.
    pub(super) fn key<'a>(&self, sender: &Sender<'a>, random: u64) -> Cow<'a, [u8]> {
        if *self == Self::Nothing {
            return Cow::Owned(random.to_be_bytes().to_vec());
        }
        self.named_key(sender).unwrap_or_else(|| match self {
            // The value that the response will set.
            Self::SetCookie(_) => {
                let id = sender.headers.header_value(REQUEST_ID.as_str()).unwrap_or_default();
                token_key(StickyCookie::token(id.as_bytes()))
            }
            _ => Cow::Owned(address_key(sender.address)),
        })
    }

    /// The client that a rollout's analysis attributes a request to: its affinity key, or else its
    /// identity, or else its address.
    pub(super) fn client(&self, sender: &Sender<'_>) -> ClientId {
        // With `address`, all users of an address get one version, and so count as one.
        let identity = || Self::User.named_key(sender).filter(|_| *self != Self::Address);
        let named = self.named_key(sender);
        // A client that ignores the edge's cookie gets a version at random.
        let is_random = matches!((self, &named), (Self::Nothing, _) | (Self::SetCookie(_), None));
        match named.or_else(identity) {
            Some(key) => ClientId::new(&key, !is_random),
            None => ClientId::new(&address_key(sender.address), *self == Self::Address),
        }
    }

    /// The key in the request's identity or headers, if it has one.
    fn named_key<'a>(&self, sender: &Sender<'a>) -> Option<Cow<'a, [u8]>> {
        let text = |text: &'a str| Cow::Borrowed(text.as_bytes());
        let Sender { user, client, headers, .. } = *sender;
        let key = match self {
            Self::User => user.or(client).map(text),
            Self::Client => client.or(user).map(text),
            Self::Header(name) => headers.header_value(name).map(bytes),
            Self::Cookie(name) => headers.header_value("cookie").and_then(|line| {
                route::cookie(&line, name).map(|value| Cow::Owned(value.as_bytes().to_vec()))
            }),
            Self::SetCookie(cookie) => cookie.read(headers).map(token_key),
            Self::Address | Self::Nothing => None,
        };
        key.filter(|key| !key.is_empty())
    }
}

fn token_key<'a>(token: u64) -> Cow<'a, [u8]> {
    Cow::Owned(token.to_be_bytes().to_vec())
}

fn bytes(text: Cow<'_, str>) -> Cow<'_, [u8]> {
    match text {
        Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
        Cow::Owned(text) => Cow::Owned(text.into_bytes()),
    }
}

fn address_key(address: Option<IpAddr>) -> Vec<u8> {
    match address.map(|address| address.to_canonical()) {
        Some(IpAddr::V4(address)) => address.octets().to_vec(),
        Some(IpAddr::V6(address)) => address.octets()[..8].to_vec(),
        None => Vec::new(),
    }
}
