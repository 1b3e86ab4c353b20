//! Servers of which each can answer, and which of them is asked next.

use std::io;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use http::HeaderName;
use http::uri::Scheme;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Ejection, HalfOpen, Open, Outliers, Pass, State};

use super::budget::Budget;
use super::endpoint::{Endpoint, Place};
use super::health::Check;
use super::maglev;
use super::passage::Guarded as _;
use super::room::Room;
use super::unanswered::Unanswered;
use super::wire::open;
use crate::protocol::Protocol;

/// How long a connection is kept without a request, if nothing else is said.
const IDLE: Duration = Duration::from_secs(30);

/// When a server gets no requests for a while, if nothing else is said.
pub(super) const EJECTION: Ejection = Ejection {
    failures: 5,
    rate: None,
    open: Duration::from_secs(30),
    open_max: Duration::from_secs(300),
    half_open: HalfOpen::Everybody,
};

/// Servers of which each can answer.
#[derive(Clone, Debug)]
pub struct Service {
    /// Its name.
    pub name: Arc<str>,
    /// `HOST:PORT` of each; of a name, every address is one.
    pub endpoints: Box<[Arc<str>]>,
    /// What they speak.
    pub protocol: Protocol,
    /// How they show who they are; nothing: in the clear.
    pub tls: Option<Tls>,
    /// Which of them is asked next.
    pub balance: Balance,
    /// How they are asked whether they are well.
    pub check: Option<Check>,
    /// How long a connection may take to be made.
    pub connect_max: Duration,
    /// How long an answer may take to begin once the request has been sent, all tries together.
    pub answer_max: Duration,
    /// How long that may take in one try; nothing: as long as there is.
    pub try_max: Option<Duration>,
    /// How often a request may be tried again.
    pub retries_max: u32,
    /// How long a connection is kept without a request.
    pub idle_max: Duration,
    /// When a server gets no requests for a while. If that is [`HalfOpen::OneProbe`], no request is sent where all
    /// are shut; otherwise they get requests all the same, when most of them are.
    pub ejection: Ejection,
    /// How they are compared with each other; nothing: they are not.
    pub outliers: Option<Outliers>,
    /// Requests that may be under way at once; nothing: any number.
    pub requests_max: Option<u32>,
    /// What is known of them now.
    pub(super) live: Arc<OnceLock<Live>>,
}

/// TLS towards servers.
#[derive(Clone, Debug)]
pub struct Tls {
    /// Who vouches for them, and what they are shown.
    pub config: Arc<ClientConfig>,
    /// Who they have to be; nothing: whoever their address names.
    pub name: Option<ServerName<'static>>,
    /// Another one for other settings: connections under the old ones are not kept.
    pub mark: u64,
}

/// Which server is asked next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Balance {
    /// Of two by chance, the one that is likely to answer first.
    #[default]
    Fastest,
    /// Of two by chance, the one with fewer requests.
    LeastRequests,
    /// Each in turn.
    RoundRobin,
    /// The one that this header's value belongs to; without a name, the client's address.
    Hash(Option<HeaderName>),
}

/// What is known of a service now.
#[derive(Debug)]
pub(super) struct Live {
    members: ArcSwap<Members>,
    pub(super) budget: Budget,
    /// Requests that are under way, where somebody counts them.
    requests: Arc<AtomicU32>,
    /// Connections that were opened for themselves.
    dials: AtomicUsize,
}

/// A server as it is at the moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Where it is.
    pub address: Arc<str>,
    /// Whether checks say that it is not well.
    pub is_down: bool,
    /// Whether it gets requests.
    pub breaker: State,
    /// How often it got none for a while.
    pub openings: u64,
    /// Requests that it has not answered to their end.
    pub pending: u32,
}

#[derive(Debug)]
pub(super) struct Members {
    pub(super) endpoints: Box<[Arc<Endpoint>]>,
    /// Of which keys each is asked.
    places: Box<[u16]>,
}

/// What a server is chosen by.
pub(super) struct Wish<'a> {
    pub(super) now: Monotonic,
    /// Any number, another one each time.
    pub(super) random: u64,
    pub(super) key: u64,
    /// Who has been asked.
    pub(super) tried: &'a [Arc<Endpoint>],
}

impl Service {
    /// Servers that speak HTTP/1.1 in the clear.
    pub fn new(name: &str, endpoints: impl IntoIterator<Item = Arc<str>>) -> Self {
        Self {
            name: name.into(),
            endpoints: endpoints.into_iter().collect(),
            protocol: Protocol::Http1,
            tls: None,
            balance: Balance::default(),
            check: None,
            connect_max: Duration::from_secs(1),
            answer_max: Duration::from_secs(15),
            try_max: None,
            retries_max: 2,
            idle_max: IDLE,
            ejection: EJECTION,
            outliers: None,
            requests_max: None,
            live: Arc::default(),
        }
    }

