//! Validates `listeners.edge`: non-overlapping addresses and their connection settings.

use std::net::SocketAddr;
use std::path::Path;

use ipnet::IpNet;
use tollgate_auth::parse_network;
use tollgate_edge::{HttpsRedirect, TrustedProxies};

use super::Validator;
use super::route_table::client_from;
use super::secret::resolve_token;
use crate::document::KeyPath;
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
    https_port: u64,
}

impl Validator<'_> {
    /// The edge's primary address, if any, and its extra ones. `taken` holds the addresses of other
    /// listeners.
    pub(super) fn edge_addresses(
        &mut self,
        raw: &RawEdgeListener,
        mut taken: Vec<(String, SocketAddr)>,
        base_dir: &Path,
    ) -> (Option<SocketAddr>, Vec<(SocketAddr, EdgeListenerConfig)>) {
        let section = KeyPath::Root.key("listeners");
        let listener = section.key("edge");
        let section = listener.key("others");
        if raw.address.is_empty() || raw.address == raw::OFF {
            if !raw.others.is_empty() && !self.document.is_reported(&listener.key("address")) {
                let message = "goes with `address`, which is not set";
                self.issues.push(self.document.issue(&section, message));
            }
            return (None, Vec::new());
        }
        let first = self.free_address(&listener, &raw.address, &taken);
        taken.extend(first.map(|first| ("edge".to_owned(), first)));
        if !self.check_len(&section, raw.others.len(), raw::EXTRA_ADDRESSES_MAX) {
            return (first, Vec::new());
        }
        let mut others = Vec::new();
        for (index, one) in raw.others.iter().enumerate() {
            let key_path = section.index(index);
            let address = self.free_address(&key_path, &one.address, &taken);
            let config = self.extra_listener(&key_path, one, raw, base_dir);
            if let Some(address) = address {
                let name = self.document.path(&key_path).replacen("listeners.", "", 1);
                taken.push((name, address));
                others.push((address, config));
            }
        }
        (first, others)
    }

    /// An address that no other listener has.
    fn free_address(
        &mut self,
        listener: &KeyPath<'_>,
        text: &str,
        taken: &[(String, SocketAddr)],
    ) -> Option<SocketAddr> {
        let address = self.address(listener, text)?;
        for (name, taken) in taken {
            self.refuse_overlap(listener, address, name, *taken);
        }
        Some(address)
    }

    /// The settings of the edge's primary address.
    pub(super) fn primary_listener(
        &mut self,
        listener: &KeyPath<'_>,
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
        self.edge_listener(listener, &options, base_dir)
    }

    fn extra_listener(
        &mut self,
        key_path: &KeyPath<'_>,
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
        let config = self.edge_listener(key_path, &options, base_dir);
        let trusted_proxies = own.map(|own| TrustedProxies {
            trusted: self.proxy_networks(&key_path.key("trusted_proxies"), own),
            client_from: client_from(first.client_address_from),
        });
        EdgeListenerConfig { trusted_proxies, ..config }
    }

    fn edge_listener(
        &mut self,
        listener: &KeyPath<'_>,
        options: &AddressOptions<'_>,
        base_dir: &Path,
    ) -> EdgeListenerConfig {
        let mut refuse = |key: &str, message: &str| {
            self.issues.push(self.document.issue(&listener.key(key), message));
        };
        let is_reported = |key| self.document.is_reported(&listener.key(key));
        // Further addresses trust those of the first one, if they name none.
        let first =
            |key| self.document.is_reported(&KeyPath::Root.key("listeners").key("edge").key(key));
        let has_none = options.trusted_proxies.is_empty()
            && !is_reported("trusted_proxies")
            && !first("trusted_proxies");
        if options.proxy_protocol && has_none {
            refuse("proxy_protocol", "goes with `trusted_proxies`, which is not set");
        }
        if options.redirect_to_https && !options.tls.cert.is_empty() {
            refuse("redirect_to_https", "is for an address without `tls`; this one has it");
        }
        if options.https_port > 0 && !options.redirect_to_https && !is_reported("redirect_to_https")
        {
            refuse("https_port", "goes with `redirect_to_https`, which is not set");
        }
        let port = self.integer(&listener.key("https_port"), options.https_port, raw::HTTPS_PORT);
        let port = u16::try_from(port).ok().filter(|port| *port > 0);
        // Invalid entries are reported where the list is parsed.
        let proxies = || options.trusted_proxies.iter().filter_map(|text| parse_network(text));
        EdgeListenerConfig {
            tls: self.tls(listener, options.tls, base_dir),
            allow_from: self.allow_from(listener, options.allow_from),
            proxy_protocol: options.proxy_protocol.then(|| proxies().collect::<Vec<IpNet>>()),
            trusted_proxies: None,
            to_https: options
                .redirect_to_https
                .then(|| HttpsRedirect { port, ..HttpsRedirect::default() }),
        }
    }

    pub(super) fn connection_config(
        &mut self,
        listener: &KeyPath<'_>,
        raw: &RawEdgeListener,
        base_dir: &Path,
    ) -> EdgeConnectionConfig {
        let head_bytes_max = &listener.key("head_bytes_max");
        let mode = self.log_mode(listener, raw);
        EdgeConnectionConfig {
            head_bytes_max: self.size(head_bytes_max, raw.head_bytes_max, raw::HEAD_BYTES),
            log: match &*raw.access_log {
                "" => None,
                "stdout" => Some(LogTarget::Stdout),
                path => Some(LogTarget::File { path: base_dir.join(path), mode }),
            },
        }
    }

    /// The token that a standalone edge presents to its nodes.
    pub(super) fn edge_token(
        &mut self,
        listener: &KeyPath<'_>,
        raw: &RawEdgeListener,
        base_dir: &Path,
    ) -> Option<BearerToken> {
        if raw.decided_by_token.is_empty() {
            return None;
        }
        resolve_token(&raw.decided_by_token, base_dir)
            .map_err(|error| {
                let key_path = listener.key("decided_by_token");
                self.issues.push(self.document.issue(&key_path, error));
            })
            .ok()
    }

    /// The most permissive mode allowed for the access log.
    fn log_mode(&mut self, listener: &KeyPath<'_>, raw: &RawEdgeListener) -> Option<u32> {
        let text = &*raw.access_log_mode;
        if text.is_empty() {
            return None;
        }
        let mode = u32::from_str_radix(text, 8).ok().filter(|_| text.len() <= 4);
        let message = match mode {
            _ if matches!(&*raw.access_log, "" | "stdout") => {
                "is for a file, and `access_log` names none".to_owned()
            }
            // Without owner access the node could not reopen it.
            Some(mode) if mode & 0o600 == 0o600 && mode & !0o666 == 0 => return Some(mode),
            _ => format!(
                "expected octal digits from \"600\" to \"666\", found \"{}\"",
                excerpt(text)
            ),
        };
        let issue = self.document.issue(&listener.key("access_log_mode"), message);
        self.issues.push(issue);
        None
    }
}
