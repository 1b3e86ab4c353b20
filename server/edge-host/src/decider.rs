//! The edge's decider, local or remote.

use tollgate_core::error_code::ErrorCode;
use tollgate_edge::{Decide, DecisionRequest, EdgeVerdict, OpenRequest};
use tollgate_runtime::boxed::out_of_line;

use super::local_decider::{LocalDecider, Snapshot};
use super::remote_decider::RemoteDecider;

/// One type for both, because the whole edge, with hyper and h2, is compiled for each type.
pub(super) enum EdgeDecider {
    Local(LocalDecider),
    Remote(RemoteDecider),
}

impl Decide for EdgeDecider {
    type Snapshot = Snapshot;

    fn snapshot(&self) -> Snapshot {
        match self {
            Self::Local(local) => local.snapshot(),
            Self::Remote(remote) => remote.snapshot(),
        }
    }

    async fn recheck(&self, requests: &[OpenRequest]) -> Vec<Option<ErrorCode>> {
        match self {
            Self::Local(local) => local.recheck(requests).await,
            Self::Remote(remote) => remote.recheck(requests).await,
        }
    }

    async fn decide(&self, snapshot: &Snapshot, request: &DecisionRequest<'_>) -> EdgeVerdict {
        match self {
            Self::Local(local) => local.decide(snapshot, request).await,
            Self::Remote(remote) => out_of_line(|| remote.decide(snapshot, request)).await,
        }
    }
}
