//! Splits a server's URL, in each form that RFC 3986 allows and one that it does not.

use std::net::Ipv4Addr;

use crate::origin::Origin;

/// A server's URL, after its variables are replaced.
pub(crate) struct ServerUrl {
    pub(crate) form: Form,
    /// The host and port in lower case, without the default port; empty for a path.
    pub(crate) host: String,
    /// `None` unless the URL has a valid host and a scheme that the edge can forward to.
    pub(crate) origin: Option<Origin>,
    /// Empty, or with a slash before each segment.
    pub(crate) path: String,
    /// The URL for messages, without a password.
    pub(crate) shown: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// `https://api.example.com/v1`
    Absolute,
    /// `//api.example.com/v1`
    NoScheme,
    /// `api.example.com/v1`, which strictly is a relative path, but is never meant as one.
    BareHost,
    /// `/v1`
    Rooted,
    /// `v1`, `./v1` or `../v1`
    Relative,
}

impl ServerUrl {
    pub(crate) fn parse(text: &str) -> Self {
        let url = text.split(['?', '#']).next().unwrap_or_default();
        let absolute = url.split_once("://").filter(|(scheme, _)| !scheme.contains('/'));
        let (form, scheme, rest) = if let Some((scheme, rest)) = absolute {
            (Form::Absolute, scheme, rest)
        } else if let Some(rest) = url.strip_prefix("//") {
            (Form::NoScheme, "https", rest)
        } else if url.starts_with('/') {
            (Form::Rooted, "", url)
        } else if is_host(url.split('/').next().unwrap_or_default()) {
            (Form::BareHost, "", url)
        } else {
            (Form::Relative, "", url)
        };
        let (host, path) = match form {
            Form::Rooted | Form::Relative => ("", rest),
            _ => rest.split_once('/').unwrap_or((rest, "")),
        };
        // A WebSocket starts as an HTTP request.
        let scheme = scheme.to_ascii_lowercase().replace("ws", "http");
        let origin = Origin::split(&format!("{scheme}://{host}")).map(|(origin, _)| origin);
        let shown = match text.rsplit_once('@') {
            Some((_, rest)) => format!("…@{rest}"),
            None => text.to_owned(),
        };
        let default_port = if scheme == "http" { ":80" } else { ":443" };
        let host = host.strip_suffix(default_port).unwrap_or(host).to_ascii_lowercase();
        Self { form, host, origin, path: normalize(path), shown }
    }

    /// Whether this entry of `servers` is on the host of the first. One without a host is.
    pub(crate) fn is_on_host_of(&self, first: &Self) -> bool {
        self.host.is_empty() || self.host == first.host
    }

    pub(crate) fn has_variable_in_path(&self) -> bool {
        self.path.contains(['{', '}'])
    }
}

/// Tells `api.example.com` and `app:8080` from the segments `v1` and `v1.0`.
fn is_host(segment: &str) -> bool {
    let has_domain = segment.rsplit_once('.').is_some_and(|(name, last)| {
        !name.is_empty() && last.len() > 1 && last.bytes().all(|it| it.is_ascii_alphabetic())
    });
    has_domain
        || segment == "localhost"
        || segment.contains(':')
        || segment.parse::<Ipv4Addr>().is_ok()
}

/// Resolves a path against `/`.
fn normalize(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    segments.into_iter().flat_map(|segment| ["/", segment]).collect()
}
