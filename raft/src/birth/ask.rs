//! Asks the listed nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tollgate_core::time::{LogTime, Now, Wall};
use tollgate_proto::peer as message;
use tonic::Code;

use super::{Answer, Heard, Own, Position};
use crate::codec;
use crate::group::GroupId;
use crate::meta::{
    ClusterId, GROUPS_MAX, LEVEL_MIN, MEMBERS_MAX, NAME_BYTES_MAX, Spec, Start, is_name,
};
use crate::network::{Contacts, Peers, Refusal};
use crate::progress::Led;
use crate::types::{LogId, Member};

/// Longest wait for an answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// Characters of the reason why a node does not answer, at most: an address and a sentence.
const WHY_CHARS_MAX: usize = 600;

/// What became of asking all others to be members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// All are.
    Accepted,
    /// Somebody did not answer, or with an error; asking again may help.
    Unheard(String),
    /// Somebody has more than this node: another one is to found.
    Outdated,
    /// Somebody refused.
    Refused {
        /// Who.
        name: String,
        /// Its reason.
        reason: String,
    },
}

/// Why a node did not answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unanswered {
    refusal: Refusal,
    /// For people.
    why: String,
}

/// Asks every listed node, this one too, who it is. Those that do not answer are not in the answer; why
/// not is noted for operators.
pub(crate) async fn hello(peers: &Peers, own: &Own) -> BTreeMap<String, Answer> {
    let ask = async |(name, address): (&String, &String)| {
        (name.clone(), hello_one(peers, own, name.as_str(), address.as_str(), None).await)
    };
    let (mut heard, mut contacts) = (BTreeMap::new(), Contacts::default());
    for (name, answered) in join_all(own.peers.iter().map(ask)).await {
        match answered.and_then(unless_removed) {
            Ok(answer) => {
                contacts.starts.insert(answer.id);
                peers.refusals.note_answered(&name);
                let deaf = answer.unheard.get(&own.name);
                if peers.note_deaf(&name, deaf.is_some()) {
                    contacts.deaf.extend(deaf.map(|why| (name.clone(), why.clone())));
                }
                heard.insert(name, answer);
            }
            Err(Unanswered { refusal, why }) => {
                peers.refusals.note_unanswered(&name, refusal, &why);
                contacts.unheard.insert(name, why);
            }
        }
    }
    *peers.contacts.lock() = contacts;
    heard
}

/// A removed node counts as one that is away: nobody joins, founds or resumes anything with it.
fn unless_removed(answer: Answer) -> Result<Answer, Unanswered> {
    if !answer.is_removed() {
        return Ok(answer);
    }
    let why = "it was removed from its cluster, and belongs to none until it is started again";
    Err(Unanswered { refusal: Refusal::NoAnswer, why: why.to_owned() })
}

/// Asks the node that should be `name` who it is; an error says why there is no answer. `rival` is a
/// start that asks for its place.
pub(crate) async fn hello_one(
    peers: &Peers,
    own: &Own,
    name: &str,
    address: &str,
    rival: Option<&Start>,
) -> Result<Answer, Unanswered> {
    let request = message::HelloRequest {
        name: own.name.clone(),
        id: own.id,
        expects: name.to_owned(),
        names: own.peers.keys().cloned().collect(),
        rival: rival.map(Start::to_message),
    };
    let peer = peers.at(address);
    let mut client = peer.beat.clone();
    let away = || peer.unreached().unwrap_or_else(|| format!("{address} does not answer"));
    let (refusal, why) = match tokio::time::timeout(ASK_TIMEOUT, client.hello(request)).await {
        Ok(Ok(response)) => match read(response.into_inner()) {
            Some(answer) => return Ok(answer),
            None => (Refusal::NoAnswer, format!("what answers at {address} is no node")),
        },
        Ok(Err(status)) if status.code() == Code::Unauthenticated => {
            let why = format!(
                "the node at {address} has another cluster.secret than this one: give all \
                 nodes the same"
            );
            (Refusal::OwnSecret, why)
        }
        Ok(Err(_)) | Err(_) => (Refusal::NoAnswer, away()),
    };
    Err(Unanswered { refusal, why: why.chars().take(WHY_CHARS_MAX).collect() })
}

fn read(response: message::HelloResponse) -> Option<Answer> {
    let is_bounded = response.names.len() <= MEMBERS_MAX
        && response.members.len() <= MEMBERS_MAX
        && response.unreachable.len() <= MEMBERS_MAX
        && response.times.len() <= GROUPS_MAX as usize
        && response.seen.len().max(response.own.len()) <= 1 + GROUPS_MAX as usize
        && response.names.iter().chain([&response.name]).all(|name| name.len() <= NAME_BYTES_MAX);
    let cluster = match &response.cluster {
        none if none.is_empty() => None,
        some => Some(ClusterId::from_bytes(some)?),
    };
    is_bounded.then(|| Answer {
        name: response.name,
        id: response.id,
        names: response.names.into_iter().collect(),
        cluster,
        members: response.members.into_iter().collect(),
        ever_initialised: response.ever_initialised,
        revision: response.revision,
        level: response.level.max(LEVEL_MIN),
        wall: Wall::from_nanos(response.wall),
        times: response.times.into_iter().map(heard).collect(),
        legacy: response.legacy.and_then(Position::from_message),
        seen: response.seen.into_iter().filter_map(seen).collect(),
        own: response.own.into_iter().filter_map(seen).collect(),
        led: response.led.and_then(led),
        unheard: response.unreachable.into_iter().filter_map(unheard).collect(),
        is_leaderless: response.is_leaderless,
    })
}

