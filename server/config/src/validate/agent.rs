//! Validates `agent`.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use tollgate_edge::{Protocol, Service};

use super::Validator;
use super::secret::{check_reference, resolve_token};
use crate::document::KeyPath;
use crate::raw::{self, RawAgent};
use crate::{Agent, Component};

impl Validator<'_> {
    pub(super) fn agent(&mut self, raw: &RawAgent, base_dir: &Path) -> Agent {
        let section = KeyPath::Root.key("agent");
        let endpoints = match raw.nodes.is_empty() {
            true => Vec::new(),
            false => self.endpoints(&section.key("nodes"), &raw.nodes, Component::Agent),
        };
        let mut nodes = Service::new("nodes", endpoints);
        nodes.protocol = Protocol::Http2;
        nodes.tls = raw
            .tls
            .as_ref()
            .and_then(|tls| self.upstream_tls(&section.key("tls"), tls, Protocol::Http2, base_dir));
        let address = self.address(&section, &raw.address);
        if address.is_some_and(|address| !address.ip().to_canonical().is_loopback()) {
            let message = "an agent checks no caller's credentials, so it listens only on loopback";
            let issue = self.document.issue(&section.key("address"), message);
            self.issues.push(issue.with_help("use `127.0.0.1:8081`, or `agent.socket`"));
        }
        let admin = self.address(&section.key("admin"), &raw.admin.address);
        let token = Some(&*raw.token).filter(|token| !token.is_empty());
        if let Some(Err(message)) = token.map(check_reference) {
            self.issues.push(self.document.issue(&section.key("token"), message));
        }
        let key_path = section.key("max_staleness");
        let staleness_max = self.duration(&key_path, raw.max_staleness, raw::STALENESS_MAX);
        // The stand-in for an invalid address is never used: the issue is recorded.
        let unused = SocketAddr::from(([127, 0, 0, 1], 0));
        Agent {
            nodes: Arc::new(nodes),
            token: token.map(|token| resolve_token(token, base_dir)).transpose(),
            address: address.unwrap_or(unused),
            socket: self.socket(&section, &raw.socket, base_dir),
            admin: admin.unwrap_or(unused),
            grants_leases: raw.grant_leases,
            staleness_max: (!staleness_max.is_zero()).then_some(staleness_max),
        }
    }
}
