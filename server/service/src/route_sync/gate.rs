//! Holds a standalone edge's start, and its changed files, until its nodes have their routes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use http::HeaderMap;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tollgate_config::authorization::OnRouteMismatch;
use tollgate_config::{Authorization, RoutesVersion};
use tollgate_core::traffic::NodeState;
use tollgate_edge::Service;
use tollgate_nodes::{Node, Nodes, Settings};
use tollgate_proto::edge::SyncRoutesRequest;
use tonic::Code;

use super::offer::{Change, Offer};
use crate::decide::Decider;
use crate::events::{self, log};
use crate::snapshot::Lag;

const PATH: &str = "/tollgate.edge.v1.Checks/SyncRoutes";

/// The pause between two calls to each node.
const INTERVAL: Duration = Duration::from_secs(1);

/// A slower node counts as unreachable. It covers a TLS handshake across continents.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a hot restart waits, and a start while no node responds.
const SHORT_WAIT: Duration = Duration::from_secs(10);

/// How much longer a start waits for nodes that respond: a kubelet takes up to 90 s to update a file.
const LONG_WAIT: Duration = Duration::from_secs(110);

/// Compares an edge's routes with those of its nodes.
pub struct RouteGate {
    decider: Arc<Decider>,
    name: Arc<str>,
    credentials: Arc<HeaderMap>,
    waiting: Mutex<Option<WaitingFile>>,
    /// Starts the next calls early.
    changed: Notify,
    opened: Notify,
    /// Cancelled once any node has responded.
    reached: CancellationToken,
    /// Cancelled once the serving nodes have had all active routes.
    served: CancellationToken,
}

struct WaitingFile {
    config: Arc<Authorization>,
    nodes: Nodes,
    may_pass: bool,
}

/// What the edge knows of one node.
struct Link {
    node: Node,
    /// `None` while the node is unreachable.
    offer: Option<Offer>,
    /// Whether the node lacks routes of the edge's newest file.
    is_behind: bool,
}

impl RouteGate {
    /// The gate of the edge `name`, whose nodes admit it by `credentials`.
    pub fn new(decider: Arc<Decider>, name: Arc<str>, credentials: Arc<HeaderMap>) -> Self {
        Self {
            decider,
            name,
            credentials,
            waiting: Mutex::default(),
            changed: Notify::new(),
            opened: Notify::new(),
            reached: CancellationToken::new(),
            served: CancellationToken::new(),
        }
    }

    /// Whether `next` may become active. If not, load the file again after [`Self::opened`].
    pub fn admits(&self, next: &Arc<Authorization>) -> bool {
        let active = &self.decider.snapshot().authorization;
        let stays = has_same_endpoints(active.table.decided_by.as_ref(), nodes_of(next));
        let mut waiting = self.waiting.lock();
        let may_pass = waiting.take().is_some_and(|it| {
            it.may_pass
                && it.config.version.id == next.version.id
                && has_same_endpoints(nodes_of(&it.config), nodes_of(next))
        });
        if may_pass || stays && Change::new(&active.version, &next.version, &[]).is_empty() {
            return true;
        }
        let settings = Settings::of_edge(&next.table);
        let nodes = Nodes::new(move || settings.clone(), Arc::clone(self.decider.clock()));
        *waiting = Some(WaitingFile { config: Arc::clone(next), nodes, may_pass: false });
        self.changed.notify_one();
        false
    }

    /// Forgets the waiting file, which is gone.
    pub fn withdraw(&self) {
        self.waiting.lock().take();
    }

    /// Returns once the waiting file may pass.
    pub async fn opened(&self) {
        self.opened.notified().await;
    }

