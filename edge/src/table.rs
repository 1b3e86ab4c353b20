//! Where requests go: one value, replaced as a whole.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Method};
use tollgate_core::path::Tolerated;
use tollgate_core::route::Routes;
use tollgate_json::Pointer;

use crate::leg_template::LegTarget;
use crate::transform::Statuses;
use crate::upstream::RouteBreaker;
use crate::version::EdgeRollout;
use crate::{
    BodyEdits, Cors, Edits, ErrorFormat, Proxies, QueryEdits, Redirect, Reply, Service, Target,
    Transform, Versions,
};

/// The routes that there are.
#[derive(Clone, Debug, Default)]
pub struct Table {
    /// The same table by which requests are judged, also those that nothing is forwarded on.
    pub routes: Routes<Route>,
    /// Forms of paths that pass.
    pub tolerated: Tolerated,
    /// Whose requests say whom they come from.
    pub proxies: Proxies,
    /// All that requests may be forwarded to.
    pub services: Vec<Arc<Service>>,
    /// Who decides for an edge that does not itself. It is none of `services` if nobody wrote it down.
    pub decided_by: Option<Arc<Service>>,
    /// All rollouts that routes take part in.
    pub rollouts: Vec<EdgeRollout>,
}

impl Table {
    /// Goes on with what is known of the services, breakers and rollouts that `before` had, too.
    pub fn resume(&self, before: &Self) {
        for service in &self.services {
            let known = before.services.iter().find(|known| known.name == service.name);
            known.into_iter().for_each(|known| service.resume(known));
        }
        // Members of the cluster are none of the services, and one of those may have their name.
        if let (Some(service), Some(known)) = (&self.decided_by, &before.decided_by) {
            service.resume(known);
        }
        for rollout in &self.rollouts {
            let known = before.rollouts.iter().find(|known| known.name == rollout.name);
            known.into_iter().for_each(|known| rollout.resume(known));
        }
        let known: HashMap<_, _> = before.breakers().map(|one| (one.way(), one)).collect();
        for breaker in self.breakers() {
            known.get(breaker.way()).into_iter().for_each(|known| breaker.resume(known));
        }
    }

    /// Breakers of routes.
    pub fn breakers(&self) -> impl Iterator<Item = &RouteBreaker> {
        let forwards = self.routes.iter().flat_map(|(_, route)| route.action.forwards());
        forwards.flat_map(|forward| &*forward.breakers)
    }
}

/// One route.
#[derive(Clone, Debug, Default)]
pub struct Route {
    /// Its name.
    pub id: Arc<str>,
    /// A digest of what the configuration says of it, for whoever decides elsewhere; empty if there is none.
    pub hash: Arc<str>,
    /// What becomes of a request that may go on.
    pub action: Action,
    /// Changes to what the upstream is told.
    pub request_headers: Edits,
    /// Changes to what clients are told, but for those who may not go on.
    pub response_headers: Edits,
    /// Whether its requests go on if nobody can be asked about them.
    pub passes_undecided: bool,
    /// Who may use it from a browser; nothing: whatever the upstream says.
    pub cors: Option<Cors>,
    /// What all of its errors look like; nothing: as whoever says them has it.
    pub errors: Option<Box<ErrorFormat>>,
    /// What its texts name of who somebody is.
    pub identity: Box<[Arc<str>]>,
}

impl Route {
    /// What its texts name of who somebody is, each once.
    pub fn names_of_identity(&self) -> Box<[Arc<str>]> {
        let mut names = Vec::new();
        if let Action::Compose(compose) = &self.action {
            for leg in &compose.legs {
                names.extend(leg.target.identity().cloned());
                names.extend(leg.response.identity());
            }
        }
        for forward in self.action.forwards() {
            names.extend(forward.query.iter().flat_map(|edits| edits.identity()).cloned());
            let transform = forward.transform.iter();
            let bodies = transform.flat_map(|all| all.request.iter().chain(&all.response));
            names.extend(bodies.flat_map(BodyEdits::identity));
        }
        names.sort_unstable();
        names.dedup();
        names.into()
    }
}

/// What becomes of a request that may go on.
#[derive(Clone, Debug, Default)]
pub enum Action {
    /// Nothing: others forward the requests of this route.
    #[default]
    None,
    /// An upstream answers it.
    Forward(Forward),
    /// Several do, and their answers become one.
    Compose(Box<Composition>),
    /// Its client is sent elsewhere.
    Redirect(Redirect),
    /// It has its answer here.
    Reply(Reply),
}

impl Action {
    /// Bytes of a request's body, at most, if somebody gets it.
    pub(crate) fn body_bytes_max(&self) -> Option<u64> {
        match self {
            Self::Forward(forward) => Some(forward.body_bytes_max),
            Self::Compose(compose) => Some(compose.body_bytes_max),
            Self::None | Self::Redirect(_) | Self::Reply(_) => None,
        }
    }

    /// Where it sends requests: one place, or one for each leg.
    pub fn forwards(&self) -> impl Iterator<Item = &Forward> {
        let (forward, legs) = match self {
            Self::Forward(forward) => (Some(forward), &[][..]),
            Self::Compose(compose) => (None, &*compose.legs),
            _ => (None, &[][..]),
        };
        forward.into_iter().chain(legs.iter().map(|leg| &leg.forward))
    }

    /// For people, what becomes of it; nothing where others forward.
    pub fn in_words(&self) -> Option<String> {
        match self {
            Self::None => None,
            Self::Forward(forward) => Some(forward.in_words()),
            Self::Compose(compose) => Some(compose.in_words()),
            Self::Redirect(redirect) => Some(format!("redirects ({})", redirect.status.as_u16())),
            Self::Reply(reply) => Some(format!("answers itself ({})", reply.status.as_u16())),
        }
    }
}

