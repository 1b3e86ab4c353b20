//! The section `upstreams`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http::uri::{Authority, PathAndQuery};
use rustls::pki_types::ServerName;
use tollgate_edge::{Balance, Check, CheckBy, Protocol, Service, Tls};
use tollgate_listen::tls::{ClientTls, PairFiles};

use super::{Validator, is_header_name};
use crate::document::Trail;
use crate::quantity::Length;
use crate::raw::{
    ENDPOINTS_MAX, IDLE_MAX, REQUESTS_MAX, RETRIES, RawBalance, RawHealth, RawHealthBy, RawSpeaks,
    RawUpstream, RawUpstreamTls, TIMEOUT_MAX, UPSTREAMS_MAX,
};
use crate::report::excerpt;

/// How much longer than an answer may take the result of a probe is waited for.
const LEASE_MORE: Duration = Duration::from_secs(1);

/// Services by their names.
pub(super) type Services = BTreeMap<String, Arc<Service>>;

impl Validator<'_> {
    pub(super) fn services(
        &mut self,
        raw: &BTreeMap<String, RawUpstream>,
        base_dir: &Path,
    ) -> Services {
        let section = Trail::Root.key("upstreams");
        if !self.is_listed(&section, raw.len(), UPSTREAMS_MAX) {
            return Services::new();
        }
        let service = |(name, upstream): (&String, &RawUpstream)| {
            let trail = section.key(name);
            self.is_a_name(&trail, name);
            (name.clone(), Arc::new(self.service(&trail, name, upstream, base_dir)))
        };
        raw.iter().map(service).collect()
    }

    fn service(
        &mut self,
        trail: &Trail<'_>,
        name: &str,
        raw: &RawUpstream,
        base_dir: &Path,
    ) -> Service {
        let endpoints = self.endpoints(&trail.key("endpoints"), &raw.endpoints);
        let mut service = Service::new(name, endpoints);
        service.protocol = match raw.protocol {
            RawSpeaks::Http1 => Protocol::Http1,
            RawSpeaks::Http2 => Protocol::Http2,
        };
        let tls = raw.tls.as_ref();
        service.tls = tls
            .and_then(|tls| self.upstream_tls(&trail.key("tls"), tls, service.protocol, base_dir));
        service.balance = self.balance(trail, raw);
        let is_http1 =
            raw.protocol == RawSpeaks::Http1 && !self.document.is_told(&trail.key("protocol"));
        service.check =
            raw.health.as_ref().map(|health| self.check(&trail.key("health"), health, is_http1));
        service.connect_max =
            self.upstream_timeout(&trail.key("connect_timeout"), raw.connect_timeout);
        service.answer_max =
            self.upstream_timeout(&trail.key("answer_timeout"), raw.answer_timeout);
        let try_max = self.length(&trail.key("try_timeout"), raw.try_timeout, TIMEOUT_MAX);
        service.try_max = (!try_max.is_zero()).then_some(try_max);
        service.idle_max = self.length(&trail.key("idle_timeout"), raw.idle_timeout, IDLE_MAX);
        let retries = self.whole(&trail.key("retries"), raw.retries, RETRIES);
        service.retries_max = u32::try_from(retries).unwrap_or(u32::MAX);
        if let Some(breaker) = &raw.breaker {
            // Longer than a server has to answer: else a probe that hangs would be counted before its end.
            let lease = service.connect_max + service.answer_max + LEASE_MORE;
            service.ejection = self.breaker(&trail.key("breaker"), breaker, lease);
        }
        let outliers = raw.outliers.as_ref();
        service.outliers = outliers.map(|outliers| self.outliers(&trail.key("outliers"), outliers));
        let most = self.whole(&trail.key("requests_max"), raw.requests_max, REQUESTS_MAX);
        service.requests_max = u32::try_from(most).ok().filter(|most| *most > 0);
        service
    }

    fn endpoints(&mut self, trail: &Trail<'_>, raw: &[String]) -> Vec<Arc<str>> {
        if raw.is_empty() {
            self.refuse_whole(trail, "expected one at least, as `HOST:PORT`");
        }
        if !self.is_listed(trail, raw.len(), ENDPOINTS_MAX) {
            return Vec::new();
        }
        for (index, text) in raw.iter().enumerate() {
            let authority = text.parse::<Authority>().ok();
            let is_one = authority.is_some_and(|one| one.port_u16().is_some_and(|port| port > 0))
                && !text.contains('@');
            if !is_one {
                let message = format!("expected `HOST:PORT`, found \"{}\"", excerpt(text));
                self.issues.push(self.document.issue(&trail.index(index), message));
            }
        }
        raw.iter().map(|text| text.as_str().into()).collect()
    }

    fn balance(&mut self, trail: &Trail<'_>, raw: &RawUpstream) -> Balance {
        let is_by_key =
            raw.balance == RawBalance::Hash || self.document.is_told(&trail.key("balance"));
        if !(raw.hash_by.is_empty() || is_by_key && is_header_name(&raw.hash_by)) {
            let message = "is the name of a header, and goes with `balance: hash`";
            self.issues.push(self.document.issue(&trail.key("hash_by"), message));
        }
        match raw.balance {
            RawBalance::Fastest => Balance::Fastest,
            RawBalance::LeastRequests => Balance::LeastRequests,
            RawBalance::RoundRobin => Balance::RoundRobin,
            RawBalance::Hash => Balance::Hash(raw.hash_by.parse().ok()),
        }
    }

    fn check(&mut self, trail: &Trail<'_>, raw: &RawHealth, is_http1: bool) -> Check {
        let is_path = raw.path.starts_with('/') && raw.path.parse::<PathAndQuery>().is_ok();
        if raw.by == RawHealthBy::Http && !is_path {
            self.issues
                .push(self.document.issue(&trail.key("path"), "expected a path, as `/healthz`"));
        }
        if raw.by == RawHealthBy::Grpc && is_http1 {
            let message = "`grpc` goes with `protocol: http2`";
            self.issues.push(self.document.issue(&trail.key("by"), message));
        }
        Check {
            by: match raw.by {
                RawHealthBy::Http => CheckBy::Http(raw.path.as_str().into()),
                RawHealthBy::Tcp => CheckBy::Tcp,
                RawHealthBy::Grpc => CheckBy::Grpc,
            },
            interval: self.upstream_timeout(&trail.key("interval"), raw.interval),
            timeout: self.upstream_timeout(&trail.key("timeout"), raw.timeout),
        }
    }

    fn upstream_tls(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawUpstreamTls,
        protocol: Protocol,
        base_dir: &Path,
    ) -> Option<Tls> {
        if raw.cert.is_empty() != raw.key.is_empty() {
            let (key, other) = if raw.cert.is_empty() { ("key", "cert") } else { ("cert", "key") };
            if !self.document.is_told(&trail.key(other)) {
                let message = format!("goes with `{other}`, which is not set");
                self.issues.push(self.document.issue(&trail.key(key), message));
            }
            return None;
        }
        let file = |text: &str| (!text.is_empty()).then(|| base_dir.join(text));
        let (cert, key) = (file(&raw.cert), file(&raw.key));
        let identity = cert.zip(key).map(|(cert, key)| PairFiles { cert, key });
        let files = ClientTls { identity, roots: file(&raw.ca) };
        self.key_files.extend(files.files().cloned());
        let mark = files.fingerprint();
        let mut config = match files.load() {
            Ok(config) => Arc::unwrap_or_clone(config),
            Err(error) => {
                self.issues.push(self.document.issue(trail, error.to_string()));
                return None;
            }
        };
        let spoken: &[u8] = if protocol == Protocol::Http2 { b"h2" } else { b"http/1.1" };
        config.alpn_protocols = vec![spoken.to_vec()];
        let name = match &*raw.server_name {
            "" => None,
            text => {
                let name = ServerName::try_from(text.to_owned());
                if name.is_err() {
                    let message = format!("expected a DNS name, found \"{}\"", excerpt(text));
                    self.issues.push(self.document.issue(&trail.key("server_name"), message));
                }
                name.ok()
            }
        };
        Some(Tls { config: Arc::new(config), name, mark })
    }

    /// A time that something may take: not none.
    pub(super) fn upstream_timeout(&mut self, trail: &Trail<'_>, length: Length) -> Duration {
        let length = self.length(trail, length, TIMEOUT_MAX);
        if length.is_zero() {
            self.issues.push(self.document.issue(trail, "a timeout of 0 always expires"));
        }
        length
    }
}
