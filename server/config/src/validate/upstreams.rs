//! The section `upstreams`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http::uri::{Authority, PathAndQuery};
use rustls::pki_types::ServerName;
use tollgate_edge::{Balance, HealthCheck, HealthCheckKind, Protocol, Service, UpstreamTls};
use tollgate_listen::tls::{ClientTls, KeyPairFiles};

use super::{Validator, is_header_name};
use crate::Component;
use crate::document::KeyPath;
use crate::quantity::HumanDuration;
use crate::raw::{
    ENDPOINTS_MAX, IDLE_MAX, REQUESTS_MAX, RETRIES, RawBalance, RawHealthCheck, RawHealthCheckKind,
    RawProtocol, RawUpstream, RawUpstreamTls, TIMEOUT_MAX, UPSTREAMS_MAX,
};
use crate::report::excerpt;

/// How long past the response timeout a probe's result is awaited.
const PROBE_GRACE: Duration = Duration::from_secs(1);

/// Headers of a health check, which needs few besides a credential.
const HEALTH_HEADERS_MAX: usize = 16;

/// Services by their names.
pub(super) type Services = BTreeMap<String, Arc<Service>>;

impl Validator<'_> {
    pub(super) fn services(
        &mut self,
        raw: &BTreeMap<String, RawUpstream>,
        base_dir: &Path,
    ) -> Services {
        let section = KeyPath::Root.key("upstreams");
        if !self.check_len(&section, raw.len(), UPSTREAMS_MAX) {
            return Services::new();
        }
        let service = |(name, upstream): (&String, &RawUpstream)| {
            let key_path = section.key(name);
            self.check_name(&key_path, name);
            (name.clone(), Arc::new(self.service(&key_path, name, upstream, base_dir)))
        };
        raw.iter().map(service).collect()
    }

    fn service(
        &mut self,
        key_path: &KeyPath<'_>,
        name: &str,
        raw: &RawUpstream,
        base_dir: &Path,
    ) -> Service {
        let endpoints = self.endpoints(&key_path.key("endpoints"), &raw.endpoints, Component::Edge);
        let mut service = Service::new(name, endpoints);
        service.protocol = match raw.protocol {
            RawProtocol::Http1 => Protocol::Http1,
            RawProtocol::Http2 => Protocol::Http2,
        };
        let tls = raw.tls.as_ref();
        service.tls = tls.and_then(|tls| {
            self.upstream_tls(&key_path.key("tls"), tls, service.protocol, base_dir)
        });
        service.balance = self.balance(key_path, raw);
        let is_http1 = raw.protocol == RawProtocol::Http1
            && !self.document.is_reported(&key_path.key("protocol"));
        service.check = raw
            .health
            .as_ref()
            .and_then(|health| self.health_check(&key_path.key("health"), health, is_http1));
        service.connect_timeout =
            self.upstream_timeout(&key_path.key("connect_timeout"), raw.connect_timeout);
        service.response_timeout =
            self.upstream_timeout(&key_path.key("answer_timeout"), raw.answer_timeout);
        let try_max = self.duration(&key_path.key("try_timeout"), raw.try_timeout, TIMEOUT_MAX);
        service.attempt_timeout = (!try_max.is_zero()).then_some(try_max);
        service.idle_max = self.duration(&key_path.key("idle_timeout"), raw.idle_timeout, IDLE_MAX);
        service.forwards_interim = raw.interim_responses;
        let retries = self.integer(&key_path.key("retries"), raw.retries, RETRIES);
        service.retries_max = u32::try_from(retries).unwrap_or(u32::MAX);
        if let Some(breaker) = &raw.breaker {
            // Longer than the endpoint's timeout, or a hanging probe would be counted before it
            // ends.
            let lease = service.connect_timeout + service.response_timeout + PROBE_GRACE;
            service.ejection = self.breaker(&key_path.key("breaker"), breaker, lease);
        }
        let outliers = raw.outliers.as_ref();
        service.outliers =
            outliers.map(|outliers| self.outliers(&key_path.key("outliers"), outliers));
        let max = self.integer(&key_path.key("requests_max"), raw.requests_max, REQUESTS_MAX);
        service.requests_max = u32::try_from(max).ok().filter(|max| *max > 0);
        service
    }

    /// The endpoints, without those whose references have no value.
    pub(super) fn endpoints(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &[String],
        needed_by: Component,
    ) -> Vec<Arc<str>> {
        if raw.is_empty() {
            self.report_section(key_path, "expected one at least, as `HOST:PORT`");
        }
        if !self.check_len(key_path, raw.len(), ENDPOINTS_MAX) {
            return Vec::new();
        }
        let mut endpoints = Vec::new();
        for (index, text) in raw.iter().enumerate() {
            let Some(text) = self.expand_setting(&key_path.index(index), text, needed_by) else {
                continue;
            };
            let authority = text.parse::<Authority>().ok();
            let is_valid = authority.is_some_and(|one| one.port_u16().is_some_and(|port| port > 0))
                && !text.contains('@');
            if !is_valid {
                let message = format!("expected `HOST:PORT`, found \"{}\"", excerpt(&text));
                self.issues.push(self.document.issue(&key_path.index(index), message));
            }
            endpoints.push(text.into());
        }
        endpoints
    }

    fn balance(&mut self, key_path: &KeyPath<'_>, raw: &RawUpstream) -> Balance {
        let is_by_key =
            raw.balance == RawBalance::Hash || self.document.is_reported(&key_path.key("balance"));
        if !(raw.hash_by.is_empty() || is_by_key && is_header_name(&raw.hash_by)) {
            let message = "is the name of a header, and goes with `balance: hash`";
            self.issues.push(self.document.issue(&key_path.key("hash_by"), message));
        }
        match raw.balance {
            RawBalance::Fastest => Balance::Fastest,
            RawBalance::LeastRequests => Balance::LeastRequests,
            RawBalance::RoundRobin => Balance::RoundRobin,
            RawBalance::Hash => Balance::Hash(raw.hash_by.parse().ok()),
        }
    }

    /// `None` if a header has no value, without which every check might fail.
    fn health_check(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawHealthCheck,
        is_http1: bool,
    ) -> Option<HealthCheck> {
        let is_path = raw.path.starts_with('/') && raw.path.parse::<PathAndQuery>().is_ok();
        if raw.by == RawHealthCheckKind::Http && !is_path {
            self.issues
                .push(self.document.issue(&key_path.key("path"), "expected a path, as `/healthz`"));
        }
        if raw.by == RawHealthCheckKind::Grpc && is_http1 {
            let message = "`grpc` goes with `protocol: http2`";
            self.issues.push(self.document.issue(&key_path.key("by"), message));
        }
        let section = key_path.key("headers");
        if raw.by == RawHealthCheckKind::Tcp && !raw.headers.is_empty() {
            self.issues.push(self.document.issue(&section, "`by: tcp` sends no headers"));
        }
        let mut headers = http::HeaderMap::new();
        let fits = self.check_len(&section, raw.headers.len(), HEALTH_HEADERS_MAX);
        let mut is_complete = true;
        for (name, text) in raw.headers.iter().filter(|_| fits) {
            let at = section.key(name);
            match self.editable_header(&at, name).zip(self.header_value(&at, text)) {
                Some((name, value)) => drop(headers.append(name, value)),
                None => is_complete = false,
            }
        }
        let check = HealthCheck {
            headers,
            kind: match raw.by {
                RawHealthCheckKind::Http => HealthCheckKind::Http(raw.path.as_str().into()),
                RawHealthCheckKind::Tcp => HealthCheckKind::Tcp,
                RawHealthCheckKind::Grpc => HealthCheckKind::Grpc,
            },
            interval: self.upstream_timeout(&key_path.key("interval"), raw.interval),
            timeout: self.upstream_timeout(&key_path.key("timeout"), raw.timeout),
        };
        is_complete.then_some(check)
    }

    pub(super) fn upstream_tls(
        &mut self,
        key_path: &KeyPath<'_>,
        raw: &RawUpstreamTls,
        protocol: Protocol,
        base_dir: &Path,
    ) -> Option<UpstreamTls> {
        if raw.cert.is_empty() != raw.key.is_empty() {
            let (key, other) = if raw.cert.is_empty() { ("key", "cert") } else { ("cert", "key") };
            if !self.document.is_reported(&key_path.key(other)) {
                let message = format!("goes with `{other}`, which is not set");
                self.issues.push(self.document.issue(&key_path.key(key), message));
            }
            return None;
        }
        let file = |text: &str| (!text.is_empty()).then(|| base_dir.join(text));
        let (cert, key) = (file(&raw.cert), file(&raw.key));
        let identity = cert.zip(key).map(|(cert, key)| KeyPairFiles { cert, key });
        let files = ClientTls { identity, roots: file(&raw.ca) };
        self.key_files.extend(files.files().cloned());
        let fingerprint = files.fingerprint();
        let mut config = match files.load() {
            Ok(config) => Arc::unwrap_or_clone(config),
            Err(error) => {
                self.issues.push(self.document.issue(key_path, error.to_string()));
                return None;
            }
        };
        let alpn: &[u8] = if protocol == Protocol::Http2 { b"h2" } else { b"http/1.1" };
        config.alpn_protocols = vec![alpn.to_vec()];
        let name = match &*raw.server_name {
            "" => None,
            text => {
                let name = ServerName::try_from(text.to_owned());
                if name.is_err() {
                    let message = format!("expected a DNS name, found \"{}\"", excerpt(text));
                    self.issues.push(self.document.issue(&key_path.key("server_name"), message));
                }
                name.ok()
            }
        };
        Some(UpstreamTls { config: Arc::new(config), name, fingerprint })
    }

    /// A timeout, which must not be zero.
    pub(super) fn upstream_timeout(
        &mut self,
        key_path: &KeyPath<'_>,
        length: HumanDuration,
    ) -> Duration {
        let length = self.duration(key_path, length, TIMEOUT_MAX);
        if length.is_zero() {
            self.issues.push(self.document.issue(key_path, "a timeout of 0 always expires"));
        }
        length
    }
}
