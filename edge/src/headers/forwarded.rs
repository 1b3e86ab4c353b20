//! Whom a request comes from, through however many proxies, and how the next one is told.
//!
//! Only what our own proxies have added is trusted, from the right: whatever stands left of the first
//! stranger, the stranger may have written.
//!
//! A proxy that writes one of `X-Forwarded-For` and `Forwarded` passes the other one on as its client wrote it. Nearly
//! all write the first one, so this one counts where both are there; [`ClientFrom`] is for the others.

use std::net::{IpAddr, SocketAddr};
use std::sync::LazyLock;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use tollgate_core::names::Names;

use super::leave_out;
use super::rfc7239::elements;
use crate::asked::Asked;
use crate::client::Client;
use crate::header_value::value;
use crate::proxies::{ClientFrom, Proxies, Source};

const FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const FORWARDED: HeaderName = HeaderName::from_static("forwarded");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Other forms of the same, of which one is enough; and names under which vendors tell of an address: somebody
/// behind us may believe them.
static OTHERS: LazyLock<Names> = LazyLock::new(|| {
    Names::of([
        "forwarded",
        "true-client-ip",
        "cf-connecting-ip",
        "fastly-client-ip",
        "x-client-ip",
        "x-cluster-client-ip",
        "x-envoy-external-address",
    ])
});

