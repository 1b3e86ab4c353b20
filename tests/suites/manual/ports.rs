//! Maps the addresses that a page uses to free local ports.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use tollgate_tests::held_port::HeldPort;

/// Python's server takes its port without a host.
const STAND_IN: &str = "http.server 3000";

/// The real address of each documented port.
pub(super) struct Ports {
    used: BTreeMap<u16, SocketAddr>,
    held: Vec<HeldPort>,
}

impl Ports {
    /// The address of the test's `upstream` stays as it is.
    pub(super) fn new(upstream: SocketAddr) -> Self {
        Self { used: BTreeMap::from([(upstream.port(), upstream)]), held: Vec::new() }
    }

    /// Rewrites each `HOST:PORT` and `":PORT"` to a local address.
    pub(super) fn remap(&mut self, text: &str) -> anyhow::Result<String> {
        let mut rewritten = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once(':') {
            rewritten.push_str(before);
            let is_outside = |letter: char| !(letter.is_alphanumeric() || ".:[]".contains(letter));
            let host = rewritten.rsplit(is_outside).next().unwrap_or_default();
            let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
            let (is_host, start) =
                (host == "localhost" || address.is_ok(), rewritten.len() - host.len());
            let digits = after.find(|letter: char| !letter.is_ascii_digit());
            let (port, next) = after.split_at(digits.unwrap_or(after.len()));
            let is_bare_port = rewritten.ends_with('"') && next.starts_with('"');
            match port.parse() {
                Ok(port) if is_host || is_bare_port => {
                    rewritten.truncate(start);
                    rewritten.push_str(&self.mapped(port)?.to_string());
                }
                _ => rewritten.extend([":", port]),
            }
            rest = next;
        }
        rewritten.push_str(rest);
        if rewritten.contains(STAND_IN) {
            let port = self.mapped(3000)?.port();
            rewritten = rewritten.replace(STAND_IN, &format!("http.server {port}"));
        }
        Ok(rewritten)
    }

    fn mapped(&mut self, port: u16) -> anyhow::Result<SocketAddr> {
        if let Some(address) = self.used.get(&port) {
            return Ok(*address);
        }
        let held = HeldPort::any()?;
        let address = held.address()?;
        self.held.push(held);
        self.used.insert(port, address);
        Ok(address)
    }
}
