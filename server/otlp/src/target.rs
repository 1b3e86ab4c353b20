//! Where one signal goes, by the variables `OTEL_EXPORTER_OTLP_*`.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use tollgate_listen::tls::{ClientTls, KeyPairFiles};

use crate::variables::Variables;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Headers of an export.
const HEADERS_MAX: usize = 64;

/// What is exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    Traces,
    Metrics,
}

impl Signal {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Metrics => "metrics",
        }
    }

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

    /// That variable if it is set, else the one for all signals.
    fn choose(self, variables: &Variables<'_>, key: &str) -> String {
        let own = self.variable(key);
        if variables.text(&own).is_some() { own } else { format!("OTEL_EXPORTER_OTLP_{key}") }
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
    /// For the scheme `https`.
    pub(crate) tls: ClientTls,
}

impl Target {
    /// `None` if the endpoint is invalid: nothing goes to a place that nobody named.
    pub(crate) fn read(variables: &mut Variables<'_>, signal: Signal) -> Option<Self> {
        let name = |variables: &Variables<'_>, key| signal.choose(variables, key);
        let protocol = |text: &str| match text {
            "grpc" => Some(true),
            "http/protobuf" | "http" => Some(false),
            _ => None,
        };
        let own = variables.parse(&name(variables, "PROTOCOL"), "grpc or http/protobuf", protocol);
        let is_grpc = own
            .or_else(|| variables.parse("TRACING_EXPORTER_PROTOCOL", "grpc or http", protocol))
            .unwrap_or(false);
        let gzip = |text: &str| ["none", "gzip"].iter().position(|known| *known == text);
        let compression = variables.parse(&name(variables, "COMPRESSION"), "gzip or none", gzip);
        let pairs = "pairs of name=value with commas between them";
        let path = |key| variables.text(&name(variables, key)).map(Into::into);
        let identity = path("CLIENT_CERTIFICATE").zip(path("CLIENT_KEY"));
        let identity = identity.map(|(cert, key)| KeyPairFiles { cert, key });
        Some(Self {
            signal,
            tls: ClientTls { identity, roots: path("CERTIFICATE") },
            uri: uri(variables, signal, is_grpc)?,
            is_grpc,
            headers: variables
                .parse(&name(variables, "HEADERS"), pairs, headers)
                .unwrap_or_default(),
            timeout: variables.millis(&name(variables, "TIMEOUT")).unwrap_or(TIMEOUT_DEFAULT),
            is_gzip: compression == Some(1),
        })
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.uri.scheme_str() == Some("https")
    }
}

/// Over HTTP, a signal's own endpoint is called as it stands, and the common one below `/v1/`.
fn uri(variables: &mut Variables<'_>, signal: Signal, is_grpc: bool) -> Option<Uri> {
    let name = signal.choose(variables, "ENDPOINT");
    let is_own = name == signal.variable("ENDPOINT");
    let is_insecure = variables.flag(&signal.choose(variables, "INSECURE")).unwrap_or(false);
    let parse = |text: &str| {
        let scheme = if is_insecure { "http" } else { "https" };
        let text =
            if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") };
        let base: Uri = text.parse().ok()?;
        let scheme = base.scheme_str().filter(|scheme| ["http", "https"].contains(scheme))?;
        // Credentials belong in the headers, where no log line shows them.
        let authority =
            base.authority().filter(|it| !it.as_str().contains('@') && !it.host().is_empty())?;
        let path = match base.path_and_query() {
            _ if is_grpc => signal.grpc_path().to_owned(),
            Some(own) if is_own => own.to_string(),
            _ => format!("{}/v1/{}", base.path().trim_end_matches('/'), signal.name()),
        };
        format!("{scheme}://{authority}{path}").parse().ok()
    };
    match variables.text(&name) {
        Some(_) => variables.parse(&name, "a URL such as http://collector:4318", parse),
        None => parse(if is_grpc { "http://localhost:4317" } else { "http://localhost:4318" }),
    }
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
    let pairs: Vec<_> = text.split(',').filter(|pair| !pair.trim().is_empty()).collect();
    (pairs.len() <= HEADERS_MAX).then(|| pairs.into_iter().map(header).collect())?
}
