//! The attributes of a request that limits count by.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::Arc;

use tollgate_core::route::{self, HostPattern, Match};

use super::input::LimitInput;
use super::source::{ValueFault, ValueSource};
use crate::{Identity, IdentityField, UnusableClaim};

/// Bits of an IPv6 address that one client has at least: it can choose the others at will.
const IPV6_PREFIX: u32 = 64;

/// Stands in for an unusable claim in a limit that cannot deny. A fallback would be somebody else's
/// counter.
const UNUSABLE: &str = "unusable:";

/// The prefixes of the values under which limits count callers without a client.
pub const FALLBACK_PREFIXES: [&str; 4] = ["ip:", "user:", "jwt:", UNUSABLE];

/// A request attribute that keys a limit.
#[derive(Clone, Debug, PartialEq)]
pub enum LimitAttribute {
    /// The client's address; of IPv6 the first 64 bits.
    Ip,
    /// The user, or else the address.
    User,
    /// The application or customer, or else the user, or else the address.
    Client,
    /// The tier.
    Tier,
    /// The identity's provider.
    Provider,
    /// The route's id.
    Route,
    /// The normalized host; otherwise each spelling and port would get its own bucket.
    Host,
    /// The method.
    Method,
    /// The ID of the API key.
    Key,
    /// A value in the request or its JWT.
    Value(Arc<ValueSource>),
    /// A value that only callers of the decision API and of rate-limit files supply.
    Supplied,
    /// The value that one request has on another route, which it resembles.
    Resolved(Arc<String>),
}

impl LimitAttribute {
    /// The attributes that have no settings, each with its key in a limit's `by`.
    pub const ALL: [(&'static str, Self); 9] = [
        ("ip", Self::Ip),
        ("user", Self::User),
        ("client", Self::Client),
        ("key", Self::Key),
        ("tier", Self::Tier),
        ("provider", Self::Provider),
        ("route", Self::Route),
        ("host", Self::Host),
        ("method", Self::Method),
    ];

    /// Looks up an attribute by key.
    pub fn from_key(key: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|(name, _)| *name == key).map(|(_, attribute)| attribute)
    }

    /// Whether the attribute is available before authentication.
    pub fn is_pre_auth(&self) -> bool {
        match self {
            Self::Value(source) => source.is_pre_auth(),
            other => matches!(other, Self::Ip | Self::Host | Self::Method),
        }
    }

    /// Whether clients choose the value freely, on the route with `matches` or before routing.
    pub fn is_client_controlled(&self, matches: Option<&Match>) -> bool {
        let is_exact = |host: &HostPattern| matches!(host, HostPattern::Exact(_));
        match self {
            Self::Host => {
                matches.is_none_or(|m| m.hosts.is_empty() || !m.hosts.iter().all(is_exact))
            }
            Self::Method => matches.is_none_or(|m| m.methods.is_empty()),
            Self::Value(source) => source.is_client_controlled(matches),
            _ => false,
        }
    }

