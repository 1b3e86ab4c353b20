//! Codec for a batch's replies.

use std::time::Duration;

use prost::Message as _;
use prost::bytes::Bytes;
use tollgate_core::bucket::{Bucket, Outcome};
use tollgate_core::command::{CommandError, Reply};
use tollgate_core::lease::Grant;
use tollgate_core::replica::CallResult;
use tollgate_core::store::{Balance, SettleOutcome};
use tollgate_core::time::{Now, saturating_nanos};

use super::bounds::{CALLS_MAX, CHARGES_MAX, REPLIES_BYTES_MAX, RESET_MAX};
use super::error::MalformedError;
use super::generated as wire;
use super::primitives::{read_all, read_text, required, truncate};
use crate::large;
use wire::reply::Reply as Kind;

/// Encodes a batch's replies, in call order.
pub fn encode_replies(replies: &[CallResult]) -> Bytes {
    let at = replies.iter().map(|result| result.at.log).max();
    let at = replies.iter().find(|result| Some(result.at.log) == at).map(|latest| latest.at);
    let at = at.unwrap_or_default();
    let replies = replies.iter().map(|result| {
        let own = (result.at != at).then(|| result.at.into());
        wire::Reply { at: own, ..write_result(result) }
    });
    wire::Replies { at: Some(at.into()), replies: replies.collect() }.encode_to_vec().into()
}

/// Decodes a batch's replies.
///
/// # Errors
/// [`MalformedError`].
pub fn decode_replies(replies: &[u8]) -> Result<Vec<CallResult>, MalformedError> {
    MalformedError::check_max(REPLIES_BYTES_MAX, "response bytes", replies.len())?;
    let wire::Replies { at, replies } = wire::Replies::decode(replies)?;
    MalformedError::check_max(CALLS_MAX, "responses", replies.len())?;
    let at = required("replies.at", at)?.into();
    replies.into_iter().map(|message| read_result(message, at)).collect()
}

/// Encodes one result with its own time.
pub(super) fn write_result(result: &CallResult) -> wire::Reply {
    let CallResult { reply, at, is_replay } = result;
    wire::Reply { at: Some((*at).into()), reply: Some(reply.into()), is_repeated: *is_replay }
}

/// Decodes one result; its time defaults to `at`.
pub(super) fn read_result(message: wire::Reply, at: Now) -> Result<CallResult, MalformedError> {
    let reply = required("reply", message.reply)?.try_into()?;
    let at = message.at.map_or(at, Now::from);
    Ok(CallResult { reply, at, is_replay: message.is_repeated })
}

impl From<&Reply> for Kind {
    fn from(reply: &Reply) -> Self {
        match reply {
            Reply::Outcomes(all) => Self::Outcomes(wire::Outcomes { outcomes: outcomes(all) }),
            Reply::Previewed { peeked, outcomes: would_be } => Self::Previewed(wire::Previewed {
                peeked: outcomes(peeked),
                outcomes: outcomes(would_be),
            }),
            Reply::Held { id, outcomes: all, is_held } => Self::Held(wire::Held {
                outcomes: outcomes(all),
                is_held: *is_held,
                id: Some((*id).into()),
            }),
            Reply::Described(parts) => {
                Self::Described(wire::Parts { parts: parts.iter().map(wire::Part::from).collect() })
            }
            Reply::Settled { settled, reservation } => Self::Settled(wire::Settled {
                charged: settled.charged,
                uncharged: settled.uncharged,
                outcomes: outcomes(&settled.outcomes),
                reservation: Some((&**reservation).into()),
            }),
            Reply::Reset(all) => {
                Self::Reset(wire::ResetResult { buckets: all.iter().map(write_bucket).collect() })
            }
            Reply::Granted(all) => {
                let result =
                    |grant: &Option<Grant>| wire::LeaseResult { grant: grant.map(Into::into) };
                Self::Granted(wire::Granted { results: all.iter().map(result).collect() })
            }
            Reply::Updated(all) => Self::Updated(all.as_slice().into()),
            &Reply::ToppedUp(Balance { hits, is_repeated }) => {
                Self::ToppedUp(wire::Balance { hits, is_repeated })
            }
            Reply::Voided(keys) => {
                let keys = keys.iter().map(|key| (*key).into()).collect();
                Self::Voided(wire::Reset { keys, keeps_refunds: false })
            }
            Reply::Done => Self::Done(wire::Done {}),
            Reply::Failed(error) => Self::Failed(write_error(*error).into()),
        }
    }
}

impl TryFrom<Kind> for Reply {
    type Error = MalformedError;

