//! `tollgate.edge.v1.Holds`: takes the updates of standalone edges and agents.

use std::sync::Arc;

use tollgate_proto::edge::holds_server::Holds;
use tollgate_proto::edge::{HoldUpdates, RedeemRequest, RedeemResponse, UpdateResults};
use tollgate_proto::log::{MalformedError, UPDATES_MAX};
use tonic::{Request, Response, Status};

use crate::decide::Decider;

/// Applies remote holders' updates.
#[derive(Clone)]
pub(crate) struct HoldService(pub(crate) Arc<Decider>);

crate::grpc_service! {
    impl Holds for HoldService {
        fn update(HoldUpdates) -> UpdateResults;
        fn redeem(RedeemRequest) -> RedeemResponse;
    }
}

impl HoldService {
    async fn update(
        &self,
        request: Request<HoldUpdates>,
    ) -> Result<Response<UpdateResults>, Status> {
        let invalid = |error: MalformedError| Status::invalid_argument(error.to_string());
        let updates = request.into_inner().try_into().map_err(invalid)?;
        let mut response = UpdateResults::from(&*self.0.update_holds(updates, None).await);
        // This node has counted the budgets, and their keys stay in the cluster.
        for result in &mut response.results {
            (result.parts, result.outcomes) = Default::default();
        }
        Ok(Response::new(response))
    }

    async fn redeem(
        &self,
        request: Request<RedeemRequest>,
    ) -> Result<Response<RedeemResponse>, Status> {
        let RedeemRequest { receipt, bills } = request.get_ref();
        if bills.len() > UPDATES_MAX || !bills.is_empty() && !receipt.is_empty() {
            return Err(Status::invalid_argument(format!(
                "send either a receipt or at most {UPDATES_MAX} bills in a call"
            )));
        }
        Ok(Response::new(self.0.redeem(request.get_ref()).await))
    }
}