/// Where requests of a route go.
#[derive(Clone, Debug)]
pub struct Forward {
    /// Who answers them; with several versions, the first.
    pub service: Arc<Service>,
    /// Versions of it among which they are divided.
    pub versions: Option<Box<Versions>>,
    /// Keeps them from a service that fails on this route: one for each, or none.
    pub breakers: Box<[RouteBreaker]>,
    /// Who answers them where the service gets none.
    pub fallback: Option<Box<Fallback>>,
    /// What they ask for there; nothing: what they asked for here.
    pub target: Option<Target>,
    /// How they ask there; nothing: as they asked here.
    pub method: Option<Method>,
    /// Changes to their query.
    pub query: Option<Box<QueryEdits>>,
    /// Changes to their bodies, and to answers.
    pub transform: Option<Box<Transform>>,
    /// The host that they ask there; nothing: the one that they asked here.
    pub host: Option<HeaderValue>,
    /// Bytes of a request's body, at most.
    pub body_bytes_max: u64,
    /// How long an answer may take to begin once the request has been sent.
    pub answer_timeout: AnswerTimeout,
}

impl Forward {
    /// All to this service, as it came, with a body of at most `body_bytes_max`.
    pub fn to(service: &Arc<Service>, body_bytes_max: u64) -> Self {
        Self {
            service: Arc::clone(service),
            versions: None,
            breakers: Box::default(),
            fallback: None,
            target: None,
            method: None,
            query: None,
            transform: None,
            host: None,
            body_bytes_max,
            answer_timeout: AnswerTimeout::OfService,
        }
    }

    /// The breaker of this route for a service.
    pub fn breaker_of(&self, service: &Service) -> Option<&RouteBreaker> {
        self.breakers.iter().find(|breaker| breaker.service() == &*service.name)
    }

    fn in_words(&self) -> String {
        let name = |service: &Arc<Service>| service.name.to_string();
        match &self.versions {
            None => format!("asks the service {}", self.service.name),
            Some(versions) => {
                let names: Vec<_> = versions.services().into_iter().map(name).collect();
                format!("asks one of the services {}", names.join(", "))
            }
        }
    }
}

/// Who answers requests that reach no server.
#[derive(Clone, Debug)]
pub enum Fallback {
    /// Another service.
    Service(Arc<Service>),
    /// The edge itself.
    Reply(Reply),
}

impl Fallback {
    /// Whether it is this service, which has failed.
    pub(crate) fn is(&self, failed: &Arc<Service>) -> bool {
        matches!(self, Self::Service(service) if Arc::ptr_eq(service, failed))
    }
}

/// How long an answer may take on a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AnswerTimeout {
    /// As long as the service's others.
    #[default]
    OfService,
    /// So long.
    Within(Duration),
    /// As long as it takes.
    Off,
}

/// How the answers of several services become one.
#[derive(Clone, Debug)]
pub struct Composition {
    /// In the order in which they are put together.
    pub legs: Box<[Leg]>,
    /// How long all of them may take.
    pub timeout: Duration,
    /// Where the page says what is missing; nothing: nowhere.
    pub errors: Option<Pointer>,
    /// Bytes of a request's body, at most, where a leg sends it on.
    pub body_bytes_max: u64,
}

/// A request for one service.
#[derive(Clone, Debug)]
pub struct Leg {
    /// Its name.
    pub name: Arc<str>,
    /// Who answers it.
    pub forward: Forward,
    /// How it asks.
    pub method: Method,
    /// What it asks for.
    pub target: LegTarget,
    /// Whether the client gets an error if it fails.
    pub is_required: bool,
    /// JSON that stands for it if there is nothing to ask for, or it fails and is not required.
    pub default: Box<str>,
    /// Where its answer stands in the page.
    pub at: Pointer,
    /// How long it may take.
    pub timeout: Duration,
    /// Changes to the headers of its request, beside those of the route.
    pub request_headers: Edits,
    /// What is changed about its answer.
    pub response: BodyEdits,
    /// Other statuses for those of its service.
    pub statuses: Statuses,
}

impl Composition {
    /// For people, whom it asks.
    pub(crate) fn in_words(&self) -> String {
        let leg = |leg: &Leg| {
            let optional = if leg.is_required { "" } else { ", optional" };
            format!("{} (service {}{optional})", leg.name, leg.forward.service.name)
        };
        format!("composes {}", self.legs.iter().map(leg).collect::<Vec<_>>().join(", "))
    }
}

impl Route {
    /// For people, what it changes about messages beside their headers.
    pub fn changes(&self) -> Vec<String> {
        let mut changes = Vec::new();
        let mut add = |what: &str, text: String| {
            if !text.is_empty() {
                changes.push(format!("{what}: {text}"));
            }
        };
        if let Action::Forward(Forward { method, query, transform, .. }) = &self.action {
            add("request method", method.as_ref().map(ToString::to_string).unwrap_or_default());
            add("request query", query.as_ref().map(|edits| edits.in_words()).unwrap_or_default());
            if let Some(transform) = transform {
                let words = |edits: &Option<BodyEdits>| edits.as_ref().map(BodyEdits::in_words);
                add("request body", words(&transform.request).unwrap_or_default());
                add("answer status", transform.statuses.in_words());
                add("answer body", words(&transform.response).unwrap_or_default());
            }
        }
        let form = self.errors.as_ref().and_then(|format| format.content_type.to_str().ok());
        add("errors", form.map(|kind| format!("one form, {kind}")).unwrap_or_default());
        changes
    }
}
