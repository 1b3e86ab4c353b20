//! Redeems the receipt of a queued request that the edge has not forwarded.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use prost::Message as _;
use tollgate_edge::{GrpcClient, Service};
use tollgate_proto::edge::{RedeemRequest, RedeemResponse};
use tollgate_service::authorize::AuthzService;

use crate::events::{self, log};

const PATH: &str = "/tollgate.edge.v1.Holds/Redeem";

/// Together they span a receipt's validity, which outlasts an election.
const ATTEMPTS: usize = 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn local(service: AuthzService, receipt: Box<str>) {
    retry(async || service.redeem(&receipt).await).await;
}

pub(super) async fn remote(
    nodes: Rc<GrpcClient>,
    service: Arc<Service>,
    metadata: Arc<HeaderMap>,
    receipt: String,
) {
    let message = RedeemRequest { receipt }.encode_to_vec();
    let decode = |bytes| RedeemResponse::decode(bytes).ok();
    retry(async || {
        let response = nodes.call(&service, PATH, &metadata, &message, decode, |_| false).await;
        response.is_ok_and(|response| response.refunded)
    })
    .await;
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
