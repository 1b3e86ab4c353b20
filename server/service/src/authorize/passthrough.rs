//! Refuses requests with headers or credentials that a forward-auth proxy cannot strip.

use tollgate_auth::reasons;
use tollgate_auth::{AuthRequest, AuthVerdict, Authorized, Denial, DenialKind};

use super::client_address::FORWARDED_FOR;
use super::{AuthzService, ProxyKind};

/// What the client sent in `Connection`, from proxies that remove the headers named there after
/// they have copied ours.
const CONNECTION: &str = "x-forwarded-connection";

/// Headers in which proxies describe a request; reserving them applies only to the client's.
const PROXY_HEADERS: [&str; 10] = [
    CONNECTION,
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-method",
    "x-forwarded-port",
    "x-forwarded-prefix",
    "x-forwarded-proto",
    "x-forwarded-server",
    "x-forwarded-uri",
    "x-real-ip",
];

/// The request parts that a proxy cannot strip. Each level includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Passthrough {
    /// The proxy strips everything on request.
    Nothing,
    /// The proxy cannot strip query parameters.
    Queries,
    /// Nor a header that our response has, unless configured to copy it.
    ResponseHeaders,
    /// The proxy strips no header.
    Headers,
}

impl Passthrough {
    /// Denies a request that would leak something to its upstream.
    pub(super) fn enforce<'a>(
        self,
        request: &AuthRequest<'_>,
        verdict: AuthVerdict<'a>,
    ) -> AuthVerdict<'a> {
        let Ok(allowed) = &verdict.outcome else { return verdict };
        let denied = if self >= Self::Queries && allowed.stripped_parameters().next().is_some() {
            Denial::new(reasons::CREDENTIAL_IN_QUERY)
        } else if let Some(name) = self.forged(request, allowed) {
            Denial {
                header: Some(name),
                ..Denial::with_kind(DenialKind::Reserved, reasons::RESERVED_HEADER)
            }
        } else if let Some(name) = self.removed(request, allowed) {
            Denial {
                header: Some(name),
                ..Denial::with_kind(DenialKind::Reserved, reasons::NAMED_IN_CONNECTION)
            }
        } else {
            return verdict;
        };
        AuthVerdict { outcome: Err(denied), ..verdict }
    }

    /// A reserved header that would reach the upstream as its client sent it.
    fn forged(self, request: &AuthRequest<'_>, allowed: &Authorized<'_>) -> Option<Box<str>> {
        if self < Self::ResponseHeaders {
            return None;
        }
        let mutations = allowed.mutations(request);
        let is_sent =
            |name: &str| self == Self::Headers || mutations.set.iter().any(|(set, _)| *set == name);
        let mut forged = allowed.forged(request);
        forged.find(|name| !PROXY_HEADERS.contains(name) && is_sent(name)).map(Into::into)
    }

    /// A header that tells the upstream who the client is, and that the proxy would remove because
    /// the client names it in `Connection` (RFC 9110 §7.6.1). Without `X-Forwarded-For`, the client
    /// would have the address of its load balancer.
    fn removed(self, request: &AuthRequest<'_>, allowed: &Authorized<'_>) -> Option<Box<str>> {
        if self == Self::Nothing {
            return None;
        }
        let named =
            request.headers.all(CONNECTION).flat_map(|line| line.split(|byte| *byte == b','));
        let mut named =
            named.map(|name| String::from_utf8_lossy(name.trim_ascii()).to_ascii_lowercase());
        named
            .find(|name| name == FORWARDED_FOR || allowed.reserved().contains(name))
            .map(Into::into)
    }
}

/// Authorizes for HTTP proxies, according to what each can strip.
#[derive(Clone)]
pub struct HttpAuthz {
    envoy: AuthzService,
    others: AuthzService,
    certificate_header: Option<Box<str>>,
}

impl HttpAuthz {
    /// Wraps `authorize`. `are_overwritten` means that the proxies strip reserved headers
    /// themselves.
    pub fn new(authorize: &AuthzService, are_overwritten: bool) -> Self {
        let service = |passthrough| {
            authorize.clone().with_passthrough(if are_overwritten {
                Passthrough::Queries
            } else {
                passthrough
            })
        };
        Self {
            envoy: service(Passthrough::ResponseHeaders),
            others: service(Passthrough::Headers).with_full_delay(),
            certificate_header: None,
        }
    }

