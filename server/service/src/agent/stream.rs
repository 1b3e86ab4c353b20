//! An agent's decisions as the messages of one stream.

use http::HeaderValue;
use prost::Message as _;
use tollgate_nodes::StreamCall;
use tollgate_proto::agent::{DecideRequest, DecideResponse};

use super::server::{authorize, decide, error_response};
use crate::decide::DecideError;
use crate::decision_api::{DecisionApi, DecisionApiError, StreamCheck};

impl StreamCheck for DecideRequest {
    type Response = DecideResponse;

    // The requests are of different callers, so one slow group must not delay all.
    const IS_ORDERED: bool = false;

    const IN_FLIGHT_MAX: usize = <Self as StreamCall>::IN_FLIGHT_MAX;

    fn decision_count(&self) -> usize {
        self.descriptors.len() + self.late_descriptors.len()
    }

    fn bytes(&self) -> usize {
        self.encoded_len()
    }

    fn fail(&self, _: &DecisionApiError) -> DecideResponse {
        DecideResponse { id: self.id, ..error_response(DecideError::Internal) }
    }

    async fn answer(&self, api: &DecisionApi, own: Option<&HeaderValue>) -> DecideResponse {
        // The errors are those that an agent derives from the status of a single call.
        let response = match authorize(api, own) {
            Ok(()) => decide(api, own, self).await.map_err(|_| DecideError::Internal),
            Err(_) => Err(DecideError::NoNode),
        };
        DecideResponse { id: self.id, ..response.unwrap_or_else(error_response) }
    }
}
