//! Authenticates calls to the peer gRPC service.

use std::sync::Arc;

use tonic::service::Interceptor;
use tonic::{Request, Status};

use super::old_handshake::OldHandshake;
use super::refusals::RefusalStats;
use super::transport::ConnectionInfo;

/// Requires that the caller has the cluster's secret, before any of the message is read.
#[derive(Clone)]
pub(super) struct AuthInterceptor {
    pub(super) old_handshake: OldHandshake,
    pub(super) refusals: Arc<RefusalStats>,
}

impl Interceptor for AuthInterceptor {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let Some(connection) = request.extensions().get::<ConnectionInfo>() else {
            return Err(Status::internal("the call has no connection"));
        };
        if !connection.proof.is_given() && !self.old_handshake.accepts_call(request.metadata()) {
            self.refusals.count_wrong_secret(connection.source);
            return Err(Status::unauthenticated(
                "the caller has not proven `cluster.secret`: it has another one, or runs 0.1.4 \
                 in a cluster that has finished its upgrade",
            ));
        }
        connection.set_authenticated();
        Ok(request)
    }
}
