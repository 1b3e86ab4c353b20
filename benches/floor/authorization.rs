//! A no-op ext_authz service: decodes the request and returns a fixed response.

use std::fs;
use std::path::Path;

use prost::Message as _;
use tollgate_proto::authorization::authorization_server::Authorization;
use tollgate_proto::authorization::{CheckRequest, CheckResponse};
use tonic::{Request, Response, Status};

/// Gives one answer to everything.
#[derive(Clone, Debug)]
pub(crate) struct FixedResponse(CheckResponse);

impl FixedResponse {
    /// Loads the encoded response from a file.
    pub(crate) fn read(file: &Path) -> anyhow::Result<Self> {
        Ok(Self(CheckResponse::decode(fs::read(file)?.as_slice())?))
    }
}

#[tonic::async_trait]
impl Authorization for FixedResponse {
    async fn check(&self, _: Request<CheckRequest>) -> Result<Response<CheckResponse>, Status> {
        // A real service also builds a new message each time.
        Ok(Response::new(self.0.clone()))
    }
}
