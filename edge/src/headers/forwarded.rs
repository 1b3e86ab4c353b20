//! Resolves the client address through trusted proxies and sets the `X-Forwarded-*` headers.
//!
//! Only entries added by trusted proxies count, read from the right: anything left of the first
//! untrusted address may be forged.
//!
//! A proxy that writes one of `X-Forwarded-For` and `Forwarded` passes the other one on as its
//! client wrote it. Nearly all write the first one, so this one counts where both are there;
//! [`ClientFrom`] is for the others.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::LazyLock;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use tollgate_core::name_set::NameSet;

use super::remove_if;
use super::rfc7239::elements;
use tollgate_core::address::parse_address;

use crate::client::Downstream;
use crate::header_value::value;
use crate::proxies::{ClientFrom, ClientSource, TrustedProxies};
use crate::request_context::RequestContext;

const FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const FORWARDED: HeaderName = HeaderName::from_static("forwarded");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Redundant and vendor-specific client address headers, which an upstream might trust.
pub(super) static CLIENT_IP_HEADERS: LazyLock<NameSet> = LazyLock::new(|| {
    NameSet::new([
        "forwarded",
        "true-client-ip",
        "cf-connecting-ip",
        "fastly-client-ip",
        "x-client-ip",
        "x-cluster-client-ip",
        "x-envoy-external-address",
    ])
});

/// Headers accepted only from trusted proxies.
pub(super) static TRUSTED_ONLY: LazyLock<NameSet> = LazyLock::new(|| {
    NameSet::new([
        "x-forwarded-prefix",
        "x-forwarded-port",
        "x-forwarded-host",
        "x-forwarded-proto",
        "x-forwarded-client-cert",
        "client-cert",
        "client-cert-chain",
    ])
});

/// The port of `https` for clients of a proxy that names none.
static HTTPS_PORT: HeaderValue = HeaderValue::from_static("443");

/// Maximum proxy hops examined.
const HOPS_MAX: usize = 32;

/// Per-connection values for the forwarding headers.
#[derive(Clone, Debug)]
pub(crate) struct ForwardedInfo {
    /// The other end; empty for a Unix socket.
    peer: HeaderValue,
    scheme: HeaderValue,
    /// The port that was connected to.
    port: HeaderValue,
}

impl ForwardedInfo {
    pub(crate) fn new(client: &Downstream) -> Self {
        let peer = client.peer.map(|peer| peer.to_canonical().to_string()).unwrap_or_default();
        let scheme = HeaderValue::from_static(client.scheme());
        Self { peer: value(peer), scheme, port: client.port.into() }
    }
}

impl ClientSource {
    /// Whether a trusted proxy says that the request came to it over `https`.
    pub(crate) fn is_https(&self, headers: &HeaderMap) -> bool {
        let header = headers.get(PROTO).map(HeaderValue::as_bytes);
        let proto = match self {
            Self::Connection => None,
            Self::XForwardedFor => header,
            Self::Forwarded { element, is_exclusive } => {
                let own = element.proto.as_ref().map(String::as_bytes);
                header.filter(|_| !is_exclusive).or(own)
            }
        };
        // Of several, the first one is what the client spoke.
        let first = proto.and_then(|proto| proto.split(|byte| *byte == b',').next());
        first.is_some_and(|proto| proto.trim_ascii().eq_ignore_ascii_case(b"https"))
    }
}

impl TrustedProxies {
    /// The client behind a peer that has sent these headers.
    pub fn client_behind(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        if !self.contains(peer.to_canonical()) {
            return peer.to_canonical();
        }
        self.resolve_client(peer, &mut headers.clone()).0
    }

