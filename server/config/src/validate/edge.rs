//! Validates `listeners.edge`: non-overlapping addresses and their connection settings.

use std::net::SocketAddr;
use std::path::Path;

use ipnet::IpNet;
use tollgate_auth::parse_network;
use tollgate_edge::{HttpsRedirect, TrustedProxies};

use super::Field;
use super::listeners::{allow_from, listener_address, listener_tls, refuse_overlap};
use super::route_table::client_from;
use super::route_warnings::proxy_networks;
use super::secret::resolve_token;
use crate::raw::lengths::EXTRA_ADDRESSES_MAX;
use crate::raw::{self, RawEdgeAddress, RawEdgeListener, RawTls};
use crate::report::excerpt;
use crate::{BearerToken, EdgeConnectionConfig, EdgeListenerConfig, LogTarget};

/// The per-address settings.
struct AddressOptions<'a> {
    tls: &'a RawTls,
    allow_from: &'a [String],
    proxy_protocol: bool,
    /// Proxies trusted on this address.
    trusted_proxies: &'a [String],
    redirect_to_https: bool,
    https_port: raw::HttpsPort,
}

/// The edge's primary address, if any, and its extra ones. `taken` holds the addresses of other
/// listeners.
pub(super) fn edge_addresses(
    root: &Field<'_>,
    raw: &RawEdgeListener,
    mut taken: Vec<(String, SocketAddr)>,
    base_dir: &Path,
) -> (Option<SocketAddr>, Vec<(SocketAddr, EdgeListenerConfig)>) {
    let section = root.key("listeners");
    let listener = section.key("edge");
    let section = listener.key("additional_addresses");
    if raw.address.is_empty() || raw.address == raw::OFF {
        if !raw.additional_addresses.is_empty() && !listener.key("address").is_reported() {
            section.requires("address");
        }
        return (None, Vec::new());
    }
    let first = free_address(&listener, &raw.address, &taken);
    taken.extend(first.map(|first| ("edge".to_owned(), first)));
    if !section.check_len(raw.additional_addresses.len(), EXTRA_ADDRESSES_MAX) {
        return (first, Vec::new());
    }
    let mut others = Vec::new();
    for (field, one) in section.items(&raw.additional_addresses) {
        let address = free_address(&field, &one.address, &taken);
        let config = extra_listener(&field, one, raw, base_dir);
        if let Some(address) = address {
            let name = field.path().replacen("listeners.", "", 1);
            taken.push((name, address));
            others.push((address, config));
        }
    }
    (first, others)
}

/// An address that no other listener has.
fn free_address(
    listener: &Field<'_>,
    text: &str,
    taken: &[(String, SocketAddr)],
) -> Option<SocketAddr> {
    let address = listener_address(listener, text)?;
    for (name, taken) in taken {
        refuse_overlap(listener, address, name, *taken);
    }
    Some(address)
}

/// The settings of the edge's primary address.
pub(super) fn primary_listener(
    listener: &Field<'_>,
    raw: &RawEdgeListener,
    base_dir: &Path,
) -> EdgeListenerConfig {
    let options = AddressOptions {
        tls: &raw.tls,
        allow_from: &raw.allow_from,
        proxy_protocol: raw.proxy_protocol,
        trusted_proxies: &raw.trusted_proxies,
        redirect_to_https: raw.redirect_to_https,
        https_port: raw.https_port,
    };
    edge_listener(listener, &options, base_dir)
}

fn extra_listener(
    field: &Field<'_>,
    raw: &RawEdgeAddress,
    first: &RawEdgeListener,
    base_dir: &Path,
) -> EdgeListenerConfig {
    let own = raw.trusted_proxies.as_deref();
    let options = AddressOptions {
        tls: &raw.tls,
        allow_from: raw.allow_from.as_deref().unwrap_or(&first.allow_from),
        proxy_protocol: raw.proxy_protocol,
        trusted_proxies: own.unwrap_or(&first.trusted_proxies),
        redirect_to_https: raw.redirect_to_https,
        https_port: raw.https_port,
    };
    let config = edge_listener(field, &options, base_dir);
    let trusted_proxies = own.map(|own| TrustedProxies {
        trusted: proxy_networks(&field.key("trusted_proxies"), own),
        client_from: client_from(first),
    });
    EdgeListenerConfig { trusted_proxies, ..config }
}

