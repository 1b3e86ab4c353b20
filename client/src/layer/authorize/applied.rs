//! Notes the layers that a request has passed, so that nested ones count it only once.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, Hash as _, Hasher as _, RandomState};
use std::sync::LazyLock;

use http::Extensions;
use tollgate_proto::v1::AuthorizeRequest;

use crate::auth::{Admission, Authorize, KeepGuard, Permit};

/// One layer's question.
#[derive(Clone)]
pub(super) struct Question<A> {
    authorizer: A,
    route: String,
    /// A subrequest has its parent's extensions, but another line.
    line_hash: u64,
    /// Of all else that the application may have changed since.
    head_hash: u64,
    values: BTreeMap<String, String>,
    ip: String,
}

/// An allowed question. A request's extensions have a list of these, from the outermost on.
#[derive(Clone)]
struct Applied<A> {
    question: Question<A>,
    admission: Admission,
    counted: String,
}

/// How a question relates to those of outer layers.
pub(super) enum Nesting {
    /// The request counts by itself.
    None,
    /// Tollgate decides again, on a request that is running.
    Inner(KeepGuard),
    /// An outer layer has the answer.
    Repeated(KeepGuard),
}

impl<A: Authorize> Question<A> {
    pub(super) fn new(authorizer: A, request: &AuthorizeRequest, rewritten: Option<&str>) -> Self {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let mut hasher = HASHER.build_hasher();
        (&request.method, &request.path).hash(&mut hasher);
        let line_hash = hasher.finish();
        (&request.host, &request.headers, rewritten).hash(&mut hasher);
        let (route, values, ip) =
            (request.route.clone(), request.values.clone(), request.ip.clone());
        Self { authorizer, route, line_hash, head_hash: hasher.finish(), values, ip }
    }

    /// Finds the outer layers, and adds to `request` what they have told Tollgate.
    pub(super) fn nest(&self, extensions: &Extensions, request: &mut AuthorizeRequest) -> Nesting {
        let all = extensions.get::<Vec<Applied<A>>>().map_or(&[][..], Vec::as_slice);
        let last = all.last().filter(|it| it.question.line_hash == self.line_hash);
        let Some((last, guard)) = last.and_then(|it| Some((it, it.admission.keep_running()?)))
        else {
            return Nesting::None;
        };
        let same = || all.iter().filter(|it| it.question.authorizer.is_same(&self.authorizer));
        let of_route =
            same().rfind(|it| [&*it.question.route, it.admission.route()].contains(&&*self.route));
        if let Some(Applied { question: outer, admission, .. }) = of_route {
            let lacks_claims = request.include_claims && admission.identity().claims_json.is_none();
            let has_own_values = !self.values.is_empty() && self.values != outer.values;
            if outer.head_hash == self.head_hash && !lacks_claims && !has_own_values {
                return Nesting::Repeated(guard);
            }
            request.ip.clone_from(&outer.ip);
            if !has_own_values {
                request.values.clone_from(&outer.values);
            }
        }
        if !last.admission.enter_inner() {
            return Nesting::None;
        }
        request.counted = same().map(|it| &*it.counted).collect();
        Nesting::Inner(guard)
    }

    pub(super) fn add_to(self, extensions: &mut Extensions, permit: &mut Permit, nesting: Nesting) {
        let all = extensions.get_or_insert_default::<Vec<_>>();
        match nesting {
            Nesting::Inner(outer) => permit.nest_in(outer),
            Nesting::None | Nesting::Repeated(_) => all.clear(),
        }
        let counted = std::mem::take(&mut permit.counted);
        all.push(Applied { question: self, admission: Admission::clone(permit), counted });
    }
}
