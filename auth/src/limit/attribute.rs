//! The attributes of a request that limits count by.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use tollgate_core::route::{self, HostPattern, Match};

use super::input::LimitInput;
use super::source::{ValueFault, ValueSource};
use crate::{Identity, IdentityField, UnusableClaim};

/// Stands in for an unusable claim in a limit that cannot deny. A fallback would be somebody else's
/// counter.
const UNUSABLE: &str = "unusable:";

/// The prefixes of the values under which limits count callers without a client.
pub const FALLBACK_PREFIXES: [&str; 5] = ["ip:", "user:", "provider:", "jwt:", UNUSABLE];

/// The prefixes of the values under which limits count authenticated callers without a user.
pub const USER_FALLBACK_PREFIXES: [&str; 2] = ["client:", "provider:"];

/// A request attribute that keys a limit.
#[derive(Clone, Debug, PartialEq)]
pub enum LimitAttribute {
    /// The client's address; of IPv6 the first 64 bits.
    Ip,
    /// The user, or else the client. Only an anonymous caller counts by its address.
    User,
    /// The application or customer, or else the user. Only an anonymous caller counts by its address.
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
            Self::User if let Some(client) = value.strip_prefix("client:") => {
                Some((IdentityField::Client, client))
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
            (Self::User, IdentityField::Client) => identity.user.is_none(),
            _ => false,
        })
    }

    /// The request's value.
    pub(super) fn value<'a>(&'a self, input: &LimitInput<'a>) -> Result<Cow<'a, str>, ValueFault> {
        let LimitInput { request, identity, route, .. } = *input;
        let text = |text: &'a Option<Box<str>>| text.as_deref().map(Cow::Borrowed);
        Ok(match self {
            _ if self.unusable(identity).is_some() => Cow::Borrowed(UNUSABLE),
            Self::Ip => ip(request.source),
            // Fallback values get a prefix to distinguish them.
            Self::User => match (&identity.user, &identity.client) {
                (Some(user), _) => apart_from(&["ip:", "client:", "provider:"], user, identity),
                (None, Some(client)) => ["client:", client].concat().into(),
                (None, None) => nameless(identity, request.source).into(),
            },
            Self::Client => match (&identity.client, &identity.user) {
                (Some(client), _) => apart_from(&["ip:", "user:", "provider:"], client, identity),
                (None, Some(user)) => ["user:", user].concat().into(),
                (None, None) => nameless(identity, request.source).into(),
            },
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

/// Keeps a third party's value from naming the counter of a fallback with one of these prefixes. An
/// API key's value stays, because an operator chose it and may use it in the decision API too.
#[inline]
fn apart_from<'a>(fallbacks: &[&str], value: &'a str, identity: &Identity) -> Cow<'a, str> {
    const PREFIX: &str = "jwt:";
    let is_taken = value.starts_with(PREFIX) || fallbacks.iter().any(|it| value.starts_with(it));
    if is_taken
        && (identity.claims.is_some() || identity.key.is_none() && identity.subject().is_some())
    {
        return [PREFIX, value].concat().into();
    }
    value.into()
}

/// The value of a caller with neither a user nor a client. By its address, an authenticated caller
/// would spend its neighbours' quota, and get a fresh one from each further address.
fn nameless(identity: &Identity, source: Option<IpAddr>) -> String {
    let provider = &*identity.provider;
    if identity.is_anonymous || provider.is_empty() {
        return ["ip:", &ip(source)].concat();
    }
    match identity.subject() {
        Some(subject) => ["provider:", provider, ":", subject].concat(),
        None => ["provider:", provider].concat(),
    }
}

fn ip(source: Option<IpAddr>) -> Cow<'static, str> {
    let mut text = String::with_capacity(20);
    match source.map(|source| source.to_canonical()) {
        Some(IpAddr::V4(address)) => {
            // Runs per request: a formatter takes three times as long.
            for (at, octet) in address.octets().into_iter().enumerate() {
                text.push_str(if at == 0 { "" } else { "." });
                text.push_str(itoa::Buffer::new().format(octet));
            }
        }
        Some(network) => text.push_str(&tollgate_core::address::counted(network)),
        None => {}
    }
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
    fn authenticated_caller_never_counts_by_address() {
        let nameless = Identity { provider: "corp".into(), ..Identity::default() };
        let client = Identity { client: Some("shop".into()), ..nameless.clone() };
        let proof = crate::Proof::Certificate(crate::CertificateProof::new("web", "", false));
        let certified = Identity { proof, ..nameless.clone() };
        let namesake = Identity { user: Some("client:shop".into()), ..certified.clone() };
        assert_eq!(value(&LimitAttribute::User, "10.0.0.1", &client), "client:shop");
        assert_eq!(value(&LimitAttribute::User, "10.0.0.1", &namesake), "jwt:client:shop");
        for attribute in [LimitAttribute::User, LimitAttribute::Client] {
            assert_eq!(value(&attribute, "10.0.0.1", &nameless), "provider:corp");
            assert_eq!(value(&attribute, "10.0.0.1", &certified), "provider:corp:web");
            assert_eq!(value(&attribute, "10.0.0.1", &Identity::anonymous(None)), "ip:10.0.0.1");
        }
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
