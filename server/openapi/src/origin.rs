//! The part of a URL that names an upstream, in `servers` and in `--upstream`.

use std::fmt;

use http::uri::Authority;

/// The scheme, host and port of a URL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    pub(crate) is_https: bool,
    pub(crate) authority: String,
}

impl Origin {
    /// The origin of an HTTP URL, and the rest.
    pub(crate) fn split(url: &str) -> Option<(Self, &str)> {
        let (scheme, rest) = url.split_once("://")?;
        let is_https = scheme.eq_ignore_ascii_case("https");
        let (text, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let authority = text.parse::<Authority>().ok()?;
        let is_valid = (is_https || scheme.eq_ignore_ascii_case("http"))
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte))
            && !authority.host().is_empty()
            && (authority.host() == text || authority.port_u16().is_some_and(|port| port > 0));
        is_valid.then(|| (Self { is_https, authority: text.to_ascii_lowercase() }, rest))
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http{}://{}", if self.is_https { "s" } else { "" }, self.authority)
    }
}