    /// The identity field from which a counter's `value` was taken, and that field's value.
    pub fn identity_field<'v>(&self, value: &'v str) -> Option<(IdentityField, &'v str)> {
        match self {
            Self::Client if let Some(user) = value.strip_prefix("user:") => {
                Some((IdentityField::User, user))
            }
            Self::Client => Some((IdentityField::Client, value)),
            Self::User => Some((IdentityField::User, value)),
            Self::Tier => (!value.is_empty()).then_some((IdentityField::Tier, value)),
            _ => None,
        }
    }

    /// Whether values that differ in case or encoding share a counter.
    pub fn merges_spellings(&self) -> bool {
        matches!(self, Self::Value(source) if !source.is_exact && source.is_client_controlled(None))
    }

    /// What a request with this value would count as.
    pub fn counted<'v>(&self, value: &'v str) -> Cow<'v, str> {
        match self {
            // An IPv4 address has only one spelling.
            Self::Ip if value.contains(':') => {
                let address = value.strip_suffix("/64").unwrap_or(value);
                address.parse().map_or(Cow::Borrowed(value), |address| ip(Some(address)))
            }
            Self::Host => route::normalize_host(value).unwrap_or(Cow::Borrowed(value)),
            Self::Value(source) => source.counted(value),
            _ => Cow::Borrowed(value),
        }
    }

    /// The value of `key` in a counter, where a tier or provider keeps its oldest name.
    pub fn stored_value<'v>(
        &self,
        renames: &'v crate::Renames,
        key: &str,
        value: &'v str,
    ) -> &'v str {
        match (self, key) {
            (Self::Tier, _) | (_, "tier") => renames.tiers.stored(value),
            (Self::Provider, _) | (_, "provider") => renames.providers.stored(value),
            _ => value,
        }
    }

    /// The unusable claim that would have supplied its value.
    pub(super) fn unusable<'i>(&self, identity: &'i Identity) -> Option<&'i UnusableClaim> {
        identity.unusable.iter().find(|unusable| match (self, unusable.field) {
            (Self::User, IdentityField::User)
            | (Self::Client, IdentityField::Client)
            | (Self::Tier, IdentityField::Tier) => true,
            (Self::Client, IdentityField::User) => identity.client.is_none(),
            _ => false,
        })
    }

    /// The request's value.
    pub(super) fn value<'a>(&'a self, input: &LimitInput<'a>) -> Result<Cow<'a, str>, ValueFault> {
        let LimitInput { request, identity, route, .. } = *input;
        let text = |text: &'a Option<Box<str>>| text.as_deref().map(Cow::Borrowed);
        let ip = || ip(request.source);
        // Fallback values get a prefix to distinguish them.
        let user = || text(&identity.user);
        Ok(match self {
            _ if self.unusable(identity).is_some() => Cow::Borrowed(UNUSABLE),
            Self::Ip => ip(),
            Self::User => match user() {
                Some(user) => apart_from(&["ip:"], user, identity),
                None => format!("ip:{}", ip()).into(),
            },
            Self::Client => text(&identity.client)
                .map(|client| apart_from(&["ip:", "user:"], client, identity))
                .or_else(|| user().map(|user| format!("user:{user}").into()))
                .unwrap_or_else(|| format!("ip:{}", ip()).into()),
            Self::Tier => text(&identity.tier).unwrap_or_default(),
            Self::Provider => Cow::Borrowed(&identity.provider),
            Self::Route => Cow::Borrowed(route),
            Self::Host => {
                route::normalize_host(request.host).unwrap_or(Cow::Borrowed(request.host))
            }
            Self::Method => Cow::Borrowed(request.method),
            Self::Key => text(&identity.key).ok_or(ValueFault::Missing)?,
            Self::Value(source) => return source.value(input),
            Self::Resolved(value) => Cow::Borrowed(value),
            Self::Supplied => return Err(ValueFault::Unavailable),
        })
    }
}

/// Keeps a token's value from naming the counter of a fallback with one of these prefixes. An API
/// key's value stays, because an operator chose it and may use it in the decision API too.
#[inline]
fn apart_from<'a>(fallbacks: &[&str], value: Cow<'a, str>, identity: &Identity) -> Cow<'a, str> {
    const PREFIX: &str = "jwt:";
    let is_taken = value.starts_with(PREFIX) || fallbacks.iter().any(|it| value.starts_with(it));
    if is_taken && identity.claims.is_some() { format!("{PREFIX}{value}").into() } else { value }
}

