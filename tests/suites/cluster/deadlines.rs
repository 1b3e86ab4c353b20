//! Calls are answered by their deadline while the leader is paused. They are sent as raw bytes, so
//! no client timer ends them.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use prost::Message as _;
use serde_json::json;
use tokio::task::JoinSet;
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{CheckRequest, CheckResponse, NamedLimit, Subject, Verdict};
use tollgate_tests::cluster::{Cluster, Node};
use tollgate_tests::http;
use tollgate_tests::raw_grpc::{RawGrpc, framed};
use tollgate_tests::startup::Addresses;
use tollgate_tests::wait::{self, Probe};
use tonic::Code;

use crate::client::failover::{GROUPS, lead_all};
use crate::cluster::{LIMITS, SECTIONS};

const CHECK: &str = "/tollgate.v1.Decisions/Check";

/// The paused leader.
const LEADER: &str = "a";

/// The one-second deadline plus a round trip on a busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The longest wait from the silence of a leader until every other node knows the next one.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(20);

/// Clients with a counter each, so that every group is used.
const CLIENTS: usize = 8;

/// Whether a check over gRPC is allowed.
async fn over_grpc(at: Addresses, client: usize) -> anyhow::Result<bool> {
    let values = [("client".to_owned(), client.to_string())].into();
    let limit = NamedLimit { name: "costly".into(), values, tier: String::new() };
    let subject = Some(Subject { kind: Some(Kind::Limit(limit)) });
    let check = CheckRequest { subject, ..CheckRequest::default() };
    let mut raw = RawGrpc::connect(at.decide).await?;
    let response = async {
        let mut call = raw.open_with(CHECK, &[("grpc-timeout", "1S")])?;
        call.send(framed(&check.encode_to_vec())).await?;
        call.finish().await
    };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await;
    let response = response.context("no answer over gRPC by the deadline")??;
    if response.code != Code::Ok {
        return Ok(false);
    }
    let message = response.body.get(5..).context("no message")?;
    Ok(CheckResponse::decode(message)?.verdict() == Verdict::Allowed)
}

/// Whether a check over HTTP is allowed.
async fn over_http(at: Addresses, client: usize) -> anyhow::Result<bool> {
    let values = json!({ "client": client.to_string() });
    let subject = json!({ "limit": { "name": "costly", "values": values } });
    let check = json!({ "subject": subject, "timeout_seconds": 1 }).to_string();
    let response = http::post(at.http, "/v1/check", &[], check);
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await;
    Ok(response.context("no answer over HTTP by the deadline")??.status == 200)
}

/// Checks every client at once on these nodes, over gRPC and HTTP; returns how many checks were not
/// allowed.
async fn count_refused(nodes: &[&Node]) -> anyhow::Result<usize> {
    let mut calls = JoinSet::new();
    for at in nodes.iter().map(|node| node.addresses()) {
        for client in 0..CLIENTS {
            calls.spawn(over_grpc(at, client));
            calls.spawn(over_http(at, client));
        }
    }
    let mut refused = 0;
    while let Some(allowed) = calls.join_next().await {
        refused += usize::from(!allowed??);
    }
    Ok(refused)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_leader_outlasts_no_deadline() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    lead_all(&cluster, LEADER).await?;
    cluster.node(LEADER)?.pause()?;
    let others: Vec<_> = cluster.nodes().iter().filter(|node| node.name() != LEADER).collect();
    // Some of them may find no leader yet; all of them are answered.
    count_refused(&others).await?;
    for node in &others {
        for group in GROUPS {
            wait::until("another leader", ELECTION_TIMEOUT, async || match node.leader(group) {
                Ok(Some(leader)) if leader != LEADER => Probe::Ready(()),
                other => Probe::NotYet(format!("{other:?} of group {group}")),
            })
            .await?;
        }
    }
    let refused = count_refused(&others).await?;
    ensure!(refused == 0, "{refused} checks were not allowed under the next leader");
    Ok(())
}
