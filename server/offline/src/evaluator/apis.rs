//! Calls the node's admin API and decision API without a connection.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body_util::BodyExt as _;
use tollgate_admin::{Api, ApiParts};
use tollgate_admin_api::endpoint::{Operation, Request};
use tollgate_admin_api::role::{ListenerPermissions, PermissionSet};
use tollgate_admin_api::view::ErrorBody;
use tollgate_listen::state::HealthState;
use tollgate_registry::access::AccessControl;
use tollgate_reload::ConfigStatus;
use tollgate_service::decision_api::json::Json;
use tollgate_service::decision_api::{DecisionApi, Shared};
use tollgate_service::respond::FullResponse;

use super::Evaluator;

/// The name of the node and of its listener.
const NAME: &str = "offline";

/// Both APIs of an evaluator, which most never need.
pub(super) struct Apis {
    admin: Api,
    decisions: DecisionApi,
}

impl Evaluator {
    /// The response to an operation of the admin API.
    pub async fn call(&self, request: &Request) -> Response<Bytes> {
        collect(self.apis().admin.call(request).await).await
    }

    /// Changes a record; fails with the API's message.
    pub(crate) async fn change(&self, operation: &impl Operation) -> Result<(), String> {
        let request = operation.to_request().map_err(|error| error.to_string())?;
        let response = self.call(&request).await;
        if response.status().is_success() { Ok(()) } else { Err(error_message(&response)) }
    }

    /// The response to a `POST /v1/check` with every permission; fails unless that is a decision.
    pub(crate) async fn check(&self, body: &[u8]) -> Result<Response<Bytes>, String> {
        let api = Json(&self.apis().decisions);
        let response = api.post("/v1/check", &HeaderMap::new(), body).await.unwrap_or_default();
        let response = collect(response).await;
        let is_decision = matches!(response.status().as_u16(), 200 | 429);
        if is_decision { Ok(response) } else { Err(error_message(&response)) }
    }

    fn apis(&self) -> &Apis {
        self.apis.get_or_init(|| {
            let (config, decider) = (&self.file.config, &self.judge.decider);
            let access = Arc::new(AccessControl::empty(Arc::clone(decider.clock())));
            let bounds = config.bounds.request_bounds();
            let shared =
                Shared { decider: Arc::clone(decider), access: Arc::clone(&access), bounds };
            let permissions = ListenerPermissions { listener: NAME, public: PermissionSet::ALL };
            let admin = Api::new(ApiParts {
                name: NAME.to_owned(),
                decider: Arc::clone(decider),
                bounds,
                ledger: config.ledger,
                state: HealthState::default(),
                config: ConfigStatus::new(NAME, config.file_hash, self.now()),
                access,
                registry: Arc::clone(&self.registry),
                cluster: None,
                attached: Arc::default(),
            });
            Apis { admin, decisions: DecisionApi::new(shared, permissions) }
        })
    }
}

async fn collect(response: FullResponse) -> Response<Bytes> {
    let (head, body) = response.into_parts();
    let Ok(body) = body.collect().await;
    Response::from_parts(head, body.to_bytes())
}

fn error_message(response: &Response<Bytes>) -> String {
    match serde_json::from_slice::<ErrorBody>(response.body()) {
        // The position is one in a body that the user has not written.
        Ok(error) => error.message.split(" at line ").next().unwrap_or_default().to_owned(),
        Err(_) => format!("the call failed with status {}", response.status()),
    }
}
