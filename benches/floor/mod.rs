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
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use clap::Parser;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_service_server::RateLimitServiceServer;
use tollgate_proto::authorization::authorization_server::AuthorizationServer;

use self::authorization::FixedResponse;
use self::service::NoDecision;
use crate::load::process::{START_TIME_MAX, ServerProcess};

/// A server that decides nothing, to measure against.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// The listen address; port 0 takes a free one.
    #[arg(long, default_value = "127.0.0.1:0")]
    address: SocketAddr,
    /// Worker threads, each with a runtime of its own.
    #[arg(long, default_value = "1")]
    workers: NonZeroUsize,
    /// Answer ext_authz instead of RLS, always with the encoded `CheckResponse` in this file.
    #[arg(long, value_name = "FILE")]
    answer: Option<PathBuf>,
}

/// Starts a floor as a child process. It answers RLS, or ext_authz with the response in `answer`.
pub(crate) fn start(workers: NonZeroUsize, answer: Option<&Path>) -> anyhow::Result<ServerProcess> {
    let mut command = Command::new(std::env::current_exe()?);
    command.env_clear().args(["floor", "--workers", &workers.to_string()]);
    if let Some(answer) = answer {
        command.arg("--answer").arg(answer);
    }
    launch(command)
}

/// Starts a command that calls [`run`], and waits until it listens.
pub(crate) fn launch(command: Command) -> anyhow::Result<ServerProcess> {
    let ready = |line: &str| line.strip_prefix("listening ")?.parse().ok();
    ServerProcess::start(command, tempfile::tempdir()?, START_TIME_MAX, ready)
}

/// Serves until the process is killed.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let (address, workers) = (arguments.address, arguments.workers);
    match &arguments.answer {
        None => serve::serve(address, workers, RateLimitServiceServer::new(NoDecision)),
        Some(file) => {
            let response = FixedResponse::read(file).with_context(|| file.display().to_string())?;
            serve::serve(address, workers, AuthorizationServer::new(response))
        }
    }
}