    /// Waits briefly until the nodes have all active routes.
    ///
    /// # Errors
    /// Why they do not.
    pub async fn confirm(&self) -> Result<(), &'static str> {
        match timeout(SHORT_WAIT, self.served.cancelled()).await {
            Ok(()) => Ok(()),
            Err(_) if self.reached.is_cancelled() => Err("a node lacks routes of this file"),
            Err(_) => Err("no node has confirmed the routes; see `tollgate status`"),
        }
    }

    /// Returns when a starting edge should report ready.
    pub async fn ready(&self) {
        let Err(reason) = self.confirm().await else { return };
        if !self.reached.is_cancelled()
            || timeout(LONG_WAIT, self.served.cancelled()).await.is_err()
        {
            log!(events::ROUTES_UNCONFIRMED, reason, "routes that no node has will return 503");
        }
    }

    /// Polls the nodes. Never returns.
    pub async fn run(&self) {
        let mut links = Vec::new();
        // The waiting file may have other nodes, or another way to reach them.
        let mut next_links = Vec::new();
        loop {
            let active = Arc::clone(&self.decider.snapshot().authorization);
            let nodes = active.table.decided_by.as_ref();
            let (next, next_nodes) = self
                .waiting
                .lock()
                .as_ref()
                .map(|it| (Arc::clone(&it.config), it.nodes.all()))
                .unzip();
            links = link_all(self.decider.called_nodes().all(), links);
            next_links = link_all(next_nodes.unwrap_or_default(), next_links);
            let all = links.iter_mut().chain(&mut next_links);
            join_all(all.map(|link| self.poll(link, &active.version))).await;
            if are_current(&links) {
                self.served.cancel();
            }
            if let Some(next) = &next {
                let stays = has_same_endpoints(nodes, nodes_of(next));
                let may_pass =
                    self.judge(&active.version, next, &mut links, &mut next_links, stays);
                if let Some(waiting) = &mut *self.waiting.lock()
                    && may_pass
                    && Arc::ptr_eq(&waiting.config, next)
                {
                    waiting.may_pass = true;
                    self.opened.notify_one();
                }
            }
            for link in links.iter().chain(&next_links).filter(|link| link.is_behind) {
                self.report(Lag::NodeBehind, link.node.address());
            }
            let _ = timeout(INTERVAL, self.changed.notified()).await;
        }
    }

    async fn poll(&self, link: &mut Link, active: &RoutesVersion) {
        let earlier = link.offer.take();
        let in_use = earlier.iter().flat_map(|it| it.replaced_in_use(active));
        let request = SyncRoutesRequest {
            edge: self.name.to_string(),
            known: earlier.as_ref().map(Offer::ids).unwrap_or_default(),
            in_use: in_use.chain([active.id]).collect(),
            is_ahead: std::mem::take(&mut link.is_behind),
        };
        let offer = match link.node.call(PATH, &self.credentials, &request, CALL_TIMEOUT).await {
            Ok(response) => Offer::new(response, earlier),
            Err(error) => {
                // Such a node would judge requests by its own version of their routes.
                if error.status().code() == Code::Unimplemented {
                    link.node.set_too_old(true);
                    self.report(Lag::NodeTooOld, link.node.address());
                }
                return;
            }
        };
        link.node.set_too_old(false);
        self.reached.cancel();
        link.is_behind = !offer.serves(active);
        if !offer.replaced_in_use(active).is_empty() {
            self.report(Lag::NodeAhead, link.node.address());
        }
        link.offer = Some(offer);
    }

    /// Whether the edge may change to `next`. Marks the nodes that it waits for. `stays` says that
    /// `next` has the same nodes; only `links` then has every address of their names.
    fn judge(
        &self,
        active: &RoutesVersion,
        next: &Authorization,
        links: &mut [Link],
        next_links: &mut [Link],
        stays: bool,
    ) -> bool {
        let is_failing = !offers(links).any(|it| it.serves(active));
        let all: Vec<_> = offers(links).chain(offers(next_links)).collect();
        let change = Change::new(active, &next.version, &all);
        let deciding = if stays && offers(links).next().is_some() { links } else { next_links };
        if offers(deciding).next().is_none() {
            self.report(Lag::NoNode, nodes_of(next).map_or("", |it| &it.name));
            return next.on_route_mismatch == OnRouteMismatch::UseNewest;
        }
        for link in deciding.iter_mut() {
            // Other nodes may lack unchanged routes too.
            let has_rest = |it: &Offer| stays || is_failing || it.serves(&next.version);
            link.is_behind =
                link.offer.as_ref().is_some_and(|it| !it.accepts(&change) || !has_rest(it));
        }
        are_current(deciding) || is_failing && offers(deciding).any(|it| it.serves(&next.version))
    }

    fn report(&self, lag: Lag, name: &str) {
        self.decider.config().lag.report(lag, name, self.decider.clock().monotonic());
    }
}

/// A link for each node, from `before` if that has one.
fn link_all(nodes: Vec<Node>, mut before: Vec<Link>) -> Vec<Link> {
    let link = |node: Node| match before.iter().position(|it| it.node == node) {
        Some(index) => before.swap_remove(index),
        None => Link { node, offer: None, is_behind: false },
    };
    nodes.into_iter().map(link).collect()
}

/// Whether the nodes that get calls have the routes. One that is cut off must hold nothing back.
fn are_current(links: &[Link]) -> bool {
    let responding = || links.iter().filter(|link| link.offer.is_some());
    let state = |link: &Link| link.node.health().state().max(NodeState::Unknown);
    let Some(best) = responding().map(state).min() else { return false };
    responding().all(|link| !link.is_behind || state(link) > best)
}

fn offers(links: &[Link]) -> impl Iterator<Item = &Offer> {
    links.iter().filter_map(|link| link.offer.as_ref())
}

fn nodes_of(config: &Authorization) -> Option<&Arc<Service>> {
    config.table.decided_by.as_ref()
}

fn has_same_endpoints(one: Option<&Arc<Service>>, other: Option<&Arc<Service>>) -> bool {
    one.map(|it| &it.endpoints) == other.map(|it| &it.endpoints)
}
