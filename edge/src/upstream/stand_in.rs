//! Replaces all upstreams by a function, for `tollgate test`. Its result is final: there is no
//! retry, and no endpoint or breaker learns of it.

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};

use super::{AttemptLog, BodyError, Call, RequestHead, Upload, UpstreamBody, UpstreamError};

/// Responds in the place of every upstream.
pub trait StandIn {
    /// The result of a request to the upstream of this name.
    fn respond(
        &self,
        service: &str,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, NoResponse>;
}

/// Why an upstream sends no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoResponse {
    /// The upstream takes no connection.
    Unreachable,
    /// The upstream gets the request, and closes the connection.
    Reset,
    /// The upstream gets the request, and stays silent.
    Timeout,
}

pub(super) async fn send(
    stand_in: &dyn StandIn,
    call: &Call<'_>,
    head: &RequestHead,
    upload: &Upload,
    attempts: &mut AttemptLog,
) -> Result<Response<UpstreamBody>, UpstreamError> {
    let Ok(body) = upload.body().collect().await else {
        return Err(upload.error().unwrap_or(UpstreamError::BodyAborted));
    };
    let mut request = Request::new(body.to_bytes());
    *request.method_mut() = head.method.clone();
    *request.uri_mut() = head.uri.clone();
    *request.headers_mut() = head.headers.clone();
    if let length @ 1.. = request.body().len() {
        request.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
    }
    let result = stand_in.respond(&call.service.name, request);
    attempts.count += 1;
    if !matches!(result, Err(NoResponse::Unreachable)) {
        call.note_connected();
        attempts.reached_upstream = true;
    }
    match result {
        Ok(response) => {
            Ok(response.map(|body| UpstreamBody::stream(Full::new(body).map_err(BodyError::from))))
        }
        Err(NoResponse::Unreachable) => Err(UpstreamError::Unreachable),
        Err(NoResponse::Reset) => Err(UpstreamError::Broken),
        Err(NoResponse::Timeout) => Err(UpstreamError::Timeout),
    }
}
