//! Redeems the receipt of a queued request that the edge has not forwarded.

use std::rc::Rc;
use std::time::Duration;

use tollgate_nodes::CallRules;
use tollgate_service::authorize::AuthzService;

use super::node_access::NodeAccess;
use crate::events::{self, log};

/// Together they span a receipt's validity, which outlasts an election.
const ATTEMPTS: usize = 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn local(service: AuthzService, receipt: Box<str>) {
    retry(async || service.redeem(&receipt).await).await;
}

pub(super) async fn remote(access: Rc<NodeAccess>, receipt: String) {
    let NodeAccess { nodes, credentials } = &*access;
    retry(async || nodes.redeem(CallRules::default(), credentials, &receipt).await).await;
}

async fn retry(redeem: impl AsyncFn() -> bool) {
    for _ in 0..ATTEMPTS {
        if redeem().await {
            return;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    log!(events::REFUND_FAILED, "cannot refund a request that left the queue; it may stay billed");
}