    /// Goes on with what is known of the servers that `before` had, too.
    pub fn resume(&self, before: &Self) {
        let mark = |service: &Self| service.tls.as_ref().map(|tls| tls.mark);
        let known = before.live().members.load();
        let is_same = self.protocol == before.protocol && mark(self) == mark(before);
        let known = if is_same { &*known.endpoints } else { &[] };
        let requests = Arc::clone(&before.live().requests);
        self.live.get_or_init(|| Live::new(self, known, requests));
    }

    /// Connects to a server for a conversation that lasts, to one that is well if there is any. The next call begins
    /// with another one.
    ///
    /// # Errors
    /// Why the last one that was tried takes no connection.
    pub async fn dial(&self) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>> {
        let members = self.members().clone();
        let first = self.live().dials.fetch_add(1, Relaxed);
        let endpoints = members.endpoints.iter();
        let mut endpoints: Vec<_> =
            endpoints.cycle().skip(first).take(members.endpoints.len()).collect();
        endpoints.sort_by_key(|endpoint| endpoint.is_down.load(Relaxed));
        let mut failed = io::Error::from(io::ErrorKind::NotFound);
        for endpoint in endpoints {
            match timeout(self.connect_max, open(&endpoint.place, self.tls.as_ref())).await {
                Ok(Ok(wire)) => return Ok(wire),
                Ok(Err(error)) => failed = error,
                Err(_) => failed = io::ErrorKind::TimedOut.into(),
            }
        }
        Err(failed)
    }

    /// Its servers.
    pub fn servers(&self, now: Monotonic) -> Vec<Server> {
        let server = |endpoint: &Arc<Endpoint>| Server {
            address: Arc::clone(&endpoint.place.address),
            is_down: endpoint.is_down.load(Relaxed),
            breaker: endpoint.gate.state(now),
            openings: endpoint.gate.openings(),
            pending: endpoint.pending(),
        };
        self.members().endpoints.iter().map(server).collect()
    }

    /// Whether those that are out get requests all the same, because most are.
    pub fn is_in_panic(&self, now: Monotonic) -> bool {
        self.has_panic(&self.members(), now)
    }

    /// A place among the requests that are under way; an error, if all are taken.
    pub(super) fn room(&self) -> Result<Option<Room>, Full> {
        let Some(most) = self.requests_max else { return Ok(None) };
        Room::take(&self.live().requests, most).map(Some).ok_or(Full)
    }

    /// Says why a server has not answered: at most one line in ten seconds for each, with the number of others.
    pub(super) fn complain(&self, endpoint: &Endpoint, unanswered: &Unanswered, now: Monotonic) {
        let Unanswered { failed, cause, .. } = unanswered;
        if let Some(others) = endpoint.complaints.count(now) {
            let (service, endpoint) = (&*self.name, &*endpoint.place.address);
            tracing::warn!(event = "upstream_failed", service, endpoint, ?failed, %cause, others);
        }
    }

