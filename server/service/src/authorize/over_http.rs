//! What proxies that ask over HTTP cannot take away from a request, and what becomes of it then.

use tollgate_auth::{Allowed, Asked, Denied, Kind, Verdict};

use super::{Authorize, Form};

/// What the client sent in `Connection`, from proxies that remove the headers named there after they have copied
/// ours.
const CONNECTION: &str = "x-forwarded-connection";

/// Headers in which proxies tell of a request: whoever reserves them means the client's.
const OF_PROXIES: [&str; 10] = [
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

/// What a proxy sends on to the upstream as it came, whatever it is answered. Each sends what those before it do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sends {
    /// It takes away everything that it is told to.
    Nothing,
    /// It takes no parameter out of a query.
    Queries,
    /// Nor does it take away a header that the answer has, if it is not told to copy it.
    Answered,
    /// It takes away no header.
    Headers,
}

impl Sends {
    /// Refuses a request with which something would go on that its upstream is not to see.
    pub(super) fn judge<'a>(self, asked: &Asked<'_>, verdict: Verdict<'a>) -> Verdict<'a> {
        let Ok(allowed) = &verdict.outcome else { return verdict };
        let denied = if self >= Self::Queries && allowed.hidden_parameters().next().is_some() {
            Denied::new(Kind::Invalid, "credential_in_query")
        } else if let Some(name) = self.forged(asked, allowed) {
            Denied { header: Some(name), ..Denied::new(Kind::Reserved, "reserved_header") }
        } else if let Some(name) = self.removed(asked, allowed) {
            Denied { header: Some(name), ..Denied::new(Kind::Reserved, "named_in_connection") }
        } else {
            return verdict;
        };
        Verdict { outcome: Err(denied), ..verdict }
    }

    /// A reserved header that would reach the upstream as its client sent it.
    fn forged(self, asked: &Asked<'_>, allowed: &Allowed<'_>) -> Option<Box<str>> {
        if self < Self::Answered {
            return None;
        }
        let told = allowed.told(asked);
        let is_sent = |name: &str| {
            self == Self::Headers || told.set.iter().any(|(answered, _)| *answered == name)
        };
        let mut forged = allowed.forged(asked);
        forged.find(|name| !OF_PROXIES.contains(name) && is_sent(name)).map(Into::into)
    }

    /// A header that tells the upstream who the client is, and that the proxy would remove because the client names
    /// it in `Connection` (RFC 9110 §7.6.1).
    fn removed(self, asked: &Asked<'_>, allowed: &Allowed<'_>) -> Option<Box<str>> {
        if self == Self::Nothing {
            return None;
        }
        let named = asked.headers.all(CONNECTION).flat_map(|line| line.split(|byte| *byte == b','));
        let mut named =
            named.map(|name| String::from_utf8_lossy(name.trim_ascii()).to_ascii_lowercase());
        named.find(|name| allowed.reserved().has(name)).map(Into::into)
    }
}

/// Judges requests for proxies that ask over HTTP, by what each of them can take away.
#[derive(Clone)]
pub struct OverHttp {
    envoy: Authorize,
    others: Authorize,
}

impl OverHttp {
    /// Judges as `authorize` does. `are_overwritten` says that the proxies themselves take reserved headers away.
    pub fn new(authorize: &Authorize, are_overwritten: bool) -> Self {
        let sending =
            |sends| authorize.clone().sending(if are_overwritten { Sends::Queries } else { sends });
        Self { envoy: sending(Sends::Answered), others: sending(Sends::Headers).patient() }
    }

    /// What judges requests that are asked about in this form.
    pub(crate) fn of(&self, form: Form) -> &Authorize {
        match form {
            Form::Envoy => &self.envoy,
            Form::Forward | Form::Nginx => &self.others,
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

    /// The header for which a proxy that cannot take everything away is refused.
    fn refused(sends: Sends, lines: &[(&str, &str)]) -> Option<String> {
        let text = "
authorization:
  headers: {x-user-id: identity.provider}
  reserved_headers: [x-auth-*, x-forwarded-*]
routes: [{id: open, require: none}]";
        let config = Config::parse("t.yaml", text, Path::new("")).unwrap();
        let routes = config.authorization.routes.clone();
        let authorizer = Authorizer::new(routes, Vec::new(), Default::default()).unwrap();
        let lines = lines.iter().map(|(name, value)| (*name, value.as_bytes())).collect();
        let headers = Headers::by_line(lines);
        let asked = Asked { host: "a", target: "/", headers, ..Asked::default() };
        let verdict = authorizer.judge(&asked, Wall::default()).now_or_never().unwrap();
        let denied = sends.judge(&asked, verdict).outcome.err()?;
        assert_eq!(denied.kind, Kind::Reserved);
        denied.header.map(Into::into)
    }

    #[test]
    fn a_reserved_header_is_refused_where_it_would_go_on() {
        for name in ["x-user-id", "x_user_id", "x-user_id", "x.user.id", "x-auth-a", "x_auth_a"] {
            let line = &[("accept", "*/*"), (name, "root")];
            assert_eq!(refused(Sends::Headers, line).as_deref(), Some(name));
            // Envoy takes away what it is told to, but for what it is to set.
            let is_set = name == "x-user-id";
            assert_eq!(refused(Sends::Answered, line).is_some(), is_set, "{name}");
            for sends in [Sends::Nothing, Sends::Queries] {
                assert_eq!(refused(sends, line), None, "{name}");
            }
        }
    }

    #[test]
    fn what_proxies_say_and_what_is_true_passes() {
        for line in [
            ("x-forwarded-for", "1.1.1.1"),
            ("x-forwarded-uri", "/"),
            ("x-user-id", "anonymous"),
            ("x-client-id", "shop"),
        ] {
            assert_eq!(refused(Sends::Headers, &[line]), None, "{line:?}");
        }
        assert!(refused(Sends::Headers, &[("x-forwarded-user", "root")]).is_some());
        let twice = [("x-user-id", "anonymous"), ("x-user-id", "root")];
        assert!(refused(Sends::Headers, &twice).is_some());
    }

    #[test]
    fn connection_names_no_header_of_ours() {
        let refused = |sends, value| refused(sends, &[(CONNECTION, value)]);
        for sends in [Sends::Queries, Sends::Answered, Sends::Headers] {
            for value in ["x-user-id", "close, X-User-Id", "X-User-ID ,keep-alive", "x_user_id"] {
                let name = if value.contains('_') { "x_user_id" } else { "x-user-id" };
                assert_eq!(refused(sends, value).as_deref(), Some(name), "{value}");
            }
            for value in ["", "close", "Upgrade, HTTP2-Settings", "x-user-ids", "x-any"] {
                assert_eq!(refused(sends, value), None, "{value}");
            }
        }
        assert_eq!(refused(Sends::Nothing, "x-user-id"), None);
    }
}
