//! The input of a policy.

use tollgate_core::time::Wall;

use crate::{AuthRequest, Identity};

/// A request, who it comes from, and where it goes.
#[derive(Clone, Copy, Debug)]
pub struct PolicyContext<'a> {
    /// The request. Of its `target`, policies see the query.
    pub request: &'a AuthRequest<'a>,
    /// The request's normalized host, as used for routing.
    pub host: &'a str,
    /// The request's normalized path, so that no other encoding bypasses a policy.
    pub path: &'a str,
    /// The caller's identity.
    pub identity: &'a Identity,
    /// The route's id.
    pub route: &'a str,
    /// When the request arrived.
    pub now: Wall,
}
