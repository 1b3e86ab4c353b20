//! Fuzzes the JSON bodies of `Authorize` and of the calls that follow it, one per line.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use http::HeaderMap;
use serde_json::Value;
use tollgate_admin_api::role::{ListenerPermissions, PermissionSet};
use tollgate_config::Config;
use tollgate_core::key::KeySecret;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::ManualClock;
use tollgate_registry::Registry;
use tollgate_registry::access::AccessControl;
use tollgate_service::authorize::Authorization;
use tollgate_service::authorize_api::AuthorizeApi;
use tollgate_service::authorize_api::json::PATHS;
use tollgate_service::decide::Decider;
use tollgate_service::decision_api::{DecisionApi, Shared};
use tollgate_service::snapshot::ActiveConfig;

use crate::authorize_fixture::authorizer_of;
use crate::fixture::message_bytes_max;
use crate::native_json::parse_response;

const ROUTES: &str = r#"
providers: {keys: {api_key: {}}}
limits:
  slots: {concurrent: 2}
  rows: {by: ["body:/name"], limit: 100, window: 60s}
authorization: {path_suffixes: false}
routes:
  - {id: own, match: {path: /own}, auth: keys}
  - id: open
    auth: none
    limits: [slots, {name: rows, usage: "header:x-rows", cost: "2 * usage.total", reserve: 9}]
"#;

/// Calls of one input.
const CALLS_MAX: usize = 16;

/// Panics if a response is a 500 or malformed, or if a request gets an identity without a valid
/// credential. A line begins with the digit of its path; `TICKET` stands for the newest ticket.
#[expect(clippy::expect_used, reason = "constant text; the first input of any corpus proves it")]
pub fn authorize_json(data: &[u8]) {
    if data.len() > message_bytes_max() {
        return;
    }
    let api = adapter().expect("a valid configuration");
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let mut ticket = Value::Null;
    for line in data.split(|byte| *byte == b'\n').take(CALLS_MAX) {
        let Some((first, body)) = line.split_first() else { continue };
        let (_, verb) = PATHS[usize::from(*first) % PATHS.len()];
        let body = String::from_utf8_lossy(body).replacen("TICKET", &ticket.to_string(), 1);
        let mut reply =
            parse_response(runtime.block_on(api.post(verb, &HeaderMap::new(), body.as_bytes())));
        if reply["verdict"] == "allowed" {
            assert!(reply["route"] == "open" && reply["identity"]["anonymous"] == true, "{reply}");
            ticket = reply["hold"]["ticket"].take();
        }
    }
}

fn adapter() -> Option<AuthorizeApi> {
    static CONFIG: LazyLock<Option<Config>> =
        LazyLock::new(|| Config::parse("routes.yaml", ROUTES, Path::new("")).ok());
    let (config, secret) = (CONFIG.as_ref()?, KeySecret::new([3; 16]));
    let authorization = Authorization { authorizer: authorizer_of(config), ..Default::default() };
    let active = ActiveConfig::new(config.domains().ok()?, config.responses.clone(), &secret);
    let active = active.with_authorization(Arc::new(authorization));
    let ledger = ShardBounds { keys_max: 1 << 10, bytes_max: 1 << 20 };
    let decider = Arc::new(Decider::new(active, secret, ledger, Arc::new(ManualClock::default())));
    let access = Arc::new(AccessControl::empty(Arc::clone(decider.clock())));
    let shared = Shared { decider, access, bounds: config.bounds.request_bounds() };
    let listener = ListenerPermissions { listener: "fuzz", public: PermissionSet::ALL };
    Some(AuthorizeApi::beside(&DecisionApi::new(shared, listener), Registry::none()))
}
