//! Serves the floor as `tonic` services are served: hyper's HTTP/2, with a task for each call. It
//! has Tollgate's cores, and its bounds on a connection's time and memory.
//!
//! It does not drain: the bench kills it.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

use anyhow::Context;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tollgate_listen::budget::{MemoryBudget, MeteredBody};
use tollgate_listen::drain::{CloseTriggers, ConnectionAge, until_drained};
use tollgate_runtime::connections::{Connection, EvictionPolicy};
use tollgate_runtime::cores::{BoxServe, Cores, Options, Serve};
use tollgate_runtime::drain::{Drain, DrainSignal};
use tollgate_runtime::io_timeout::TimeoutStream;
use tollgate_runtime::listen;
use tollgate_runtime::stream::{Peer, Stream};
use tollgate_service::grpc::{CallExecutor, Http2Bounds};
use tonic::body::Body;
use tonic::codegen::Service;

/// Far more than a bench opens.
const CONNECTIONS_MAX: usize = 10_000;

/// As Tollgate's default.
const IN_FLIGHT_BYTES_MAX: usize = 128 << 20;

/// Serves connections with a service that `tonic` has generated, which is always ready.
pub(crate) struct TonicServer<S> {
    service: S,
    budget: MemoryBudget,
    draining: DrainSignal,
}

impl<S> Serve for TonicServer<S>
where
    S: Service<Request<MeteredBody<Incoming>>, Response = Response<Body>, Error = Infallible>
        + Clone
        + 'static,
{
    fn connection(
        &self,
        stream: Stream,
        peer: Peer,
        _: Connection,
    ) -> impl Future<Output = ()> + 'static {
        let (service, budget, bounds) = (self.service.clone(), self.budget, Http2Bounds::default());
        let service = service_fn(move |request: Request<Incoming>| {
            service.clone().call(request.map(|body| MeteredBody::grpc(body, budget)))
        });
        let connection = http2::Builder::new(CallExecutor::new(budget, bounds.wait_max))
            .timer(TokioTimer::new())
            .auto_date_header(false)
            .max_concurrent_streams(bounds.streams_max)
            .keep_alive_interval(bounds.ping_after)
            .keep_alive_timeout(bounds.ping_timeout)
            .serve_connection(
                TokioIo::new(TimeoutStream::new(stream, bounds.io_timeouts)),
                service,
            );
        let triggers = CloseTriggers::new(self.draining.clone(), ConnectionAge::UNBOUNDED);
        until_drained(connection, |one| one.graceful_shutdown(), || true, triggers, "floor", peer)
    }
}

/// Binds, prints the address, and serves for as long as the process lives.
pub(crate) fn serve<S>(address: SocketAddr, workers: NonZeroUsize, service: S) -> anyhow::Result<()>
where
    S: Clone + Send + Sync + 'static,
    TonicServer<S>: Serve,
{
    let listener = listen::tcp(address)?;
    let bound = listener.local_addr()?;
    let options = Options {
        name: "core",
        count: workers.get(),
        connections_max: CONNECTIONS_MAX,
        eviction: EvictionPolicy::Idle,
        drain_max: Duration::ZERO,
    };
    // Never started; the cores hold its other end.
    let drain = Drain::new();
    let (budget, draining) = (MemoryBudget::new(IN_FLIGHT_BYTES_MAX), drain.watch());
    let make = move |_| {
        BoxServe::new(TonicServer { service: service.clone(), budget, draining: draining.clone() })
    };
    let cores = Cores::start(options, make).context("starting the cores")?;
    let acceptor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    eprintln!("listening {bound}");
    acceptor.block_on(cores.acceptor().accept(listener.into(), drain.watch())).context("accepting")
}
