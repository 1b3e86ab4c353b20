//! The settings of a composed route. `compose` runs them.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, Method};
use tollgate_json::{Join, Pointer};

use super::Forward;
use crate::leg_template::LegTarget;
use crate::transform::StatusMap;
use crate::{BodyEdits, HeaderEdits};

/// How the responses of several services are merged.
#[derive(Clone, Debug)]
pub struct Composition {
    /// In the order in which they are put together.
    pub legs: Box<[Leg]>,
    /// How long all of them may take.
    pub timeout: Duration,
    /// Where the merged response lists failed legs, if anywhere.
    pub errors: Option<Pointer>,
    /// Bytes of a request's body, at most, where a leg sends it on.
    pub body_bytes_max: u64,
}

/// A request for one service.
#[derive(Clone, Debug)]
pub struct Leg {
    /// The leg's name.
    pub name: Arc<str>,
    /// The leg's upstream.
    pub forward: Forward,
    /// The request's method.
    pub method: Method,
    /// The request's path and query.
    pub target: LegTarget,
    /// Whether the client gets an error if it fails.
    pub is_required: bool,
    /// The JSON used if the leg is skipped, or is optional and fails.
    pub default: Box<str>,
    /// The leg's position in the merged response.
    pub at: Pointer,
    /// How its response is put there.
    pub placement: Placement,
    /// The value of [`Leg::references`]: the legs that must finish first.
    pub depends_on: u32,
    /// The leg's timeout.
    pub timeout: Duration,
    /// Changes to the headers of its request, beside those of the route.
    pub request_headers: HeaderEdits,
    /// Edits to its request body, which is `{}` if the client sent none.
    pub request: Option<BodyEdits>,
    /// The headers of its response that the client gets.
    pub copied_headers: Box<[HeaderName]>,
    /// Edits to its response body.
    pub response: BodyEdits,
    /// Status remapping.
    pub statuses: StatusMap,
}

/// How a leg's response is put into the merged response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Placement {
    /// Objects are merged, and any other value is replaced.
    #[default]
    Replace,
    /// Objects are merged, and lists are concatenated.
    Append,
    /// Each element of a list gets the element of the response that has its key.
    Join(Join),
}

impl Composition {
    /// Lists the legs and their services.
    pub(crate) fn describe(&self) -> String {
        let leg = |leg: &Leg| {
            let optional = if leg.is_required { "" } else { ", optional" };
            format!("{} (upstream {}{optional})", leg.name, leg.forward.service.name)
        };
        let legs: Vec<_> = self.legs.iter().map(leg).collect();
        format!("response composed from {}", legs.join(", "))
    }
}
