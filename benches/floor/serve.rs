//! Serving the floor on Tollgate's own stack: the same cores, the same handing over of
//! connections, the same HTTP/2 with the same bounds.
//!
//! It does not drain: the bench kills it.

use std::io::Write;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

use anyhow::Context;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::tls::TlsAcceptor;
use tollgate_runtime::connections::EvictionPolicy;
use tollgate_runtime::cores::{BoxServe, Cores, Options, Serve};
use tollgate_runtime::drain::Drain;
use tollgate_runtime::listen;
use tollgate_service::grpc::{ConnectionAge, GrpcServer, Http2Bounds};

/// Far more than a bench opens.
const CONNECTIONS_MAX: usize = 10_000;

/// As Tollgate's default.
const IN_FLIGHT_BYTES_MAX: usize = 128 << 20;

/// Binds, says where, and serves for as long as the process lives.
pub(crate) fn serve<S>(address: SocketAddr, workers: NonZeroUsize, service: S) -> anyhow::Result<()>
where
    S: Clone + Send + Sync + 'static,
    GrpcServer<S>: Serve,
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
    let draining = drain.watch();
    let make = move |_| {
        BoxServe::new(GrpcServer {
            service: service.clone(),
            bounds: Http2Bounds::default(),
            budget: MemoryBudget::new(IN_FLIGHT_BYTES_MAX),
            acceptor: TlsAcceptor::plaintext(),
            age: ConnectionAge::UNBOUNDED,
            draining: draining.clone(),
        })
    };
    let cores = Cores::start(options, make).context("starting the cores")?;
    let acceptor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    announce(bound)?;
    acceptor.block_on(cores.acceptor().accept(listener.into(), drain.watch())).context("accepting")
}

/// The one line the bench waits for.
fn announce(address: SocketAddr) -> anyhow::Result<()> {
    let mut stdout = std::io::stdout().lock();
    writeln!(stdout, "listening {address}")?;
    stdout.flush().context("announcing the address")
}