    /// What its servers are asked over.
    pub(super) fn scheme(&self) -> Scheme {
        if self.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP }
    }

    pub(super) fn live(&self) -> &Live {
        self.live.get_or_init(|| Live::new(self, &[], Arc::default()))
    }

    pub(super) fn members(&self) -> arc_swap::Guard<Arc<Members>> {
        self.live().members.load()
    }

    /// Has these servers from now on. Nothing is forgotten of those that stay.
    pub(super) fn replace(&self, places: &[Place]) {
        let members = self.members();
        if !members.endpoints.iter().map(|endpoint| &endpoint.place).eq(places) {
            let next = Members::new(self, places, &members.endpoints);
            self.live().members.store(Arc::new(next));
        }
    }

    /// Whether no request is sent where all servers are shut.
    fn fails_fast(&self) -> bool {
        self.ejection.half_open != HalfOpen::Everybody
    }

    /// Whether all servers get requests, because most are out: it is likelier then that something else is wrong.
    fn has_panic(&self, members: &Members, now: Monotonic) -> bool {
        let well = || members.endpoints.iter().filter(|one| one.is_well(now)).count();
        !self.fails_fast() && well() * 2 < members.endpoints.len()
    }

    /// Whether a request that some have had could go to another one.
    pub(super) fn has_others(&self, tried: &[Arc<Endpoint>], now: Monotonic) -> bool {
        let may = |one: &Arc<Endpoint>| {
            let is_shut = self.fails_fast() && one.gate.is_open(now);
            !is_shut && !tried.iter().any(|tried| Arc::ptr_eq(tried, one))
        };
        self.members().endpoints.iter().any(may)
    }

    /// The server that gets the request, and its leave.
    ///
    /// # Errors
    /// All have had it, or those that have not get none now.
    pub(super) fn choose(&self, wish: &Wish<'_>) -> Result<(Arc<Endpoint>, Pass), Nobody> {
        let members = self.members();
        if !self.fails_fast() {
            let chosen = self.pick(&members, wish).ok_or(Nobody::Left)?;
            let pass = chosen.admit(wish.now).unwrap_or_else(|_| chosen.gate.force());
            return Ok((chosen, pass));
        }
        // Another core may take a probe meanwhile. Then its server is shut for this one, which looks for another.
        for _ in 0..=members.endpoints.len() {
            let Some(chosen) = self.pick(&members, wish) else { break };
            if let Ok(pass) = chosen.admit(wish.now) {
                return Ok((chosen, pass));
            }
        }
        let shut = members.endpoints.iter().filter(|one| one.gate.is_open(wish.now));
        let first = shut.map(|one| one.gate.retry_after(wish.now)).min();
        Err(first.map_or(Nobody::Left, |retry_after| Nobody::Open(Open { retry_after })))
    }

    /// The server that gets the request next; nothing, if there is none left.
    fn pick(&self, members: &Members, wish: &Wish<'_>) -> Option<Arc<Endpoint>> {
        let (endpoints, fails_fast) = (&members.endpoints, self.fails_fast());
        if let ([only], false) = (&**endpoints, fails_fast) {
            return wish.tried.is_empty().then(|| Arc::clone(only));
        }
        let is_panic = self.has_panic(members, wish.now);
        let untried =
            |one: &&Arc<Endpoint>| !wish.tried.iter().any(|tried| Arc::ptr_eq(tried, one));
        let may = |one: &&Arc<Endpoint>| (is_panic || one.is_well(wish.now)) && untried(one);
        let from = |first: u64| {
            let first = (first % endpoints.len().max(1) as u64) as usize;
            endpoints[first..].iter().chain(&endpoints[..first])
        };
        let is_by_key = matches!(self.balance, Balance::Hash(_));
        if !is_by_key {
            // A server that has failed looks slow: without this, others would be preferred for long.
            let awaits = |one: &&Arc<Endpoint>| one.gate.awaits_probe(wish.now) && may(one);
            if let Some(one) = endpoints.iter().find(awaits) {
                return Some(Arc::clone(one));
            }
        }
        let two = || {
            let one = from(wish.random).find(may)?;
            let other =
                from(wish.random >> 32).find(|other| may(other) && !Arc::ptr_eq(one, other));
            Some((one, other.unwrap_or(one)))
        };
        let chosen = match &self.balance {
            Balance::Fastest => {
                two().map(|(a, b)| if b.load(wish.now) < a.load(wish.now) { b } else { a })
            }
            Balance::LeastRequests => {
                two().map(|(a, b)| if b.pending() < a.pending() { b } else { a })
            }
            Balance::RoundRobin => from(wish.key).find(may),
            Balance::Hash(_) => {
                let mut all = maglev::of(&members.places, wish.key);
                all.find_map(|place| endpoints.get(place).filter(may))
            }
        };
        // Nobody is well who was not asked: better one who is not than nobody. What a breaker has shut stays shut.
        let last =
            |one: &&Arc<Endpoint>| untried(one) && !(fails_fast && one.gate.is_open(wish.now));
        chosen.or_else(|| from(wish.random).find(last)).cloned()
    }
}

/// As many requests are under way as may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Full;

/// Why no server gets a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Nobody {
    /// All have had it.
    Left,
    /// Those that are left are shut.
    Open(Open),
}

impl Live {
    fn new(service: &Service, known: &[Arc<Endpoint>], requests: Arc<AtomicU32>) -> Self {
        let places: Vec<_> = service.endpoints.iter().map(Place::of).collect();
        // What a name stood for stays until it is looked up again.
        let of_names = |place: &Place| -> Vec<Place> {
            let found = known.iter().map(|known| &known.place);
            let found: Vec<_> = found.filter(|known| known.name == place.name).cloned().collect();
            if found.is_empty() { vec![place.clone()] } else { found }
        };
        let places: Vec<_> = places.iter().flat_map(of_names).collect();
        let members = Members::new(service, &places, known);
        let (members, budget) = (ArcSwap::from_pointee(members), Budget::default());
        Self { members, budget, requests, dials: AtomicUsize::default() }
    }
}

impl Members {
    fn new(service: &Service, places: &[Place], known: &[Arc<Endpoint>]) -> Self {
        let Service { name, balance, ejection, outliers, .. } = service;
        let endpoint = |place: &Place| {
            let known = known.iter().find(|known| known.place == *place).cloned();
            let endpoint = match known {
                Some(known) => {
                    known.gate.set_rules(ejection);
                    known
                }
                None => Arc::new(Endpoint::new(name, place.clone(), ejection)),
            };
            endpoint.is_compared.store(outliers.is_some(), Relaxed);
            endpoint
        };
        let names: Vec<_> = places.iter().map(|place| &*place.address).collect();
        let is_by_key = matches!(balance, Balance::Hash(_));
        let of_keys = if is_by_key { maglev::places(&names) } else { Box::default() };
        Self { endpoints: places.iter().map(endpoint).collect(), places: of_keys }
    }
}
