//! Refunds the billed hits of a request that reached no upstream.
//!
//! The receipt is the encrypted rollback, so any node can redeem it, and none stores it. The ledger
//! remembers a redeemed receipt for as long as it is valid, so it works once. A request that got no
//! decision has no receipt, and its [bill](tollgate_core::bill) is voided instead.

use std::time::Duration;

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use prost::Message as _;
use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::command::{Call, Command, CommandError, DecisionTag, Idempotency};
use tollgate_core::decision::Code;
use tollgate_core::key::Fingerprint;
use tollgate_core::time::LogTime;
use tollgate_proto::edge::{self, RedeemRequest, RedeemResponse};

use super::{CheckResult, Decider, HoldRequest};
use crate::backlog::RECEIPT_VALIDITY;
use crate::ledger::{Backend, Groups, KeyState, LedgerError};

/// The longest wait for the cluster.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Below feature level 15 an idempotency key stands for the receipt, and must outlast it.
const KEYED_VALIDITY: Duration = Duration::from_secs(5);

/// The bits of a time in nanoseconds that are replaced to tell a second's receipts apart.
const RANDOM_BITS: u64 = (1 << 30) - 1;

/// Receipts share a session for 73 minutes, so a clock that was far ahead blocks no later ones.
const SESSION_SHIFT: u32 = 42;

/// The right to a refund of one request's billed hits.
#[derive(Clone, Debug)]
pub enum Receipt {
    /// The rollback, when its request is due, and its bill. Few are redeemed, so it is encrypted
    /// only then, or to leave this process.
    Open(Box<(Command, LogTime, Option<BillId>)>),
    /// The text for [`Decider::redeem`].
    Sealed(Box<str>),
}

impl Decider {
    /// The receipt of an allowed request that has spent billed hits. `held` has one bit for each
    /// descriptor whose hits are only held.
    pub(crate) fn issue_receipt(
        &self,
        checked: &mut CheckResult<'_>,
        held: u32,
        bill: Option<BillTag>,
    ) -> Option<Receipt> {
        let CheckResult { plan, decision, outcomes, now, receipt, .. } = checked;
        if let Some(text) = receipt.take() {
            return Some(Receipt::Sealed(text));
        }
        if decision.overall != Code::Ok {
            return None;
        }
        let hold = HoldRequest { id: None, descriptors: held };
        let mut charges = Vec::new();
        for (index, (operation, outcome)) in plan.operations.iter().zip(outcomes).enumerate() {
            if operation.quota.bills(outcome.over) && !hold.includes(plan, index) {
                charges.push(operation.to_charge_op(self.secret()));
            }
        }
        if charges.is_empty() {
            return None;
        }
        let rollback = Command::RollBack { charges, charged_at: *now };
        // Each attempt of a call gets a receipt, and its sender can void the bill too.
        let bill = bill.filter(|tag| tag.kind == BillKind::Numbered).map(|tag| tag.id);
        Some(Receipt::Open(Box::new((rollback, now.log.plus(decision.delay()), bill))))
    }

    /// Whether a request is refunded only once by all its receipts and its bill.
    pub(crate) fn refunds_once(&self) -> bool {
        match &self.ledger.backend {
            Backend::Local(_) => true,
            Backend::Replicated(store) => store.refunds_once(),
            Backend::Agent(nodes) => nodes.refunds_once(),
        }
    }

    /// Has a receipt redeemed soon, also through an outage or a restart of this process.
    pub fn queue_refund(&self, receipt: Receipt) {
        self.seal(receipt).into_iter().for_each(|text| self.backlog.push_refund(text.into()));
    }

    /// The text of a receipt.
    pub fn seal(&self, receipt: Receipt) -> Option<Box<str>> {
        let (call, due) = match receipt {
            Receipt::Open(open) => {
                let (rollback, due, bill) = *open;
                let bill = bill.map(|id| BillTag::new(BillKind::Redeemed, id));
                (
                    Call { bill: bill.filter(|_| self.refunds_once()), ..Call::new(rollback) },
                    due.as_nanos(),
                )
            }
            Receipt::Sealed(text) => return Some(text),
        };
        let uses_bills =
            !matches!(&self.ledger.backend, Backend::Replicated(it) if !it.keeps_bills());
        let mut bytes =
            edge::Receipt { rollback: Some((&call).into()), due, uses_bills }.encode_to_vec();
        // AWS-LC's own generator would block this thread for tens of milliseconds to seed itself.
        let mut nonce = [0; NONCE_LEN];
        getrandom::fill(&mut nonce).ok()?;
        let key = self.receipt_key()?;
        key.seal_in_place_append_tag(Nonce::from(&nonce), Aad::empty(), &mut bytes).ok()?;
        bytes.extend(nonce);
        Some(STANDARD.encode(bytes).into())
    }