fn edge_listener(
    listener: &Field<'_>,
    options: &AddressOptions<'_>,
    base_dir: &Path,
) -> EdgeListenerConfig {
    let is_reported = |key| listener.key(key).is_reported();
    // Further addresses trust those of the first one, if they name none.
    let first = |key: &str| listener.section("listeners").key("edge").key(key).is_reported();
    let has_none = options.trusted_proxies.is_empty()
        && !is_reported("trusted_proxies")
        && !first("trusted_proxies");
    if options.proxy_protocol && has_none {
        listener.key("proxy_protocol").requires("trusted_proxies");
    }
    if options.redirect_to_https && options.tls.is_enabled() {
        listener.key("redirect_to_https").reject(
            "`redirect_to_https` cannot be set on an address with `tls`",
            "redirect from a plain HTTP address: `additional_addresses: [{address: '[::]:80', \
             redirect_to_https: true}]`",
        );
    }
    let port = listener.key("https_port").integer(options.https_port);
    if port > 0 && !options.redirect_to_https && !is_reported("redirect_to_https") {
        listener.key("https_port").requires("redirect_to_https");
    }
    let port = u16::try_from(port).ok().filter(|port| *port > 0);
    // Invalid entries are reported where the list is parsed.
    let proxies = || options.trusted_proxies.iter().filter_map(|text| parse_network(text));
    EdgeListenerConfig {
        tls: listener_tls(listener, options.tls, base_dir),
        allow_from: allow_from(listener, options.allow_from),
        proxy_protocol: options.proxy_protocol.then(|| proxies().collect::<Vec<IpNet>>()),
        trusted_proxies: None,
        to_https: options
            .redirect_to_https
            .then(|| HttpsRedirect { port, ..HttpsRedirect::default() }),
    }
}

pub(super) fn connection_config(
    listener: &Field<'_>,
    raw: &RawEdgeListener,
    base_dir: &Path,
) -> EdgeConnectionConfig {
    let head_bytes_max = &listener.key("max_header_size");
    let mode = log_mode(listener, raw);
    EdgeConnectionConfig {
        head_bytes_max: head_bytes_max.buffer_size(raw.max_header_size.into()),
        log: match &*raw.access_log {
            "" => None,
            "stdout" => Some(LogTarget::Stdout),
            path => Some(LogTarget::File { path: base_dir.join(path), mode }),
        },
    }
}

/// The token that a standalone edge presents to its nodes.
pub(super) fn edge_token(
    listener: &Field<'_>,
    raw: &RawEdgeListener,
    base_dir: &Path,
) -> Option<BearerToken> {
    if raw.decision_token.is_empty() {
        return None;
    }
    listener.key("decision_token").check(resolve_token(listener, &raw.decision_token, base_dir))
}

/// The most permissive mode allowed for the access log.
fn log_mode(listener: &Field<'_>, raw: &RawEdgeListener) -> Option<u32> {
    let text = &*raw.access_log_mode;
    if text.is_empty() {
        return None;
    }
    let mode = u32::from_str_radix(text, 8).ok().filter(|_| text.len() <= 4);
    let message = match mode {
        _ if matches!(&*raw.access_log, "" | "stdout") => {
            "`access_log_mode` requires `access_log` to be a file path".to_owned()
        }
        // Without owner access the node could not reopen it.
        Some(mode) if mode & 0o600 == 0o600 && mode & !0o666 == 0 => return Some(mode),
        _ => format!(
            "invalid `access_log_mode` `{}`: expected octal permissions from `600` to `666`, \
             without execute bits",
            excerpt(text)
        ),
    };
    listener.key("access_log_mode").error(message);
    None
}