    /// The client that these lines of `X-Forwarded-For` name behind a trusted `peer`.
    pub fn forwarded_client<'h>(
        &self,
        peer: IpAddr,
        lines: impl Iterator<Item = &'h [u8]>,
    ) -> IpAddr {
        let lines: Vec<_> = lines.map(String::from_utf8_lossy).collect();
        let hops = lines.iter().rev().flat_map(|line| line.rsplit(','));
        let hops = hops.map(|hop| Some((Some(parse_address(hop.trim())?), ())));
        self.first_untrusted(peer, hops).0
    }

    /// Whether this is one of them.
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.trusted.iter().any(|network| network.contains(&address))
    }

    /// The client address of a request from `peer`, and its source. Removes a
    /// [`ClientFrom::Header`] that an untrusted peer sent, because an upstream may read it too.
    pub(crate) fn resolve_client(
        &self,
        peer: IpAddr,
        headers: &mut HeaderMap,
    ) -> (IpAddr, ClientSource) {
        let peer = peer.to_canonical();
        if !self.contains(peer) {
            if let ClientFrom::Header(name) = &self.client_from {
                headers.remove(name);
            }
            return (peer, ClientSource::Connection);
        }
        let name = match &self.client_from {
            ClientFrom::Header(name) => 'header: {
                // A proxy that appends puts its own value last.
                let last = lossy_lines(headers, name).last();
                let client = last.and_then(|line| parse_address(line.rsplit(',').next()?.trim()));
                let Some(client) = client else { break 'header FOR };
                return (client, ClientSource::XForwardedFor);
            }
            ClientFrom::Any if headers.contains_key(FOR) => FOR,
            ClientFrom::Any | ClientFrom::Forwarded => FORWARDED,
            ClientFrom::XForwardedFor => FOR,
        };
        if name == FOR {
            let lines = headers.get_all(FOR).into_iter().map(HeaderValue::as_bytes);
            return (self.forwarded_client(peer, lines), ClientSource::XForwardedFor);
        }
        let lines: Vec<_> = lossy_lines(headers, &name).collect();
        let hops = lines.iter().rev().flat_map(|line| elements(line));
        let hops = hops.map(|element| element.map(|one| (one.client, one)));
        let (client, element) = self.first_untrusted(peer, hops);
        let is_exclusive = self.client_from == ClientFrom::Forwarded;
        (client, ClientSource::Forwarded { element: element.unwrap_or_default(), is_exclusive })
    }

    /// The first untrusted address and its hop data. An unparsable hop ends the search, since
    /// nothing further left can be trusted.
    fn first_untrusted<T>(
        &self,
        peer: IpAddr,
        hops: impl Iterator<Item = Option<(Option<IpAddr>, T)>>,
    ) -> (IpAddr, Option<T>) {
        let (mut client, mut element) = (peer, None);
        for hop in hops.take(HOPS_MAX) {
            let Some((address, data)) = hop else { break };
            element = Some(data);
            // A hop may obfuscate the address and still give the other fields.
            let Some(address) = address else { break };
            client = address;
            if !self.contains(client) {
                break;
            }
        }
        (client, element)
    }
}

/// Sets the forwarding headers. Values from untrusted peers are dropped; those from trusted proxies
/// are kept and extended.
pub(crate) fn set_headers(headers: &mut HeaderMap, info: &ForwardedInfo, ctx: &RequestContext<'_>) {
    let ForwardedInfo { peer, scheme, port } = info;
    let client = match ctx.client {
        Some(client) if *ctx.source != ClientSource::Connection => value(client.to_string()),
        _ => peer.clone(),
    };
    let (before, element, is_trusted) = match ctx.source {
        ClientSource::Connection => (String::new(), None, false),
        ClientSource::XForwardedFor => (lines(headers, &FOR), None, true),
        ClientSource::Forwarded { element, is_exclusive } => {
            let others = client.to_str().ok().filter(|_| client != *peer);
            (others.unwrap_or_default().to_owned(), Some(element), !is_exclusive)
        }
    };
    remove_if(headers, |name| {
        CLIENT_IP_HEADERS.contains(name) || !is_trusted && TRUSTED_ONLY.contains(name)
    });
    headers.insert(REAL_IP, client);
    let all = match &*before {
        "" => peer.clone(),
        before => value([before.as_bytes(), b", ", peer.as_bytes()].concat()),
    };
    headers.insert(FOR, all);
    let proto =
        element.and_then(|element| HeaderValue::try_from(element.proto.as_ref()?.as_bytes()).ok());
    let host =
        element.and_then(|element| HeaderValue::try_from(element.host.as_ref()?.as_bytes()).ok());
    let proto = headers.entry(PROTO).or_insert_with(|| proto.unwrap_or_else(|| scheme.clone()));
    // The port of this connection is that of another scheme, if a proxy came by `https`.
    let port = if proto == "https" && scheme != "https" { &HTTPS_PORT } else { port };
    let host = host.unwrap_or_else(|| ctx.authority.clone());
    // A client of HTTP/1.0 may name none.
    if !host.is_empty() {
        headers.entry(HOST).or_insert(host);
    }
    headers.entry(PORT).or_insert_with(|| port.clone());
}

/// Appends the stripped path prefix to `X-Forwarded-Prefix`.
pub(crate) fn append_prefix(headers: &mut HeaderMap, prefix: &str) {
    let before = lines(headers, &PREFIX);
    let before = before.split(',').map(|prefix| prefix.trim().trim_end_matches('/'));
    headers.insert(PREFIX, value(before.chain([prefix]).collect::<String>()));
}

fn lines(headers: &HeaderMap, name: &HeaderName) -> String {
    lossy_lines(headers, name).collect::<Vec<_>>().join(", ")
}

/// A proxy appends to the client's line, so a client's invalid bytes must not hide the rest of it.
fn lossy_lines<'h>(
    headers: &'h HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = Cow<'h, str>> + use<'h> {
    headers.get_all(name).into_iter().map(|line| String::from_utf8_lossy(line.as_bytes()))
}
