//! The trait that serves an operation, and the parts of a request that all resources share.

use http::{HeaderMap, StatusCode};
use serde::Serialize;
use tollgate_admin_api::endpoint::Operation;
use tollgate_admin_api::query::parse_key;
pub(crate) use tollgate_admin_api::query::{ROWS_DEFAULT, ROWS_MAX, TOP_ROWS_DEFAULT};
use tollgate_core::escape;
use tollgate_core::key::Key;
use tollgate_registry::access::{Actor, Caller};
use tollgate_service::respond::{self, FullResponse};

use crate::codes;
use crate::error::{ApiError, ApiResult};

/// Serves the operation `O`. A resource's handler implements it for each of its operations.
pub(crate) trait Handle<O: Operation>: Send {
    fn handle(self, op: O, call: &Call) -> impl Future<Output = ApiResult<O::Response>> + Send;

    /// The format of the HTTP response.
    fn encoder(_: &O) -> fn(&O::Response) -> FullResponse {
        json
    }
}

/// The sender of an authorized request.
pub(crate) struct Call {
    pub(crate) caller: Caller,
    pub(crate) headers: HeaderMap,
}

impl Call {
    pub(crate) const fn write(&self, dry_run: bool) -> Write<'_> {
        Write { actor: &self.caller.actor, dry_run }
    }
}

/// The options of every call that changes something.
#[derive(Clone, Copy)]
pub(crate) struct Write<'a> {
    /// The caller, for the audit event.
    pub(crate) actor: &'a Actor,
    /// Validates the call and returns its result, without a change or an audit event.
    pub(crate) dry_run: bool,
}

/// An empty field counts as absent.
pub(crate) fn non_empty<T: AsRef<str>>(text: T) -> Option<T> {
    (!text.as_ref().is_empty()).then_some(text)
}

pub(crate) fn parse_counter_key(text: &str) -> ApiResult<Key> {
    parse_key(text).ok_or_else(|| {
        ApiError::bad_request(format!(
            "invalid counter key `{text}`: expected 32 hexadecimal digits"
        ))
    })
}

pub(crate) fn json(body: &impl Serialize) -> FullResponse {
    json_response(serde_json::to_vec(body))
}

fn json_response(body: serde_json::Result<Vec<u8>>) -> FullResponse {
    match body {
        Ok(body) => respond::json(StatusCode::OK, escape::serialized(&body).into_owned()),
        Err(error) => respond::error(codes::INTERNAL, &error.to_string()),
    }
}
