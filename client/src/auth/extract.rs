//! axum extractors for the extensions that the layer adds to a request.

use axum::extract::FromRequestParts;
use http::StatusCode;
use http::request::Parts;

use super::{Admission, Identity};

type Rejection = (StatusCode, &'static str);

const NO_LAYER: Rejection = (
    StatusCode::INTERNAL_SERVER_ERROR,
    "this handler needs an authorized request; add `AuthorizeLayer` to its route",
);

impl<S: Sync> FromRequestParts<S> for Identity {
    type Rejection = Rejection;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Rejection> {
        parts.extensions.get().cloned().ok_or(NO_LAYER)
    }
}

impl<S: Sync> FromRequestParts<S> for Admission {
    type Rejection = Rejection;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Rejection> {
        parts.extensions.get().cloned().ok_or(NO_LAYER)
    }
}
