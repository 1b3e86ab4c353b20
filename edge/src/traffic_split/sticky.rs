//! Session affinity: keeps a sender on one version.

use std::borrow::Cow;
use std::net::IpAddr;

use tollgate_core::route;
use tollgate_core::traffic::ClientId;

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
    /// The key that determines a request's version.
    pub(super) fn key<'a>(&self, sender: &Sender<'a>, random: u64) -> Cow<'a, [u8]> {
        if *self == Self::Nothing {
            return Cow::Owned(random.to_be_bytes().to_vec());
        }
        self.named_key(sender).unwrap_or_else(|| Cow::Owned(address_key(sender.address)))
    }

    /// The client that a rollout's analysis attributes a request to: its affinity key, or else its
    /// identity, or else its address.
    pub(super) fn client(&self, sender: &Sender<'_>) -> ClientId {
        // With `address`, all users of an address get one version, and so count as one.
        let identity = || Self::User.named_key(sender).filter(|_| *self != Self::Address);
        match self.named_key(sender).or_else(identity) {
            Some(key) => ClientId::new(&key, *self != Self::Nothing),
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
            Self::Address | Self::Nothing => None,
        };
        key.filter(|key| !key.is_empty())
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