    /// Refunds the hits of a receipt, or voids bills.
    pub async fn redeem(&self, request: &RedeemRequest) -> RedeemResponse {
        let call = match &self.ledger.backend {
            Backend::Agent(nodes) => return nodes.redeem(request, nodes.timeout(None)).await,
            _ if request.bills.is_empty() => self.open_receipt(&request.receipt),
            Backend::Replicated(store) if !store.keeps_bills() => {
                // A member that is cut off may not know the cluster's level.
                let is_pending = store.catch_up(Groups::ALL).await.is_err() || store.keeps_bills();
                return RedeemResponse { refunded: false, is_pending };
            }
            _ => {
                let ids = request.bills.iter().map(|id| (*id).into()).collect();
                Some(Call::new(Command::Void { ids }))
            }
        };
        let Some(call) = call else { return RedeemResponse::default() };
        // A single node shares this log with the version before bills, for upgrades and rollbacks.
        let id = self.secret().fingerprint(request.receipt.as_bytes());
        let log = self.ledger.refunds.as_deref().filter(|_| request.bills.is_empty());
        if log.is_some_and(|log| log.earlier(&key_of(id), self.clock().wall()).is_some()) {
            return RedeemResponse { refunded: true, is_pending: false };
        }
        let deadline = self.clock().monotonic().plus(TIMEOUT);
        let result = self.ledger.execute(call, Some(deadline)).await;
        if let Some(log) = log.filter(|_| result.is_ok()) {
            log.write(&key_of(id), id, &KeyState::Responded(Bytes::new()), self.clock().wall());
        }
        let too_late = LedgerError::Rejected(CommandError::UnknownReservation);
        RedeemResponse {
            refunded: result.is_ok(),
            is_pending: result.is_err_and(|it| it != too_late),
        }
    }

    /// The rollback of a valid receipt. Below feature level 17 it is a decision whose sequence is
    /// its time, so the ledger refuses every receipt that is older than those it remembers.
    fn open_receipt(&self, text: &str) -> Option<Call> {
        let mut bytes = STANDARD.decode(text).ok()?;
        let random = self.secret().fingerprint(&bytes);
        let (sealed, nonce) = bytes.split_last_chunk_mut::<NONCE_LEN>()?;
        let plain = self.receipt_key()?.open_in_place(Nonce::from(&*nonce), Aad::empty(), sealed);
        let edge::Receipt { rollback, due, uses_bills } =
            edge::Receipt::decode(&*plain.ok()?).ok()?;
        let (call, due) = (Call::try_from(rollback?).ok()?, LogTime::from_nanos(due));
        if uses_bills {
            let id = BillId { sender: random.high(), sequence: random.low() };
            let bill = call.bill.unwrap_or(BillTag::new(BillKind::Redeemed, id));
            return Some(Call { bill: Some(bill), ..call });
        }
        if !self.deduplicates() {
            let key = key_of(random).into();
            let idempotency = Some(Idempotency { key, fingerprint: random });
            let is_valid = (due..due.plus(KEYED_VALIDITY)).contains(&self.now().log);
            return is_valid.then_some(Call { idempotency, ..call });
        }
        let Command::RollBack { charged_at, .. } = &call.command else { return None };
        let nanos = charged_at.epoch.as_nanos();
        let [step, part, ..] = random.high().to_le_bytes();
        let tag = DecisionTag {
            session: self.secret().fingerprint(b"\xffrefunds").low() ^ (nanos >> SESSION_SHIFT),
            sequence: nanos ^ (random.low() & RANDOM_BITS),
            oldest: self.now().epoch.as_nanos().saturating_sub(RECEIPT_VALIDITY.as_nanos() as u64),
            step,
            part,
            is_retry: true,
        };
        (tag.sequence >= tag.oldest).then_some(Call { decision: Some(tag), ..call })
    }

    fn receipt_key(&self) -> Option<LessSafeKey> {
        // Not UTF-8, so that no caller's text has this fingerprint.
        let key = self.secret().fingerprint(b"\xffreceipt");
        let bytes = [key.high(), key.low()].map(u64::to_le_bytes);
        UnboundKey::new(&AES_128_GCM, bytes.as_flattened()).ok().map(LessSafeKey::new)
    }
}

fn key_of(receipt: Fingerprint) -> String {
    format!("receipt-{:016x}{:016x}", receipt.high(), receipt.low())
}
