//! The floor: a server that decides nothing.
//!
//! It decodes the request and answers OK for every descriptor, on the runtime that Tollgate runs
//! on; or it answers ext_authz, always the same. What Tollgate costs beyond it is the cost of
//! deciding. It is no server for anything else: no limits, no drain, no health.

mod authorization;
mod serve;
mod service;

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Parser;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_service_server::RateLimitServiceServer;
use mimalloc::MiMalloc;
use tollgate_proto::authorization::authorization_server::AuthorizationServer;

use crate::authorization::FixedResponse;
use crate::service::NoDecision;

// The allocator is part of the runtime that both sides share.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// A server that decides nothing, to measure against.
#[derive(Debug, Parser)]
struct Arguments {
    /// Where to listen; port 0 takes a free one.
    #[arg(long, default_value = "127.0.0.1:0")]
    address: SocketAddr,
    /// How many threads serve, each with a runtime of its own.
    #[arg(long, default_value = "1")]
    workers: NonZeroUsize,
    /// Answer Envoy's ext_authz in the place of rate limits, always with the encoded `CheckResponse` of
    /// this file.
    #[arg(long, value_name = "FILE")]
    answer: Option<PathBuf>,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let (address, workers) = (arguments.address, arguments.workers);
    match arguments.answer {
        None => serve::serve(address, workers, RateLimitServiceServer::new(NoDecision)),
        Some(file) => {
            let response =
                FixedResponse::read(&file).with_context(|| file.display().to_string())?;
            serve::serve(address, workers, AuthorizationServer::new(response))
        }
    }
}
