//! Refunds the billed hits of a queued request that its edge never forwards.
//!
//! The receipt is the encrypted rollback, so any node can redeem it, and none stores it. It is valid
//! only around the time at which the request was due. That is shorter than an idempotency key
//! lasts, so it works once.

use std::time::Duration;

use aws_lc_rs::aead::{AES_128_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use prost::Message as _;
use tollgate_core::command::{Call, Command, Idempotency};
use tollgate_core::decision::Code;
use tollgate_core::idempotency::{IdempotencyBounds, IdempotencyKey, ResponseCache};
use tollgate_core::plan::Plan;
use tollgate_core::time::LogTime;
use tollgate_proto::edge::Receipt;

use super::{ChargeResult, Decider, HoldRequest};

/// How long a receipt is valid. With [`TIMEOUT`], it stays well below the idempotency keys' retention.
const VALIDITY: Duration = Duration::from_secs(5);

/// The longest wait for the cluster.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The receipts that a single node has redeemed. A cluster has them among its idempotency keys.
pub(super) struct RedeemedReceipts {
    cache: Mutex<ResponseCache<()>>,
    /// The previous process may have redeemed a receipt that was valid before this time.
    since: LogTime,
}

impl RedeemedReceipts {
    pub(super) fn new(since: LogTime) -> Self {
        let bounds =
            IdempotencyBounds { keys_max: 100_000, bytes_max: 32 << 20, response_bytes_max: 0 };
        Self { cache: Mutex::new(ResponseCache::new(bounds, |()| 0)), since }
    }
}

impl Decider {
    /// Adds a receipt to the result of a charge, if the request is billed and queued.
    #[inline]
    pub(super) fn with_receipt<'a>(
        &self,
        plan: &Plan<'_>,
        hold: Option<HoldRequest>,
        mut charged: ChargeResult<'a>,
    ) -> ChargeResult<'a> {
        if plan.is_billed {
            charged.receipt = self.issue_receipt(plan, hold, &charged);
        }
        charged
    }

    fn issue_receipt(
        &self,
        plan: &Plan<'_>,
        hold: Option<HoldRequest>,
        charged: &ChargeResult<'_>,
    ) -> Option<Box<str>> {
        let delay = charged.decision.delay();
        if delay.is_zero() || charged.decision.overall != Code::Ok {
            return None;
        }
        let mut charges = Vec::new();
        for (index, (operation, outcome)) in
            plan.operations.iter().zip(&charged.outcomes).enumerate()
        {
            let is_held = hold.is_some_and(|hold| hold.includes(plan, index));
            let is_spent = !outcome.over || operation.quota.is_rolled_back(true);
            if operation.quota.is_billed() && is_spent && !is_held {
                charges.push(operation.to_charge_op(self.secret()));
            }
        }
        if charges.is_empty() {
            return None;
        }
        let call = Call::new(Command::RollBack { charges, charged_at: charged.now });
        let due = charged.now.log.plus(delay).as_nanos();
        let mut bytes = Receipt { rollback: Some((&call).into()), due }.encode_to_vec();
        let nonce = self.receipt_key()?.seal_in_place_append_tag(Aad::empty(), &mut bytes).ok()?;
        bytes.extend(nonce.as_ref());
        Some(STANDARD.encode(bytes).into())
    }

    /// Refunds the hits of a receipt, and returns whether that has happened, now or before.
    pub async fn redeem(&self, receipt: &str) -> bool {
        if let Some(nodes) = self.nodes() {
            return nodes.redeem(receipt, nodes.timeout(None)).await;
        }
        let Some((command, idempotency, due)) = self.open_receipt(receipt) else { return false };
        let now = self.now().log;
        if !(due..due.plus(VALIDITY)).contains(&now) {
            return false;
        }
        let call = Call { idempotency: Some(idempotency.clone()), decision: None, command };
        let rollback = self.ledger.execute(call, Some(self.clock().monotonic().plus(TIMEOUT)));
        if self.ledger.is_replicated() {
            return rollback.await.is_ok();
        }
        let Ok(key) = IdempotencyKey::parse(&idempotency.key) else { return false };
        let execute = || rollback.now_or_never().and_then(Result::ok).map(drop).ok_or(());
        due >= self.redeemed.since
            && self
                .redeemed
                .cache
                .lock()
                .get_or_execute(key, idempotency.fingerprint, now, execute)
                .is_ok()
    }

    fn open_receipt(&self, text: &str) -> Option<(Command, Idempotency, LogTime)> {
        let mut bytes = STANDARD.decode(text).ok()?;
        let fingerprint = self.secret().fingerprint(&bytes);
        let (sealed, nonce) = bytes.split_last_chunk_mut::<NONCE_LEN>()?;
        let plain = self.receipt_key()?.open_in_place(Nonce::from(&*nonce), Aad::empty(), sealed);
        let Receipt { rollback, due } = Receipt::decode(&*plain.ok()?).ok()?;
        let key = format!("receipt-{:016x}{:016x}", fingerprint.high(), fingerprint.low()).into();
        let command = Call::try_from(rollback?).ok()?.command;
        Some((command, Idempotency { key, fingerprint }, LogTime::from_nanos(due)))
    }

    fn receipt_key(&self) -> Option<RandomizedNonceKey> {
        // Not UTF-8, so that no caller's text has this fingerprint.
        let key = self.secret().fingerprint(b"\xffreceipt");
        let bytes = [key.high(), key.low()].map(u64::to_le_bytes);
        RandomizedNonceKey::new(&AES_128_GCM, bytes.as_flattened()).ok()
    }
}