/// What only our own proxies may have said before.
static OF_PROXIES: LazyLock<Names> = LazyLock::new(|| {
    Names::of([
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

/// Proxies that are gone back through, at most.
const HOPS_MAX: usize = 32;

/// What the next one is told of a connection: the same with each of its requests.
#[derive(Clone, Debug)]
pub(crate) struct Came {
    /// The other end; empty for a Unix socket.
    peer: HeaderValue,
    scheme: HeaderValue,
    /// The port that was connected to.
    port: HeaderValue,
}

impl Came {
    pub(crate) fn of(client: &Client) -> Self {
        let peer = client.peer.map(|peer| peer.to_canonical().to_string()).unwrap_or_default();
        let scheme = HeaderValue::from_static(client.scheme());
        Self { peer: value(peer), scheme, port: client.port.into() }
    }
}

impl Source {
    /// Whether a trusted proxy says that the request came to it over `https`.
    pub(crate) fn came_by_https(&self, headers: &HeaderMap) -> bool {
        let header = headers.get(PROTO).map(HeaderValue::as_bytes);
        let proto = match self {
            Self::Connection => None,
            Self::XForwardedFor => header,
            Self::Forwarded { said, is_alone } => {
                let own = said.proto.as_ref().map(String::as_bytes);
                header.filter(|_| !is_alone).or(own)
            }
        };
        // Of several, the first one is what the client spoke.
        let first = proto.and_then(|proto| proto.split(|byte| *byte == b',').next());
        first.is_some_and(|proto| proto.trim_ascii().eq_ignore_ascii_case(b"https"))
    }
}

impl Proxies {
    /// Whether this is one of them.
    pub(crate) fn has(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.trusted.iter().any(|network| network.contains(&address))
    }

    /// Whom a request comes from that `peer` has sent, and who says so.
    pub(crate) fn client(&self, peer: IpAddr, headers: &HeaderMap) -> (IpAddr, Source) {
        let peer = peer.to_canonical();
        if !self.has(peer) {
            return (peer, Source::Connection);
        }
        let name = match self.client_from {
            ClientFrom::Any if headers.contains_key(FOR) => FOR,
            ClientFrom::Any | ClientFrom::Forwarded => FORWARDED,
            ClientFrom::XForwardedFor => FOR,
        };
        let lines = headers.get_all(&name).iter().map(|line| line.to_str().unwrap_or("?"));
        let lines: Vec<_> = lines.collect();
        if name == FOR {
            let hops = lines.iter().rev().flat_map(|line| line.rsplit(','));
            let hops = hops.map(|hop| Some((Some(address(hop.trim())?), ())));
            return (self.first_stranger(peer, hops).0, Source::XForwardedFor);
        }
        let hops = lines.iter().rev().flat_map(|line| elements(line));
        let hops = hops.map(|element| element.map(|one| (one.client, one)));
        let (client, element) = self.first_stranger(peer, hops);
        let is_alone = self.client_from == ClientFrom::Forwarded;
        (client, Source::Forwarded { said: element.unwrap_or_default(), is_alone })
    }

    /// The first address that is none of these proxies, and what was said with it. What cannot be read ends the search:
    /// nobody knows what stands further left.
    fn first_stranger<T>(
        &self,
        peer: IpAddr,
        hops: impl Iterator<Item = Option<(Option<IpAddr>, T)>>,
    ) -> (IpAddr, Option<T>) {
        let (mut client, mut said) = (peer, None);
        for hop in hops.take(HOPS_MAX) {
            let Some((address, with_it)) = hop else { break };
            said = Some(with_it);
            // It may hide the address and say the rest.
            let Some(address) = address else { break };
            client = address;
            if !self.has(client) {
                break;
            }
        }
        (client, said)
    }
}

/// An address as proxies write it: with a port or without, IPv6 with brackets or without.
pub(super) fn address(text: &str) -> Option<IpAddr> {
    let text = text.trim_matches('"');
    let plain = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let bare = || plain.parse::<IpAddr>().ok();
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    bare().or_else(with_port).map(|address| address.to_canonical())
}

/// Tells the next one where a request came from. What a stranger has said of it goes; what one of our own
/// proxies has said stays, and is added to.
pub(crate) fn tell(headers: &mut HeaderMap, came: &Came, asked: &Asked<'_>) {
    let Came { peer, scheme, port } = came;
    let client = match asked.client {
        Some(client) if *asked.source != Source::Connection => value(client.to_string()),
        _ => peer.clone(),
    };
    let (before, said, is_trusted) = match asked.source {
        Source::Connection => (String::new(), None, false),
        Source::XForwardedFor => (lines(headers, &FOR), None, true),
        Source::Forwarded { said, is_alone } => {
            let others = client.to_str().ok().filter(|_| client != *peer);
            (others.unwrap_or_default().to_owned(), Some(said), !is_alone)
        }
    };
    leave_out(headers, |name| OTHERS.has(name) || !is_trusted && OF_PROXIES.has(name));
    headers.insert(REAL_IP, client);
    let all = match &*before {
        "" => peer.clone(),
        before => value([before.as_bytes(), b", ", peer.as_bytes()].concat()),
    };
    headers.insert(FOR, all);
    let proto = said.and_then(|said| HeaderValue::try_from(said.proto.as_ref()?).ok());
    let host = said.and_then(|said| HeaderValue::try_from(said.host.as_ref()?).ok());
    let proto = headers.entry(PROTO).or_insert_with(|| proto.unwrap_or_else(|| scheme.clone()));
    // The port of this connection is that of another scheme, if a proxy came by `https`.
    let port = if proto == "https" && scheme != "https" { &HTTPS_PORT } else { port };
    let host = host.unwrap_or_else(|| asked.authority.clone());
    // A client of HTTP/1.0 may name none.
    if !host.is_empty() {
        headers.entry(HOST).or_insert(host);
    }
    headers.entry(PORT).or_insert_with(|| port.clone());
}

/// Tells the next one which beginning of the path was taken away, behind what proxies before have taken away.
pub(crate) fn tell_prefix(headers: &mut HeaderMap, prefix: &str) {
    let before = lines(headers, &PREFIX);
    let before = before.split(',').map(|prefix| prefix.trim().trim_end_matches('/'));
    headers.insert(PREFIX, value(before.chain([prefix]).collect::<String>()));
}

fn lines(headers: &HeaderMap, name: &HeaderName) -> String {
    let lines = headers.get_all(name).iter().filter_map(|line| line.to_str().ok());
    lines.collect::<Vec<_>>().join(", ")
}