    /// For proxies that send the client's certificate in this header.
    pub fn with_certificate_header(self, certificate_header: Option<Box<str>>) -> Self {
        Self { certificate_header, ..self }
    }

    /// The client's certificate, unless its header is missing or has different values.
    pub(crate) fn certificate<'a>(&self, request: &AuthRequest<'a>) -> Option<&'a str> {
        let mut lines = request.headers.all(self.certificate_header.as_deref()?);
        str::from_utf8(lines.next().filter(|first| lines.all(|other| other == *first))?).ok()
    }

    /// The service for this kind of proxy.
    pub(crate) fn for_proxy(&self, proxy: ProxyKind) -> &AuthzService {
        match proxy {
            ProxyKind::Envoy => &self.envoy,
            ProxyKind::Forward | ProxyKind::Traefik | ProxyKind::Nginx => &self.others,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use futures_util::FutureExt as _;
    use tollgate_auth::{Authorizer, Headers};
    use tollgate_config::Config;
    use tollgate_core::time::Wall;

    use super::*;

    /// The header that causes a denial at this level, if any.
    fn refused(passthrough: Passthrough, lines: &[(&str, &str)]) -> Option<String> {
        let text = "
authorization:
  headers: {x-user-id: identity.provider}
  reserved_headers: [x-auth-*, x-forwarded-*]
routes: [{id: open, auth: none}]";
        let config = Config::parse("t.yaml", text, Path::new("")).unwrap();
        let routes = config.authorization.rules.clone();
        let authorizer = Authorizer::new(routes, Vec::new(), Default::default());
        let lines = lines.iter().map(|(name, value)| (*name, value.as_bytes())).collect();
        let headers = Headers::by_line(lines);
        let request = AuthRequest { host: "a", target: "/", headers, ..AuthRequest::default() };
        let verdict = authorizer.authorize(&request, Wall::default()).now_or_never().unwrap();
        let denied = passthrough.enforce(&request, verdict).outcome.err()?;
        assert_eq!(denied.kind, DenialKind::Reserved);
        denied.header.map(Into::into)
    }

    #[test]
    fn unstrippable_reserved_header_is_refused() {
        for name in ["x-user-id", "x_user_id", "x-user_id", "x.user.id", "x-auth-a", "x_auth_a"] {
            let line = &[("accept", "*/*"), (name, "root")];
            assert_eq!(refused(Passthrough::Headers, line).as_deref(), Some(name));
            // Envoy strips on request, except the headers it is to set.
            let is_set = name == "x-user-id";
            assert_eq!(refused(Passthrough::ResponseHeaders, line).is_some(), is_set, "{name}");
            for passthrough in [Passthrough::Nothing, Passthrough::Queries] {
                assert_eq!(refused(passthrough, line), None, "{name}");
            }
        }
    }

    #[test]
    fn proxy_and_truthful_headers_pass() {
        for line in [
            ("x-forwarded-for", "1.1.1.1"),
            ("x-forwarded-uri", "/"),
            ("x-user-id", "anonymous"),
            ("x-client-id", "shop"),
        ] {
            assert_eq!(refused(Passthrough::Headers, &[line]), None, "{line:?}");
        }
        assert!(refused(Passthrough::Headers, &[("x-forwarded-user", "root")]).is_some());
        let twice = [("x-user-id", "anonymous"), ("x-user-id", "root")];
        assert!(refused(Passthrough::Headers, &twice).is_some());
    }

    #[test]
    fn connection_names_no_header_of_ours() {
        let refused = |passthrough, value| refused(passthrough, &[(CONNECTION, value)]);
        for passthrough in
            [Passthrough::Queries, Passthrough::ResponseHeaders, Passthrough::Headers]
        {
            for value in ["x-user-id", "close, X-User-Id", "X-User-ID ,keep-alive", "x_user_id"] {
                let name = if value.contains('_') { "x_user_id" } else { "x-user-id" };
                assert_eq!(refused(passthrough, value).as_deref(), Some(name), "{value}");
            }
            for value in ["", "close", "Upgrade, HTTP2-Settings", "x-user-ids", "x-any"] {
                assert_eq!(refused(passthrough, value), None, "{value}");
            }
        }
        assert_eq!(refused(Passthrough::Nothing, "x-user-id"), None);
    }
}
