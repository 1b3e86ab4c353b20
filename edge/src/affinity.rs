//! Reads a request's affinity cookies, and sets those that its response must change.

use http::HeaderMap;
use http::header::SET_COOKIE;

use crate::access_record::AccessRecord;
use crate::caching::make_private;
use crate::headers::HeaderLines;
use crate::route_table::Forward;
use crate::routing::RoutedRequest;
use crate::sticky_cookie::StickyCookie;
use crate::traffic_split::Sticky;
use crate::upstream::Service;

/// The affinity of one request, read before the route edits its headers.
pub(crate) struct Affinity<'a> {
    service: &'a Service,
    /// The endpoint that the request's cookie names.
    pub(crate) endpoint: Option<u64>,
    /// The cookie for the version, if the request lacks it.
    missing_version: Option<&'a StickyCookie>,
    is_https: bool,
    /// Whether the route has `cache_headers: keep`.
    keeps_cache_headers: bool,
}

impl<'a> Affinity<'a> {
    /// `None` if neither the route nor the service sets a cookie.
    #[inline]
    pub(crate) fn new(
        forward: &'a Forward,
        service: &'a Service,
        ctx: &RoutedRequest<'_>,
        headers: &HeaderMap,
    ) -> Option<Box<Self>> {
        let version = match forward.versions.as_deref().map(|versions| &versions.sticky) {
            Some(Sticky::SetCookie(cookie)) => Some(cookie),
            _ => None,
        };
        (version.is_some() || service.sticky_cookie.is_some())
            .then(|| Self::read(version, service, ctx, headers))
    }

    #[inline(never)]
    fn read(
        version: Option<&'a StickyCookie>,
        service: &'a Service,
        ctx: &RoutedRequest<'_>,
        headers: &HeaderMap,
    ) -> Box<Self> {
        Box::new(Self {
            service,
            endpoint: service.sticky_endpoint(headers),
            missing_version: version.filter(|it| it.read(&HeaderLines(headers)).is_none()),
            is_https: ctx.downstream.is_secure || ctx.source.is_https(headers),
            keeps_cache_headers: ctx.route.caching.is_passthrough,
        })
    }

    /// Adds the cookies to the response that `record` describes.
    #[inline(never)]
    pub(crate) fn set_cookies(&self, headers: &mut HeaderMap, record: &AccessRecord) {
        let mut set = |cookie: &StickyCookie, token| {
            headers.append(SET_COOKIE, cookie.header(token, self.is_https));
            // A shared cache would give everyone this cookie.
            if !self.keeps_cache_headers {
                make_private(headers);
            }
        };
        if let Some(cookie) = self.missing_version {
            set(cookie, StickyCookie::token(record.id.as_bytes()));
        }
        // A fallback's response leaves the client with the endpoint that it had.
        let is_own = record.reached_upstream && record.service.as_ref() == Some(&self.service.name);
        let served = record.endpoint.as_ref().map(|it| StickyCookie::token(it.as_bytes()));
        if let Some((cookie, token)) = self.service.sticky_cookie.as_ref().zip(served)
            && is_own
            && served != self.endpoint
        {
            set(cookie, token);
        }
    }
}
