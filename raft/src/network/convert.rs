//! Converts between openraft's types and wire messages. Decoding validates everything that openraft
//! assumes: a faulty peer must not crash this process.

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use openraft::vote::RaftLeaderId as _;
use tollgate_proto::peer as message;

use crate::codec::{
    MalformedError, entry, log_id, read_entry, read_log_id, read_vote, some_log_id, vote,
};
use crate::types::{NodeId, TypeConfig};

/// Encodes a leader's request.
pub fn append(request: &AppendEntriesRequest<TypeConfig>) -> message::AppendRequest {
    message::AppendRequest {
        route: None,
        vote: Some(vote(&request.vote)),
        previous: some_log_id(request.prev_log_id.as_ref()),
        entries: request.entries.iter().map(entry).collect(),
        committed: some_log_id(request.leader_commit.as_ref()),
    }
}

/// Decodes a leader's request.
///
/// # Errors
/// Unless the entries follow each other and the previous one, in terms of the leader or before.
pub fn read_append(
    from: NodeId,
    request: message::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, MalformedError> {
    let vote = read_vote(request.vote)?;
    if !vote.committed || *vote.leader_id.node_id() != from {
        return Err(MalformedError("the sender of the Raft log entries is not the leader"));
    }
    let prev_log_id = request.previous.map(read_log_id);
    let (mut term, mut next) = prev_log_id
        .map_or((0, 0), |previous| (previous.leader_id.term, previous.index.saturating_add(1)));
    let mut entries = Vec::with_capacity(request.entries.len());
    for entry in request.entries {
        let entry = read_entry(entry)?;
        let entry_term = entry.log_id.leader_id.term;
        if entry.log_id.index != next || entry_term < term || entry_term > vote.leader_id.term() {
            return Err(MalformedError("the Raft log entries are out of order"));
        }
        let after = next.checked_add(1).ok_or(MalformedError("a Raft log index is too large"))?;
        (term, next) = (entry_term, after);
        entries.push(entry);
    }
    let leader_commit = request.committed.map(read_log_id);
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

/// Encodes a follower's response.
pub fn append_response(result: &AppendResult<TypeConfig>) -> message::AppendResponse {
    use message::append_response::Outcome;
    let outcome = match result {
        Ok(id) => Outcome::Matching(message::Matching { id: some_log_id(id.as_ref()) }),
        Err(AppendError::Conflict { log_id: id, hint: _ }) => Outcome::Conflict(log_id(id)),
        Err(AppendError::HigherVote(higher)) => Outcome::HigherVote(vote(higher)),
    };
    message::AppendResponse { outcome: Some(outcome) }
}

/// Decodes a follower's response.
///
/// # Errors
/// If a field is missing.
pub fn read_append_response(
    response: message::AppendResponse,
) -> Result<AppendResult<TypeConfig>, MalformedError> {
    use message::append_response::Outcome;
    Ok(match response.outcome.ok_or(MalformedError("the response has no field `outcome`"))? {
        Outcome::Matching(message::Matching { id }) => Ok(id.map(read_log_id)),
        Outcome::Conflict(id) => Err(AppendError::Conflict { log_id: read_log_id(id), hint: None }),
        Outcome::HigherVote(vote) => Err(AppendError::HigherVote(read_vote(Some(vote))?)),
    })
}

pub(super) fn vote_request(request: &VoteRequest<TypeConfig>) -> message::VoteRequest {
    message::VoteRequest {
        vote: Some(vote(&request.vote)),
        last: some_log_id(request.last_log_id.as_ref()),
        is_transfer: request.leadership_transfer_from.is_some(),
    }
}

pub(super) fn read_vote_request(
    from: NodeId,
    request: message::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, MalformedError> {
    let vote = read_vote(request.vote)?;
    if vote.committed || *vote.leader_id.node_id() != from {
        return Err(MalformedError("the sender of the vote request is not the candidate"));
    }
    let mut read = VoteRequest::new(vote, request.last.map(read_log_id));
    // The message does not name the leader: `Group::handle_vote` puts it here.
    read.leadership_transfer_from = request.is_transfer.then_some(vote);
    Ok(read)
}

pub(super) fn vote_response(response: &VoteResponse<TypeConfig>) -> message::VoteResponse {
    message::VoteResponse {
        vote: Some(vote(&response.vote)),
        is_granted: response.vote_granted,
        last: some_log_id(response.last_log_id.as_ref()),
    }
}

pub(super) fn read_vote_response(
    response: message::VoteResponse,
) -> Result<VoteResponse<TypeConfig>, MalformedError> {
    let last = response.last.map(read_log_id);
    Ok(VoteResponse::new(read_vote(response.vote)?, last, response.is_granted))
}

pub(super) fn transfer(request: &TransferLeaderRequest<TypeConfig>) -> message::TransferRequest {
    message::TransferRequest {
        from: Some(vote(request.from_leader())),
        to: *request.to_node_id(),
        last: some_log_id(request.last_log_id()),
    }
}

pub(super) fn read_transfer(
    from: NodeId,
    request: message::TransferRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, MalformedError> {
    let vote = read_vote(request.from)?;
    if *vote.leader_id.node_id() != from {
        return Err(MalformedError("the sender of the leadership transfer is not the leader"));
    }
    Ok(TransferLeaderRequest::new(vote, request.to, request.last.map(read_log_id)))
}

pub(super) fn transfer_response(
    result: &Result<(), TransferLeaderError<TypeConfig>>,
) -> message::TransferResponse {
    use message::transfer_response::Refused;
    let refused = match result {
        Ok(()) => None,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            Some(Refused::VoteChanged(message::VoteChanged {
                expected: Some(vote(expected)),
                actual: Some(vote(actual)),
            }))
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            Some(Refused::NotFlushed(message::NotFlushed {
                expected: some_log_id(expected.as_ref()),
                actual: some_log_id(actual.as_ref()),
            }))
        }
    };
    message::TransferResponse { refused }
}

pub(super) fn read_transfer_response(
    response: message::TransferResponse,
) -> Result<Result<(), TransferLeaderError<TypeConfig>>, MalformedError> {
    use message::transfer_response::Refused;
    Ok(match response.refused {
        None => Ok(()),
        Some(Refused::VoteChanged(changed)) => Err(TransferLeaderError::VoteChanged {
            expected: read_vote(changed.expected)?,
            actual: read_vote(changed.actual)?,
        }),
        Some(Refused::NotFlushed(behind)) => Err(TransferLeaderError::LogNotFlushed {
            expected: behind.expected.map(read_log_id),
            actual: behind.actual.map(read_log_id),
        }),
    })
}
