//! Session affinity: keeps a sender on one version.

use std::borrow::Cow;
use std::net::IpAddr;

use tollgate_core::route;

use super::Sender;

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
    /// The address; of IPv6 its /64, in which devices change theirs.
    Address,
    /// No affinity: each request is assigned at random.
    Nothing,
}

impl Sticky {
    /// What a request's version depends on.
    pub(super) fn key<'a>(&self, sender: &Sender<'a>, random: u64) -> Cow<'a, [u8]> {
        let text = |text: &'a str| Cow::Borrowed(text.as_bytes());
        let Sender { user, client, address, headers, .. } = *sender;
        let key = match self {
            Self::User => user.or(client).map(text),
            Self::Client => client.or(user).map(text),
            Self::Header(name) => headers.header_value(name).map(bytes),
            Self::Cookie(name) => headers.header_value("cookie").and_then(|line| {
                route::cookie(&line, name).map(|value| Cow::Owned(value.as_bytes().to_vec()))
            }),
            Self::Address => None,
            Self::Nothing => return Cow::Owned(random.to_be_bytes().to_vec()),
        };
        key.filter(|key| !key.is_empty()).unwrap_or_else(|| Cow::Owned(address_key(address)))
    }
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
