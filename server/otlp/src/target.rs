//! One signal's collector, from the variables `OTEL_EXPORTER_OTLP_*`.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use tollgate_listen::tls::{ClientTls, KeyPairFiles};

use crate::variables::{Variables, list};

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Headers of an export.
const HEADERS_MAX: usize = 64;

tollgate_core::named_enum! {
    /// A kind of telemetry.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) enum Signal {
        Traces = "traces",
        Metrics = "metrics",
    }
}

impl Signal {
    const fn grpc_path(self) -> &'static str {
        match self {
            Self::Traces => "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
            Self::Metrics => "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
        }
    }

    /// The variable `OTEL_EXPORTER_OTLP_{SIGNAL}_{key}`.
    pub(crate) fn variable(self, key: &str) -> String {
        format!("OTEL_EXPORTER_OTLP_{}_{key}", self.name().to_ascii_uppercase())
    }

    /// The name of that variable if it is set, else of the one for all signals.
    fn choose(self, variables: &Variables, key: &str) -> String {
        let own = self.variable(key);
        if variables.text(&own).is_some() { own } else { format!("OTEL_EXPORTER_OTLP_{key}") }
    }

    /// Reads that variable, or the one for all signals if it is unset or invalid.
    fn read<T>(self, key: &str, mut read: impl FnMut(&str) -> Option<T>) -> Option<T> {
        read(&self.variable(key)).or_else(|| read(&format!("OTEL_EXPORTER_OTLP_{key}")))
    }
}

/// A collector, and how it is called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) signal: Signal,
    /// With a scheme, a host and the path that is called.
    pub(crate) uri: Uri,
    pub(crate) is_grpc: bool,
    /// Marked as sensitive.
    pub(crate) headers: HeaderMap,
    pub(crate) timeout: Duration,
    pub(crate) is_gzip: bool,
    /// Used if the scheme is `https`.
    pub(crate) tls: ClientTls,
}

impl Target {
    /// `None` if the endpoint is invalid: nothing goes to a place that nobody named.
    pub(crate) fn read(variables: &mut Variables, signal: Signal) -> Option<Self> {
        let protocols = [("grpc", true), ("http/protobuf", false), ("http", false)];
        let is_grpc = signal
            .read("PROTOCOL", |name| variables.choice(name, &protocols))
            .or_else(|| variables.choice("TRACING_EXPORTER_PROTOCOL", &protocols))
            .unwrap_or(false);
        let compressions = [("gzip", true), ("none", false)];
        let is_gzip = signal.read("COMPRESSION", |name| variables.choice(name, &compressions));
        let pairs = "comma-separated `name=value` pairs";
        let headers = signal.read("HEADERS", |name| variables.parse(name, pairs, headers));
        let timeout = signal.read("TIMEOUT", |name| variables.timeout(name));
        let uri = uri(variables, signal, is_grpc)?;
        Some(Self {
            signal,
            tls: tls(variables, signal, &uri),
            uri,
            is_grpc,
            headers: headers.unwrap_or_default(),
            timeout: timeout.unwrap_or(TIMEOUT_DEFAULT),
            is_gzip: is_gzip.unwrap_or(false),
        })
    }

    /// The target that a redirect leads to; `None` if the location is invalid or gives up TLS.
    pub(crate) fn redirected(&self, location: &str) -> Option<Self> {
        let (scheme, authority) = (self.uri.scheme_str()?, self.uri.authority()?);
        let (folder, _) = self.uri.path().rsplit_once('/')?;
        let uri = http_uri(&match location.split_once('/') {
            Some((first, _)) if first.ends_with(':') => location.to_owned(),
            Some(("", rest)) if rest.starts_with('/') => format!("{scheme}:{location}"),
            Some(("", _)) => format!("{scheme}://{authority}{location}"),
            _ => format!("{scheme}://{authority}{folder}/{location}"),
        })?;
        let mut target = Self { uri, ..self.clone() };
        // The headers hold credentials, which are for the configured origin alone.
        if !target.has_origin_of(self) {
            target.headers.clear();
        }
        (target.is_tls() || !self.is_tls()).then_some(target)
    }

