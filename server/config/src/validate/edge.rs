//! The section `listeners.edge`: addresses that nobody else has, and what holds for the connections of each.

use std::net::SocketAddr;
use std::path::Path;

use ipnet::IpNet;
use tollgate_auth::network;
use tollgate_edge::{Proxies, ToHttps};

use super::Validator;
use super::forwarding::client_from;
use super::secret::secret;
use crate::document::Trail;
use crate::raw::{self, RawEdgeAddress, RawEdgeListener, RawTls};
use crate::report::excerpt;
use crate::{EdgeToken, Entrance, LogTo, Manners};

/// What can be said of each address.
struct Said<'a> {
    tls: &'a RawTls,
    allow_from: &'a [String],
    proxy_protocol: bool,
    /// Whom this address trusts.
    trusted_proxies: &'a [String],
    redirect_to_https: bool,
    https_port: u64,
}

impl Validator<'_> {
    /// The edge's addresses: the first, if there is one, and what else it has. `taken` are those of other
    /// listeners.
    pub(super) fn edges(
        &mut self,
        raw: &RawEdgeListener,
        mut taken: Vec<(String, SocketAddr)>,
        base_dir: &Path,
    ) -> (Option<SocketAddr>, Vec<(SocketAddr, Entrance)>) {
        let section = Trail::Root.key("listeners");
        let listener = section.key("edge");
        let section = listener.key("others");
        if raw.address.is_empty() || raw.address == raw::OFF {
            if !raw.others.is_empty() && !self.document.is_told(&listener.key("address")) {
                let message = "goes with `address`, which is not set";
                self.issues.push(self.document.issue(&section, message));
            }
            return (None, Vec::new());
        }
        let first = self.free_address(&listener, &raw.address, &taken);
        taken.extend(first.map(|first| ("edge".to_owned(), first)));
        if !self.is_listed(&section, raw.others.len(), raw::EDGE_OTHERS_MAX) {
            return (first, Vec::new());
        }
        let mut others = Vec::new();
        for (index, one) in raw.others.iter().enumerate() {
            let trail = section.index(index);
            let address = self.free_address(&trail, &one.address, &taken);
            let entrance = self.other(&trail, one, raw, base_dir);
            if let Some(address) = address {
                let name = self.document.path(&trail).replacen("listeners.", "", 1);
                taken.push((name, address));
                others.push((address, entrance));
            }
        }
        (first, others)
    }

    /// An address that no other listener has.
    fn free_address(
        &mut self,
        listener: &Trail<'_>,
        text: &str,
        taken: &[(String, SocketAddr)],
    ) -> Option<SocketAddr> {
        let address = self.address(listener, text)?;
        for (name, taken) in taken {
            self.refuse_overlap(listener, address, name, *taken);
        }
        Some(address)
    }

    /// How connections come in at the edge's first address.
    pub(super) fn edge_entrance(
        &mut self,
        listener: &Trail<'_>,
        raw: &RawEdgeListener,
        base_dir: &Path,
    ) -> Entrance {
        let said = Said {
            tls: &raw.tls,
            allow_from: &raw.allow_from,
            proxy_protocol: raw.proxy_protocol,
            trusted_proxies: &raw.trusted_proxies,
            redirect_to_https: raw.redirect_to_https,
            https_port: raw.https_port,
        };
        self.entrance(listener, &said, base_dir)
    }

    fn other(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawEdgeAddress,
        first: &RawEdgeListener,
        base_dir: &Path,
    ) -> Entrance {
        let own = raw.trusted_proxies.as_deref();
        let said = Said {
            tls: &raw.tls,
            allow_from: raw.allow_from.as_deref().unwrap_or(&first.allow_from),
            proxy_protocol: raw.proxy_protocol,
            trusted_proxies: own.unwrap_or(&first.trusted_proxies),
            redirect_to_https: raw.redirect_to_https,
            https_port: raw.https_port,
        };
        let entrance = self.entrance(trail, &said, base_dir);
        let trusted_proxies = own.map(|own| Proxies {
            trusted: self.networks(&trail.key("trusted_proxies"), own),
            client_from: client_from(first.client_address_from),
        });
        Entrance { trusted_proxies, ..entrance }
    }

    fn entrance(&mut self, listener: &Trail<'_>, said: &Said<'_>, base_dir: &Path) -> Entrance {
        let mut refuse = |key: &str, message: &str| {
            self.issues.push(self.document.issue(&listener.key(key), message));
        };
        let is_told = |key| self.document.is_told(&listener.key(key));
        // Further addresses trust those of the first one, if they name none.
        let first = |key| self.document.is_told(&Trail::Root.key("listeners").key("edge").key(key));
        let has_none = said.trusted_proxies.is_empty()
            && !is_told("trusted_proxies")
            && !first("trusted_proxies");
        if said.proxy_protocol && has_none {
            refuse("proxy_protocol", "goes with `trusted_proxies`, which is not set");
        }
        if said.redirect_to_https && !said.tls.cert.is_empty() {
            refuse("redirect_to_https", "is for an address without `tls`; this one has it");
        }
        if said.https_port > 0 && !said.redirect_to_https && !is_told("redirect_to_https") {
            refuse("https_port", "goes with `redirect_to_https`, which is not set");
        }
        let port = self.whole(&listener.key("https_port"), said.https_port, raw::HTTPS_PORT);
        let port = u16::try_from(port).ok().filter(|port| *port > 0);
        // What is wrong with them is told where they are read as a list.
        let proxies = || said.trusted_proxies.iter().filter_map(|text| network(text));
        Entrance {
            tls: self.tls(listener, said.tls, base_dir),
            allow_from: self.allow_from(listener, said.allow_from),
            proxied: said.proxy_protocol.then(|| proxies().collect::<Vec<IpNet>>()),
            trusted_proxies: None,
            to_https: said.redirect_to_https.then(|| ToHttps { port, ..ToHttps::default() }),
        }
    }

    pub(super) fn manners(
        &mut self,
        listener: &Trail<'_>,
        raw: &RawEdgeListener,
        base_dir: &Path,
    ) -> Manners {
        let head_bytes_max = &listener.key("head_bytes_max");
        let mode = self.log_mode(listener, raw);
        Manners {
            head_bytes_max: self.size(head_bytes_max, raw.head_bytes_max, raw::HEAD_BYTES),
            log: match &*raw.access_log {
                "" => None,
                "stdout" => Some(LogTo::Stdout),
                path => Some(LogTo::File { path: base_dir.join(path), mode }),
            },
        }
    }

    /// What an edge apart shows its nodes.
    pub(super) fn edge_token(
        &mut self,
        listener: &Trail<'_>,
        raw: &RawEdgeListener,
        base_dir: &Path,
    ) -> Option<EdgeToken> {
        if raw.decided_by_token.is_empty() {
            return None;
        }
        let token = secret(&raw.decided_by_token, base_dir).and_then(|token| {
            let bearer = [b"Bearer ", &*token].concat();
            EdgeToken::new(&bearer)
                .ok_or_else(|| "is no token: it has control characters".to_owned())
        });
        token
            .map_err(|wrong| {
                let trail = listener.key("decided_by_token");
                self.issues.push(self.document.issue(&trail, wrong));
            })
            .ok()
    }

    /// The most that the mode of the access log may give.
    fn log_mode(&mut self, listener: &Trail<'_>, raw: &RawEdgeListener) -> Option<u32> {
        let text = &*raw.access_log_mode;
        if text.is_empty() {
            return None;
        }
        let mode = u32::from_str_radix(text, 8).ok().filter(|_| text.len() <= 4);
        let message = match mode {
            _ if matches!(&*raw.access_log, "" | "stdout") => {
                "is for a file, and `access_log` names none".to_owned()
            }
            // Without its owner's part, the node could not open it again.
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