    fn try_from(reply: Kind) -> Result<Self, MalformedError> {
        Ok(match reply {
            Kind::Outcomes(all) => Self::Outcomes(read_outcomes(all.outcomes)?),
            Kind::Previewed(all) => Self::Previewed {
                peeked: read_outcomes(all.peeked)?,
                outcomes: read_outcomes(all.outcomes)?,
            },
            Kind::Held(held) => Self::Held {
                id: required("held.id", held.id)?.into(),
                outcomes: read_outcomes(held.outcomes)?,
                is_held: held.is_held,
            },
            Kind::ToppedUp(wire::Balance { hits, is_repeated }) => {
                Self::ToppedUp(Balance { hits, is_repeated })
            }
            Kind::Described(message) => {
                Self::Described(read_all(CHARGES_MAX, "parts", message.parts)?)
            }
            Kind::Settled(message) => Self::Settled {
                settled: SettleOutcome {
                    charged: message.charged,
                    uncharged: message.uncharged,
                    outcomes: read_outcomes(message.outcomes)?,
                },
                reservation: Box::new(
                    required("settled.reservation", message.reservation)?.try_into()?,
                ),
            },
            Kind::Voided(all) => Self::Voided(all.keys.into_iter().map(Into::into).collect()),
            Kind::Reset(all) => {
                MalformedError::check_max(RESET_MAX, "buckets", all.buckets.len())?;
                Self::Reset(all.buckets.into_iter().map(read_bucket).collect::<Result<_, _>>()?)
            }
            Kind::Granted(wire::Granted { results }) => {
                MalformedError::check_max(CHARGES_MAX, "grants", results.len())?;
                Self::Granted(results.into_iter().map(|one| one.grant.map(Grant::from)).collect())
            }
            Kind::Updated(message) => Self::Updated(message.try_into()?),
            Kind::Done(wire::Done {}) => Self::Done,
            Kind::Failed(error) => Self::Failed(read_error(error)?),
        })
    }
}

fn outcomes(all: &[Outcome]) -> Vec<wire::Outcome> {
    all.iter().map(wire::Outcome::from).collect()
}

fn read_outcomes(message: Vec<wire::Outcome>) -> Result<Vec<Outcome>, MalformedError> {
    MalformedError::check_max(CHARGES_MAX, "outcomes", message.len())?;
    Ok(message.into_iter().map(Outcome::from).collect())
}

impl From<&Outcome> for wire::Outcome {
    fn from(outcome: &Outcome) -> Self {
        let (remaining, remaining_64) = large::split(outcome.remaining);
        Self {
            over: outcome.over,
            before: outcome.before,
            after: outcome.after,
            remaining,
            remaining_64,
            reset_after: saturating_nanos(outcome.reset_after),
            retry_after: outcome.retry_after.map(saturating_nanos),
        }
    }
}

impl From<wire::Outcome> for Outcome {
    fn from(message: wire::Outcome) -> Self {
        Self {
            over: message.over,
            before: message.before,
            after: message.after,
            remaining: large::join(message.remaining, message.remaining_64),
            reset_after: Duration::from_nanos(message.reset_after),
            retry_after: message.retry_after.map(Duration::from_nanos),
        }
    }
}

fn write_bucket(previous: &Option<(Bucket, Box<str>)>) -> wire::PreviousBucket {
    let Some((bucket, text)) = previous else { return wire::PreviousBucket::default() };
    wire::PreviousBucket { bucket: Some(bucket.snapshot().into()), text: truncate(text).to_owned() }
}

fn read_bucket(
    message: wire::PreviousBucket,
) -> Result<Option<(Bucket, Box<str>)>, MalformedError> {
    let Some(snapshot) = message.bucket else { return Ok(None) };
    let bucket = Bucket::from_snapshot(snapshot.try_into()?)?;
    Ok(Some((bucket, read_text(message.text)?)))
}

fn write_error(error: CommandError) -> wire::CommandError {
    match error {
        CommandError::Full => wire::CommandError::Full,
        CommandError::ReservationsFull => wire::CommandError::ReservationsFull,
        CommandError::UnknownReservation => wire::CommandError::UnknownReservation,
        CommandError::Conflict => wire::CommandError::Conflict,
        CommandError::IdempotencyFull => wire::CommandError::IdempotencyFull,
        CommandError::NotReady => wire::CommandError::NotReady,
        CommandError::ReplyExpired => wire::CommandError::ReplyExpired,
        CommandError::Malformed => wire::CommandError::Malformed,
        CommandError::RepliesFull => wire::CommandError::RepliesFull,
    }
}

fn read_error(found: i32) -> Result<CommandError, MalformedError> {
    Ok(match wire::CommandError::try_from(found) {
        Ok(wire::CommandError::Full) => CommandError::Full,
        Ok(wire::CommandError::ReservationsFull) => CommandError::ReservationsFull,
        Ok(wire::CommandError::UnknownReservation) => CommandError::UnknownReservation,
        Ok(wire::CommandError::Conflict) => CommandError::Conflict,
        Ok(wire::CommandError::IdempotencyFull) => CommandError::IdempotencyFull,
        Ok(wire::CommandError::NotReady) => CommandError::NotReady,
        Ok(wire::CommandError::ReplyExpired) => CommandError::ReplyExpired,
        Ok(wire::CommandError::Malformed) => CommandError::Malformed,
        Ok(wire::CommandError::RepliesFull) => CommandError::RepliesFull,
        Ok(wire::CommandError::Unspecified) | Err(_) => {
            return Err(MalformedError::Unknown { what: "reason", found });
        }
    })
}