    pub(crate) fn has_origin_of(&self, other: &Self) -> bool {
        self.uri.scheme() == other.uri.scheme() && self.uri.authority() == other.uri.authority()
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.uri.scheme_str() == Some("https")
    }
}

/// Over HTTP, a signal's own endpoint is called as it stands, and the common one below `/v1/`.
fn uri(variables: &mut Variables, signal: Signal, is_grpc: bool) -> Option<Uri> {
    let name = signal.choose(variables, "ENDPOINT");
    let is_own = name == signal.variable("ENDPOINT");
    let is_insecure = signal.read("INSECURE", |name| variables.flag(name)).unwrap_or(false);
    let parse = |text: &str| {
        let scheme = if is_insecure { "http" } else { "https" };
        let text =
            if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") };
        let base = http_uri(&text)?;
        let (scheme, authority) = (base.scheme_str()?, base.authority()?);
        let path = match base.path_and_query() {
            _ if is_grpc => signal.grpc_path().to_owned(),
            Some(own) if is_own => own.to_string(),
            _ => format!("{}/v1/{}", base.path().trim_end_matches('/'), signal.name()),
        };
        format!("{scheme}://{authority}{path}").parse().ok()
    };
    let uri: Uri = match variables.text(&name) {
        Some(_) => variables.parse(&name, "a URL such as `http://collector:4318`", parse),
        None => parse(if is_grpc { "http://localhost:4317" } else { "http://localhost:4318" }),
    }?;
    if is_insecure && uri.scheme_str() == Some("https") {
        let insecure = signal.choose(variables, "INSECURE");
        variables.ignore(&insecure, &format!("the `https://` URL in `{name}` always uses TLS"));
    }
    Some(uri)
}

/// An absolute URI that can be connected to.
fn http_uri(text: &str) -> Option<Uri> {
    let uri: Uri = text.parse().ok()?;
    let (authority, host) = (uri.authority()?.as_str(), uri.host()?);
    // Credentials belong in the headers, where no log line shows them.
    let is_valid = matches!(uri.scheme_str()?, "http" | "https")
        && !host.is_empty()
        && !authority.contains('@')
        && (uri.port().is_some() || authority.trim_end_matches(':') == host);
    is_valid.then_some(uri)
}

fn tls(variables: &mut Variables, signal: Signal, uri: &Uri) -> ClientTls {
    let names = ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"]
        .map(|key| signal.choose(variables, key));
    let [roots, cert, key] = names.each_ref().map(|name| variables.text(name).map(Into::into));
    let tls =
        ClientTls { identity: cert.zip(key).map(|(cert, key)| KeyPairFiles { cert, key }), roots };
    if uri.scheme_str() != Some("https") {
        let reason = format!("the OTLP endpoint for {} is not an `https://` URL", signal.name());
        names.iter().for_each(|name| variables.ignore(name, &reason));
        return tls;
    }
    if tls.identity.is_none() {
        let reason = "set both a client certificate and its key";
        names[1..].iter().for_each(|name| variables.ignore(name, reason));
    }
    if let Err(error) = tls.load() {
        variables.warn(format!(
            "OTLP exports will fail until the TLS certificates can be loaded: {error}"
        ));
    }
    tls
}

/// Pairs as in W3C Baggage: values are percent-encoded.
fn headers(text: &str) -> Option<HeaderMap> {
    let header = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let value: Vec<_> = percent_decode_str(value.trim()).collect();
        let mut value = HeaderValue::from_bytes(&value).ok()?;
        value.set_sensitive(true);
        Some((name.trim().parse::<HeaderName>().ok()?, value))
    };
    let pairs: Vec<_> = list(text).collect();
    (pairs.len() <= HEADERS_MAX).then(|| pairs.into_iter().map(header).collect())?
}
