//! Outbound proxies from the environment: `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, which curl
//! and most others read.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;

use crate::origin::Origin;

/// Servers that `NO_PROXY` may name.
const EXCEPTIONS_MAX: usize = 1_000;

/// Proxies by the scheme of a URL, and the servers that are reached without one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proxies {
    https: Option<ProxyVar>,
    http: Option<ProxyVar>,
    exceptions: Vec<NoProxyRule>,
}

/// A parsed proxy environment variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ProxyVar {
    pub(super) variable: &'static str,
    /// Or the parse error; bypassing the proxy would defy the operator's intent.
    pub(super) proxy: Result<Proxy, &'static str>,
}

/// A forward proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Proxy {
    pub(super) origin: Origin,
    /// The value of `Proxy-Authorization`. It is marked as sensitive, so `Debug` omits it.
    pub(super) credentials: Option<HeaderValue>,
}

/// Servers that are reached without a proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
struct NoProxyRule {
    hosts: Hosts,
    port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Hosts {
    All,
    Network(IpNet),
    /// A name, and those below it.
    Name(Box<str>),
}

impl Proxies {
    /// Reads the proxy variables. Lower-case names take precedence, as in curl.
    pub fn from_env(variable: impl Fn(&str) -> Option<String>) -> Self {
        let find = |name: &'static str| {
            let set = |name: &str| variable(name).filter(|text| !text.trim().is_empty());
            set(&name.to_ascii_lowercase()).or_else(|| set(name))
        };
        let named = |name| {
            find(name).map(|text| ProxyVar { variable: name, proxy: Proxy::parse(text.trim()) })
        };
        let exceptions = find("NO_PROXY").unwrap_or_default();
        let exceptions = exceptions.split([',', ' ', ';']).filter_map(NoProxyRule::parse);
        Self {
            https: named("HTTPS_PROXY"),
            http: named("HTTP_PROXY"),
            exceptions: exceptions.take(EXCEPTIONS_MAX).collect(),
        }
    }

    /// The proxy to use for a server.
    pub(super) fn find(&self, is_tls: bool, host: &str, port: u16) -> Option<&ProxyVar> {
        let named = if is_tls { &self.https } else { &self.http }.as_ref()?;
        let is_excepted = self.exceptions.iter().any(|exception| exception.matches(host, port));
        (!is_excepted).then_some(named)
    }
}

impl Proxy {
    /// Reads `http://NAME:PASSWORD@HOST:PORT`, of which only the host is needed.
    fn parse(text: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let is_tls = match scheme.to_ascii_lowercase().as_str() {
            "http" => false,
            "https" => true,
            _ => return Err("the proxy URL must start with `http://` or `https://`"),
        };
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let (user, server) = match authority.rsplit_once('@') {
            Some((user, server)) => (Some(user), server),
            None => (None, authority),
        };
        let (host, port) = host_and_port(server).ok_or("the proxy URL has an invalid port")?;
        let is_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte);
        if host.is_empty() || !host.bytes().all(is_host) {
            return Err("the proxy URL has an invalid host");
        }
        let credentials = user.map(basic_auth).transpose()?;
        let port = port.unwrap_or(if is_tls { 443 } else { 80 });
        Ok(Self { origin: Origin { is_tls, host: host.into(), port }, credentials })
    }
}

impl NoProxyRule {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase();
        if let Ok(network) = text.parse() {
            return Some(Self { hosts: Hosts::Network(network), port: None });
        }
        let (host, port) = match text.parse::<IpAddr>() {
            Ok(_) => (text.as_str(), None),
            Err(_) => host_and_port(&text)?,
        };
        let name = host.strip_prefix('*').unwrap_or(host).trim_matches('.');
        let hosts = match host.parse::<IpAddr>() {
            Ok(address) => Hosts::Network(address.into()),
            Err(_) if host == "*" => Hosts::All,
            Err(_) if name.is_empty() => return None,
            Err(_) => Hosts::Name(name.into()),
        };
        Some(Self { hosts, port })
    }

    fn matches(&self, host: &str, port: u16) -> bool {
        let is_host = match &self.hosts {
            Hosts::All => true,
            Hosts::Network(network) => host
                .parse::<IpAddr>()
                .is_ok_and(|address| network.contains(&address.to_canonical())),
            Hosts::Name(name) => {
                let host = host.trim_end_matches('.').to_ascii_lowercase();
                let above = host.strip_suffix(&**name);
                above.is_some_and(|above| above.is_empty() || above.ends_with('.'))
            }
        };
        is_host && self.port.is_none_or(|own| own == port)
    }
}

/// The parts of `HOST:PORT`, `HOST` or `[ADDRESS]:PORT`; `None` for an invalid port.
fn host_and_port(text: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, rest)) => {
            (address, if rest.is_empty() { None } else { Some(rest.strip_prefix(':')?) })
        }
        None => match text.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    Some((host, port.map(str::parse).transpose().ok()?))
}

/// The value of `Proxy-Authorization` for `NAME:PASSWORD`, whose characters may be percent-encoded.
fn basic_auth(user: &str) -> Result<HeaderValue, &'static str> {
    let (name, password) = user.split_once(':').unwrap_or((user, ""));
    let [name, password] =
        [name, password].map(|text| percent_decode_str(text).collect::<Vec<_>>());
    let text = STANDARD.encode([&name[..], b":", &password[..]].concat());
    let mut value = HeaderValue::try_from(format!("Basic {text}"))
        .map_err(|_| "the proxy URL has an invalid user name or password")?;
    value.set_sensitive(true);
    Ok(value)
}
