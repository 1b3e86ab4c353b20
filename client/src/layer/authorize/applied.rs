//! Notes the routes that a request has passed, so that nested layers count each only once.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use http::Extensions;
use tollgate_proto::v1::AuthorizeRequest;

use crate::auth::{Admission, Authorize};

/// One layer's question.
#[derive(Clone)]
pub(super) struct Applied<A> {
    authorizer: A,
    route: String,
    /// A subrequest has its parent's extensions, but may have another line or credential.
    request_hash: u64,
}

impl<A: Authorize> Applied<A> {
    pub(super) fn new(authorizer: A, request: &AuthorizeRequest) -> Self {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let header = |name| request.headers.iter().find(|it| it.name == name).map(|it| &it.value);
        let credentials = ["authorization", "x-api-key"].map(header);
        let request_hash = HASHER.hash_one((&request.method, &request.path, credentials));
        Self { authorizer, route: request.route.clone(), request_hash }
    }

    pub(super) fn is_in(&self, extensions: &Extensions) -> bool {
        extensions.get::<Vec<(Self, Admission)>>().into_iter().flatten().any(
            |(outer, admission)| {
                outer.authorizer.is_same(&self.authorizer)
                    && outer.request_hash == self.request_hash
                    && [&*outer.route, admission.route()].contains(&&*self.route)
            },
        )
    }

    pub(super) fn add_to(self, extensions: &mut Extensions, admission: &Admission) {
        extensions.get_or_insert_default::<Vec<_>>().push((self, admission.clone()));
    }
}
