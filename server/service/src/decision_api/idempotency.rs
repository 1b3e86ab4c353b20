//! Caches the last ten seconds of responses by idempotency key, in shards with a lock each. A
//! replicated ledger has its own cache, and this one stays empty.
//!
//! A shard stays locked while its operation runs, which awaits nothing, so a concurrent duplicate
//! gets the first one's response. Lock it before the ledger's locks, never after.

use std::future::Future;

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::HeaderValue;
use parking_lot::Mutex;
use prost::Message;
use tollgate_core::command::{DecisionTag, Idempotency};
use tollgate_core::descriptor::Entry;
use tollgate_core::idempotency::{
    IdempotencyBounds, IdempotencyError, IdempotencyKey, ResponseCache,
};
use tollgate_core::key::{Fingerprint, KeySecret, Shape};
use tollgate_core::time::LogTime;
use tollgate_proto::v1::CheckRequest;

use super::{CallContext, DecisionApi, DecisionApiError};
use crate::call_session::ids_of_check;
use crate::decide::{CallOptions, DecideError};
use crate::ledger::{KeyLog, KeyState};

/// Enough shards that cores rarely contend.
const SHARDS: usize = 64;

/// Keys of the whole node: ten thousand operations a second with a key each.
const KEYS_MAX: usize = 100_000;

/// Bytes of their answers.
const BYTES_MAX: usize = 128 * 1_024 * 1_024;

/// Bytes of one answer at most: a request's hundred descriptors, each with a name.
const RESPONSE_BYTES_MAX: usize = 64 * 1_024;

/// Cached responses, in their gRPC encoding.
#[derive(Debug)]
pub(super) struct ShardedCache {
    shards: Box<[Mutex<ResponseCache<Bytes>>]>,
}

impl Default for ShardedCache {
    fn default() -> Self {
        Self::new(IdempotencyBounds {
            keys_max: KEYS_MAX,
            bytes_max: BYTES_MAX,
            response_bytes_max: RESPONSE_BYTES_MAX,
        })
    }
}

impl ShardedCache {
    fn new(bounds: IdempotencyBounds) -> Self {
        let shard = IdempotencyBounds {
            keys_max: bounds.keys_max.div_ceil(SHARDS),
            bytes_max: bounds.bytes_max.div_ceil(SHARDS),
            ..bounds
        };
        Self {
            shards: (0..SHARDS)
                .map(|_| Mutex::new(ResponseCache::new(shard, Bytes::len)))
                .collect(),
        }
    }

    /// A keyed hash, so that callers cannot choose the shard.
    fn shard(
        &self,
        key: IdempotencyKey<'_>,
        secret: &KeySecret,
    ) -> Option<&Mutex<ResponseCache<Bytes>>> {
        let mut hasher = secret.hasher("");
        hasher.entry(Entry { key: "idempotency", value: key.as_str() });
        let hash = hasher.finish(Shape { algorithm: 0, window_nanos: 0, index: 0 }).low();
        self.shards.get(hash as usize % self.shards.len())
    }

    /// Drops expired entries; call it periodically.
    pub(super) fn sweep(&self, now: LogTime) {
        self.shards.iter().for_each(|shard| shard.lock().sweep(now));
    }
}

impl DecisionApi {
    /// Executes an operation or replays its last response. The canonical message and `verb`
    /// identify the request. A replicated ledger deduplicates across nodes itself, so the key is
    /// passed to `execute`.
    pub(super) async fn idempotent<T, M, F>(
        &self,
        key: &str,
        verb: &str,
        call: CallContext<'_>,
        canonical: impl FnOnce() -> M,
        execute: impl FnOnce(CallOptions) -> F,
    ) -> Result<T, DecisionApiError>
    where
        T: Message + Default,
        M: Message,
        F: Future<Output = Result<T, DecisionApiError>>,
    {
        let key = tollgate_proto::v1::idempotency_key(key)?;
        let Some(key) = key else {
            return execute(call.options()).await;
        };
        let key = IdempotencyKey::parse(key).map_err(|_| DecisionApiError::Internal)?;
        let decider = &self.shared.decider;
        let mut bytes = verb.as_bytes().to_vec();
        bytes.push(0);
        bytes.extend(canonical().encode_to_vec());
        let fingerprint = decider.secret().fingerprint(&bytes);
        if decider.ledger().is_replicated() {
            let idempotency_key = Some(Idempotency { key: key.as_str().into(), fingerprint });
            return execute(CallOptions { idempotency_key, ..call.options() }).await;
        }
        // A reservation bills nothing, and may not outlast the process.
        let may_bill = verb != "reserve" && decider.active().has_long_term;
        let log = decider.ledger().keys.as_deref().filter(|_| may_bill);
        self.idempotent_local(key, fingerprint, log, || execute(call.options()))
    }

