//! Turns the decision on an allowed request into instructions for Envoy.

use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::{AuthRequest, Identity};
use tollgate_proto::authorization::{CheckResponseView, HttpResponseView, is_appended};
use tollgate_proto::ext_proc::HeaderEdits;
use tollgate_runtime::share::CallerId;

use super::head;
use super::stop::{Stop, owned};
use crate::authorize::{AuthzResult, caller_id, response};
use crate::snapshot::{ActiveConfig, RouteSettings};

/// The instructions for an allowed request.
#[derive(Default)]
pub(super) struct Allowed {
    pub(super) request_edits: HeaderEdits,
    /// The target without its credentials, if it had any.
    pub(super) target: Option<String>,
    pub(super) response_edits: HeaderEdits,
    pub(super) metadata: Vec<(String, String)>,
    pub(super) identity: Option<Arc<Identity>>,
    pub(super) caller: CallerId,
    pub(super) settings: RouteSettings,
    pub(super) delay: Duration,
}

/// Converts the response that ext_authz would send.
pub(super) fn to_allowed(
    active: &ActiveConfig,
    request: &AuthRequest<'_>,
    result: &AuthzResult<'_>,
) -> Result<Allowed, Stop> {
    let convert = |view: &CheckResponseView<'_>| {
        let HttpResponseView::Ok {
            headers,
            headers_to_remove,
            query_parameters_to_remove: parameters,
            response_headers,
        } = &view.http
        else {
            return Err(Stop::denied(view));
        };
        let mut allowed = Allowed { metadata: owned(&view.metadata), ..Allowed::default() };
        head::add_removals(headers_to_remove, request, &mut allowed.request_edits);
        for (name, value) in headers {
            allowed.request_edits.set(name, value.as_bytes());
        }
        for (name, value) in response_headers {
            allowed.response_edits.add(name, value.as_bytes(), is_appended(name));
        }
        allowed.target =
            (!parameters.is_empty()).then(|| head::without_parameters(request.target, parameters));
        Ok(allowed)
    };
    let allowed = response(request, result, None, convert)?;
    if let Some(json) = &result.quotas {
        return Err(Stop::quotas(json, allowed.response_edits));
    }
    let settings = result.verdict.route.and_then(|id| active.authorization.settings.get(id));
    Ok(Allowed {
        identity: result.verdict.identity.clone().filter(|it| it.has_proof()),
        caller: caller_id(result.verdict.identity.as_deref(), request),
        settings: settings.copied().unwrap_or_default(),
        delay: result.delay,
        ..allowed
    })
}