fn unheard(message::Unreachable { name, why }: message::Unreachable) -> Option<(String, String)> {
    let is_bounded = is_name(&name) && why.chars().count() <= WHY_CHARS_MAX;
    is_bounded.then_some((name, why))
}

fn seen(log: message::SeenLog) -> Option<(GroupId, LogId)> {
    Some((log.group, codec::read_log_id(log.last?)))
}

fn led(led: message::Led) -> Option<Led> {
    let committed = codec::read_log_id(led.committed?);
    Some(Led { committed, elapsed: Duration::from_nanos(led.elapsed) })
}

fn heard(time: message::GroupTime) -> (GroupId, Heard) {
    let at = Now { log: LogTime::from_nanos(time.log), epoch: Wall::from_nanos(time.epoch) };
    (time.group, Heard { at, elapsed: Duration::from_nanos(time.elapsed) })
}

/// Asks all others to be members of a cluster whose group 0 begins with what this node has.
pub(crate) async fn found(peers: &Peers, own: &Own, spec: &Spec, after: Option<Position>) -> Found {
    let others = own.peers.iter().filter(|(name, _)| **name != own.name);
    let ask = |(name, address): (&String, &String)| {
        let (spec, after) = (Some(spec.to_message()), after.map(Position::to_message));
        let request = message::FoundRequest { from: own.id, spec, after };
        let (name, mut client) = (name.clone(), peers.at(address).beat.clone());
        async move {
            let answered = tokio::time::timeout(ASK_TIMEOUT, client.found(request)).await;
            match answered {
                Ok(Ok(response)) => match response.into_inner() {
                    message::FoundResponse { is_outdated: true, .. } => Found::Outdated,
                    accepted if accepted.refused.is_empty() => Found::Accepted,
                    message::FoundResponse { refused: reason, .. } => {
                        Found::Refused { name, reason }
                    }
                },
                Ok(Err(_)) | Err(_) => Found::Unheard(name),
            }
        }
    };
    let answers = join_all(others.map(ask)).await;
    let is_refused = |answer: &Found| matches!(answer, Found::Refused { .. });
    let worst = answers.iter().find(|answer| is_refused(answer));
    let worst = worst.or_else(|| answers.iter().find(|answer| **answer != Found::Accepted));
    worst.cloned().unwrap_or(Found::Accepted)
}

/// Asks all others for a change: whoever leads answers, with why it refuses, if it does; nothing if
/// nobody does.
pub(crate) async fn change(
    peers: &Peers,
    own: &Own,
    request: &message::ChangeRequest,
) -> Option<String> {
    let others = own.peers.iter().filter(|(name, _)| **name != own.name);
    let ask = |(_, address): (&String, &String)| {
        let (mut client, request) = (peers.at(address).beat.clone(), request.clone());
        async move {
            let answered = tokio::time::timeout(ASK_TIMEOUT, client.change(request)).await;
            Some(answered.ok()?.ok()?.into_inner().refused)
        }
    };
    join_all(others.map(ask)).await.into_iter().flatten().next()
}

/// What became of asking to be a member of a cluster that lives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Joined {
    /// The cluster names this start.
    Admitted(Spec),
    /// Nobody who answered leads group 0; asking again may help.
    Unheard,
    /// The leader refused.
    Refused(String),
}

/// Asks all others to let this start into `cluster`: whoever leads group 0 answers.
pub(crate) async fn join(peers: &Peers, own: &Own, cluster: ClusterId, level: u32) -> Joined {
    let Some(address) = own.peers.get(&own.name).cloned() else { return Joined::Unheard };
    let start = Start { id: own.id, member: Member { name: own.name.clone(), address } };
    let others = own.peers.iter().filter(|(name, _)| **name != own.name);
    let ask = |(_, address): (&String, &String)| {
        let cluster = cluster.to_bytes().to_vec().into();
        let request = message::JoinRequest { cluster, member: Some(start.to_message()), level };
        let mut client = peers.at(address).beat.clone();
        async move {
            let answered = tokio::time::timeout(ASK_TIMEOUT, client.join(request)).await;
            let message::JoinResponse { spec, refused } = answered.ok()?.ok()?.into_inner();
            Some(match spec.map(Spec::from_message) {
                Some(Ok(spec)) => Joined::Admitted(spec),
                Some(Err(bad)) => Joined::Refused(bad.to_string()),
                None => Joined::Refused(refused),
            })
        }
    };
    let answers: Vec<_> = join_all(others.map(ask)).await.into_iter().flatten().collect();
    let is_admitted = |answer: &&Joined| matches!(answer, Joined::Admitted(_));
    let best = answers.iter().find(is_admitted).or(answers.first());
    best.cloned().unwrap_or(Joined::Unheard)
}