    /// Makes a check with a numbered key refundable. It also counts once however late an attempt
    /// arrives, as from an agent that was frozen for longer than a key lasts.
    pub(super) fn tag_numbered(
        &self,
        check: &CheckRequest,
        call: CallContext<'_>,
        options: &mut CallOptions,
    ) {
        let token = call.authorization.map_or(&[][..], HeaderValue::as_bytes);
        let decider = &self.shared.decider;
        let Some(ids) = ids_of_check(check, token) else { return };
        options.bill = decider.active().has_long_term.then_some(ids.bill);
        // In a cluster any attempt may be a retry, which no lease or cached denial must answer.
        let is_retry = options.idempotency_key.take().is_some();
        options.decision = Some(DecisionTag { is_retry, ..ids.decision });
    }

    /// A local ledger responds immediately, so the lock is never held across a wait.
    fn idempotent_local<T, F>(
        &self,
        key: IdempotencyKey<'_>,
        fingerprint: Fingerprint,
        log: Option<&KeyLog>,
        execute: impl FnOnce() -> F,
    ) -> Result<T, DecisionApiError>
    where
        T: Message + Default,
        F: Future<Output = Result<T, DecisionApiError>>,
    {
        let decider = &self.shared.decider;
        let shard =
            self.idempotency.shard(key, decider.secret()).ok_or(DecisionApiError::Internal)?;
        let execute = || {
            let response = execute().now_or_never().unwrap_or(Err(DecisionApiError::Internal));
            response.map(|response| Bytes::from(response.encode_to_vec()))
        };
        let mut shard = shard.lock();
        let response = shard.get_or_execute(key, fingerprint, decider.now().log, || {
            let Some(log) = log else { return execute() };
            let now = decider.clock().wall();
            match log.earlier(key.as_str(), now) {
                Some((other, _)) if other != fingerprint => {
                    return Err(DecideError::Conflict.into());
                }
                Some((_, KeyState::Responded(response))) => return Ok(response),
                Some(_) => return Err(DecideError::TimedOut.into()),
                None => log.write(key.as_str(), fingerprint, &KeyState::Started, now),
            }
            let had_fault = decider.ledger().has_disk_fault();
            let response = execute();
            let state = match &response {
                Ok(response) => KeyState::Responded(response.clone()),
                // The call that meets a disk fault has counted; later ones are refused beforehand.
                Err(DecisionApiError::Unavailable { executed: true, .. }) if !had_fault => {
                    log.keep_unknown(key.as_str(), fingerprint, now);
                    KeyState::Started
                }
                Err(_) => KeyState::Failed,
            };
            log.write(key.as_str(), fingerprint, &state, now);
            response
        });
        drop(shard);
        match response {
            Ok(response) => T::decode(response).map_err(|_| DecisionApiError::Internal),
            Err(IdempotencyError::Conflict) => Err(DecisionApiError::IdempotencyConflict),
            Err(IdempotencyError::Full) => Err(DecisionApiError::IdempotencyFull),
            Err(IdempotencyError::Failed(failure)) => Err(failure),
        }
    }

    /// Drops expired responses. To be called about once a second by one owner.
    pub fn tick(&self) {
        let decider = &self.shared.decider;
        self.idempotency.sweep(decider.now().log);
        if let Some(log) = &decider.ledger().keys {
            log.sweep(decider.clock().wall());
        }
    }
}
