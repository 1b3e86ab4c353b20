//! The input of a policy.

use tollgate_core::time::Wall;

use crate::{AuthRequest, Identity};

/// A request, who it comes from, and where it goes.
#[derive(Clone, Copy, Debug)]
pub struct PolicyContext<'a> {
    /// The request. Of its `target`, policies see the query.
    pub request: &'a AuthRequest<'a>,
    /// Its normalized host, as used for routing.
    pub host: &'a str,
    /// Its normalized path, so that no other encoding bypasses a policy.
    pub path: &'a str,
    /// Who it comes from.
    pub identity: &'a Identity,
    /// The route's id.
    pub route: &'a str,
    /// When it arrived.
    pub now: Wall,
}
