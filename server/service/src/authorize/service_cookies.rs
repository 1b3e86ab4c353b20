//! Passes the cookies that an `http` provider's service has set on to the client.

use http::HeaderName;
use http::header::SET_COOKIE;
use tollgate_auth::{AuthRequest, SetCookies};

use super::{AuthzResult, ProxyKind};

/// The header in which a forward-auth proxy says how many numbered cookies it copies.
const COPIED_COOKIES: &str = "x-tollgate-cookies";

/// The headers that say who may store a response. A CDN prefers the last two to the first.
pub(super) const CACHE_HEADERS: [&str; 3] =
    ["cache-control", "cdn-cache-control", "surrogate-control"];

impl AuthzResult<'_> {
    /// Adds the cookies that the verdict's own providers have set.
    #[inline]
    pub(super) fn add_own_cookies(&mut self) {
        if !self.verdict.cookies.is_empty() {
            self.add_cookies(self.verdict.cookies.clone());
        }
    }

    /// Adds cookies to the response, unless a later answer of a service has set others.
    #[inline]
    pub(crate) fn add_cookies(&mut self, cookies: SetCookies) {
        if cookies.is_empty() || self.cookies().next().is_some() {
            return;
        }
        match &self.verdict.outcome {
            // The upstream may call its response public, but no other client may get this one.
            Ok(_) => self.headers.extend(CACHE_HEADERS.map(|name| (name, "no-store".to_owned()))),
            Err(denial) if denial.headers().any(|(name, _)| name == SET_COOKIE) => return,
            Err(_) => {}
        }
        self.headers.extend(cookies.into_lines().into_iter().map(|line| ("set-cookie", line)));
    }

    fn cookies(&self) -> impl Iterator<Item = &str> {
        let lines = self.headers.iter().filter(|(name, _)| *name == SET_COOKIE);
        lines.map(|(_, line)| line.as_str())
    }
}

impl ProxyKind {
    /// The headers in which this proxy gets a result's cookies.
    ///
    /// nginx and Caddy join the lines of a header with commas, which no browser splits. So they ask
    /// for `x-tollgate-cookie-1`, `x-tollgate-cookie-2` and so on.
    pub(super) fn cookie_headers<'a>(
        self,
        request: &AuthRequest<'_>,
        result: &'a AuthzResult<'_>,
    ) -> Vec<(HeaderName, &'a str)> {
        let lines: Vec<_> = result.cookies().collect();
        if lines.is_empty() {
            return Vec::new();
        }
        let copied = copied_cookies(request);
        // The other proxies show a denial's headers to the client, and so to its scripts.
        let is_relayed = result.verdict.outcome.is_err();
        if self != Self::Nginx && (copied == 0 || is_relayed) {
            return lines.into_iter().map(|line| (SET_COOKIE, line)).collect();
        }
        // A part could be half a session. An nginx that asks for none has no room for them either.
        if lines.len() > copied {
            return Vec::new();
        }
        let mut headers = Vec::new();
        for (line, number) in lines.into_iter().zip(1..) {
            if let Ok(name) = HeaderName::try_from(format!("x-tollgate-cookie-{number}")) {
                headers.push((name, line));
            }
        }
        headers
    }
}

fn copied_cookies(request: &AuthRequest<'_>) -> usize {
    let Some(count) = request.headers.all(COPIED_COOKIES).last() else { return 0 };
    String::from_utf8_lossy(count).parse().unwrap_or(0)
}