fn ip(source: Option<IpAddr>) -> Cow<'static, str> {
    let mut text = String::with_capacity(20);
    let written = match source.map(|source| source.to_canonical()) {
        Some(IpAddr::V4(address)) => {
            // Runs per request: a formatter takes three times as long.
            for (at, octet) in address.octets().into_iter().enumerate() {
                text.push_str(if at == 0 { "" } else { "." });
                text.push_str(itoa::Buffer::new().format(octet));
            }
            Ok(())
        }
        Some(IpAddr::V6(address)) => {
            let mask = u128::MAX << (u128::BITS - IPV6_PREFIX);
            let network = std::net::Ipv6Addr::from(address.to_bits() & mask);
            write!(text, "{network}/{IPV6_PREFIX}")
        }
        None => Ok(()),
    };
    // Writing to memory does not fail.
    let _ = written;
    text.into()
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::Wall;

    use super::*;
    use crate::AuthRequest;

    fn value_of(attribute: &LimitAttribute, request: &AuthRequest<'_>, who: &Identity) -> String {
        let input = LimitInput { request, identity: who, route: "r", now: Wall::default() };
        attribute.value(&input).unwrap().into_owned()
    }

    fn value(attribute: &LimitAttribute, source: &str, identity: &Identity) -> String {
        let request = AuthRequest { source: source.parse().ok(), ..AuthRequest::default() };
        value_of(attribute, &request, identity)
    }

    #[test]
    fn missing_identity_uses_fallback_key() {
        let anonymous = Identity::default();
        let user = Identity { user: Some("ann".into()), ..Identity::default() };
        let client = Identity { client: Some("shop".into()), ..user.clone() };
        assert_eq!(value(&LimitAttribute::Client, "10.0.0.1", &client), "shop");
        assert_eq!(value(&LimitAttribute::Client, "10.0.0.1", &user), "user:ann");
        assert_eq!(value(&LimitAttribute::Client, "10.0.0.1", &anonymous), "ip:10.0.0.1");
        assert_eq!(value(&LimitAttribute::User, "10.0.0.1", &user), "ann");
    }

    #[test]
    fn counter_value_names_its_field() {
        let field = |value| LimitAttribute::Client.identity_field(value);
        assert_eq!(field("shop"), Some((IdentityField::Client, "shop")));
        assert_eq!(field("user:ann"), Some((IdentityField::User, "ann")));
        assert_eq!(LimitAttribute::Tier.identity_field(""), None);
    }

    #[test]
    fn unusable_claim_has_no_fallback() {
        let (field, error) = (IdentityField::User, crate::ValueError::Object);
        let unusable = vec![UnusableClaim { field, path: "uid".into(), error }];
        let nobody = Identity { unusable, ..Identity::default() };
        let client = Identity { client: Some("shop".into()), ..nobody.clone() };
        assert_eq!(value(&LimitAttribute::User, "10.0.0.1", &nobody), UNUSABLE);
        assert_eq!(value(&LimitAttribute::Client, "10.0.0.1", &nobody), UNUSABLE);
        assert_eq!(value(&LimitAttribute::Client, "10.0.0.1", &client), "shop");
        assert_eq!(value(&LimitAttribute::Ip, "10.0.0.1", &nobody), "10.0.0.1");
    }

    #[test]
    fn ipv6_is_keyed_by_network() {
        let anonymous = Identity::default();
        for (source, network) in [
            ("2001:db8:1:2:3::4", "2001:db8:1:2::/64"),
            ("2001:db8:1:2:ffff::", "2001:db8:1:2::/64"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("none", ""),
        ] {
            assert_eq!(value(&LimitAttribute::Ip, source, &anonymous), network);
        }
    }

    #[test]
    fn host_spellings_share_one_key() {
        let anonymous = Identity::default();
        for (host, counted) in [
            ("a.shop", "a.shop"),
            ("A.Shop:8443", "a.shop"),
            ("a.shop.", "a.shop"),
            ("[::1]:80", "[::1]"),
            ("no host", "no host"),
            ("", ""),
        ] {
            let request = AuthRequest { host, ..AuthRequest::default() };
            assert_eq!(value_of(&LimitAttribute::Host, &request, &anonymous), counted);
        }
    }
}
