//! The endpoints of an upstream, and an agent's nodes: `HOST:PORT`, or a URL without a path.
//!
//! TLS is a setting of the whole list, so the schemes must agree with each other and with `tls`.

use std::sync::Arc;

use http::uri::Authority;

use super::{Field, Inputs};
use crate::Component;
use crate::raw::RawUpstreamTls;
use crate::raw::lengths::ENDPOINTS_MAX;
use crate::report::excerpt;

const FORMS: &str = "write `HOST:PORT`, `http://HOST:PORT` or `https://HOST`";

/// A list of endpoints, without those whose references have no value.
pub(super) struct Endpoints {
    /// Each as `HOST:PORT`.
    pub(super) addresses: Vec<Arc<str>>,
    /// The configured settings, or the defaults if the endpoints are `https` URLs.
    pub(super) tls: Option<RawUpstreamTls>,
    /// Whether each endpoint is written with `http://`.
    pub(super) asks_for_plaintext: bool,
}

impl Endpoints {
    pub(super) fn new(
        field: &Field<'_>,
        raw: &[String],
        tls: Option<&RawUpstreamTls>,
        needed_by: Component,
        inputs: &mut Inputs,
    ) -> Self {
        if raw.is_empty() {
            field.error_if_decoded("at least one endpoint is required, such as `10.0.0.1:8080`");
        }
        let fits = field.check_len(raw.len(), ENDPOINTS_MAX);
        let (mut addresses, mut uses_tls) = (Vec::new(), tls.map(|_| true));
        let mut asks_for_plaintext = true;
        for (item, text) in field.items(raw).filter(|_| fits) {
            let Some(text) = inputs.expand_setting(&item, text, needed_by) else { continue };
            let (address, is_https) = match parse(&text) {
                Ok(parsed) => parsed,
                Err((message, help)) => {
                    item.error_with_help(message, Some(help));
                    continue;
                }
            };
            if address.starts_with(':') {
                let message = format!("endpoint `{address}` has no host and receives no requests");
                item.warn(message, format!("add the host, such as `127.0.0.1{address}`"));
            }
            let is_tls = is_https.unwrap_or(tls.is_some());
            if is_tls != *uses_tls.get_or_insert(is_tls) {
                let (message, help) = match tls {
                    Some(_) => (
                        "the endpoint starts with `http://`, but `tls` is set",
                        "write `https://`, or remove `tls`",
                    ),
                    None => (
                        "the list mixes TLS and plaintext endpoints",
                        "write `https://` before all endpoints or before none",
                    ),
                };
                item.error_with_help(message, Some(help));
            }
            asks_for_plaintext &= is_https == Some(false);
            addresses.push(address.into());
        }
        let tls = (uses_tls == Some(true)).then(|| tls.cloned().unwrap_or_default());
        Self { addresses, tls, asks_for_plaintext }
    }
}

/// A valid endpoint as `HOST:PORT`.
pub(super) fn address(text: &str) -> Option<String> {
    parse(text).ok().map(|(address, _)| address)
}

/// The address and, for a URL, whether it is `https`; or a message and its help.
fn parse(text: &str) -> Result<(String, Option<bool>), (String, &'static str)> {
    if text.contains('@') {
        let help = "send credentials with `request_headers.set.authorization` on the route";
        return Err(("an endpoint cannot contain a user name or password".into(), help));
    }
    if text.starts_with("unix:/") || text.starts_with("http://unix:/") {
        return Err(("Unix sockets are not supported as endpoints".into(), FORMS));
    }
    let (is_https, rest) = match text.split_once("://") {
        None => (None, text),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (Some(false), rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (Some(true), rest),
        Some((scheme, _)) => {
            let help = "write `http://` or `https://`; gRPC and h2c also need `protocol: http2`";
            return Err((format!("unsupported endpoint scheme `{}`", excerpt(scheme)), help));
        }
    };
    let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    // As in `http:/a` and `//a`.
    if !path.is_empty() && (host.is_empty() || host.ends_with(':')) {
        return Err(("invalid endpoint: the URL has no host".into(), FORMS));
    }
    if !matches!(path, "" | "/") {
        let help = "set the path on the route: `upstream: {service: NAME, path: /base/*}`";
        return Err((format!("endpoint `{}` cannot have a path or query", excerpt(host)), help));
    }
    let invalid = || (format!("invalid endpoint `{}`", excerpt(text)), FORMS);
    let authority = host.parse::<Authority>().map_err(|_| invalid())?;
    let address = match is_https {
        Some(_) if authority.host().is_empty() => return Err(invalid()),
        Some(true) if authority.host() == host => format!("{host}:443"),
        Some(false) if authority.host() == host => format!("{host}:80"),
        _ if authority.port_u16().is_some_and(|port| port > 0) => host.to_owned(),
        _ => {
            return Err((
                format!("endpoint `{}` needs a port from 1 to 65535", excerpt(text)),
                FORMS,
            ));
        }
    };
    Ok((address, is_https))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::parse;
    use crate::Config;

    #[test]
    fn url_gives_address_and_scheme() {
        for (text, address, is_https) in [
            ("a:1", "a:1", None),
            ("http://a", "a:80", Some(false)),
            ("http://a:3000/", "a:3000", Some(false)),
            ("HTTPS://a.example", "a.example:443", Some(true)),
            ("https://[::1]", "[::1]:443", Some(true)),
        ] {
            assert_eq!(parse(text), Ok((address.to_owned(), is_https)));
        }
    }

    #[test]
    fn no_part_is_dropped_or_leaked() {
        let invalid = "a a:0 http:// http://:80 http://a: http://a:65536 http://a/v1 grpc://a:1 \
                       unix:/a.sock https://u:secret@a http://a?key=secret http://a#b";
        for text in invalid.split(' ') {
            assert!(!parse(text).unwrap_err().0.contains("secret"), "{text}");
        }
    }

    #[test]
    fn schemes_must_agree_on_tls() {
        for keys in
            ["['http://a', 'https://b']", "['https://a', 'b:80']", "['a:443', 'http://b'], tls: {}"]
        {
            let text = format!("upstreams: {{a: {{endpoints: {keys}}}}}");
            let report = Config::parse("a.yaml", &text, Path::new("")).unwrap_err();
            assert!(report.issues().iter().any(|issue| issue.path == "upstreams.a.endpoints[1]"));
        }
    }
}
