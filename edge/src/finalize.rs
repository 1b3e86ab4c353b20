//! HOT PATH: adds the decision's and the route's headers to the response of an allowed request.

use http::Response;
use http::header::{HeaderName, HeaderValue};

use crate::cors::UpstreamHeaders;
use crate::decide::Allowed;
use crate::failure::EdgeError;
use crate::headers::rate_limit;
use crate::response::ResponseBody;
use crate::route_table::Route;
use crate::routing::RoutedRequest;
use crate::service_cookies;
use crate::template::TemplateVars;

/// Adds rate limit, caching and route headers to a response.
pub(crate) fn finalize_response(
    mut response: Response<ResponseBody>,
    ctx: &RoutedRequest<'_>,
    allowed: Allowed,
) -> Response<ResponseBody> {
    let Route { caching, response_headers, cors, .. } = ctx.route;
    if cors.is_some() && response.body().is_relayed() {
        let names = UpstreamHeaders::new(response.headers(), response_headers);
        response.extensions_mut().insert(names);
    }
    let headers = response.headers_mut();
    let mut is_personal = caching.inspect(headers, &allowed);
    if !response_headers.is_empty() {
        response_headers.apply(headers, &TemplateVars::new(ctx));
        is_personal = is_personal || caching.inspect_edited(headers, &allowed);
    }
    caching.enforce(headers, is_personal);
    if service_cookies::are_among(&allowed.limit_headers) {
        service_cookies::add(headers, allowed.limit_headers, response_headers);
    } else {
        rate_limit::add(headers, allowed.limit_headers, response_headers);
    }
    response
}

/// Adds the rate-limit headers to the error of a request that was charged.
#[cold]
pub(crate) fn finalize_error(
    mut error: EdgeError,
    ctx: &RoutedRequest<'_>,
    limit_headers: &[(HeaderName, HeaderValue)],
) -> EdgeError {
    let headers = error.headers_mut();
    headers.extend(limit_headers.iter().cloned());
    rate_limit::edit_denial(headers, &ctx.route.response_headers);
    error
}

/// Adds the headers of [`finalize_response`] or of [`finalize_error`].
#[inline]
pub(crate) fn finalize(
    result: Result<Response<ResponseBody>, impl Into<EdgeError>>,
    ctx: &RoutedRequest<'_>,
    allowed: Allowed,
) -> Result<Response<ResponseBody>, EdgeError> {
    match result {
        Ok(response) => Ok(finalize_response(response, ctx, allowed)),
        Err(error) => Err(finalize_error(error.into(), ctx, &allowed.limit_headers)),
    }
}
