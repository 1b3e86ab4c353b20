//! Refunds the billed hits of a request that reached no upstream.
//!
//! The receipt is the encrypted rollback, so any node can redeem it, and none stores it. The ledger
//! remembers a redeemed receipt for as long as it is valid, so it works once. A request that got no
//! decision has no receipt, and its [bill](tollgate_core::bill) is voided instead.

use std::time::Duration;

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::command::{Call, Command, CommandError};
use tollgate_core::decision::Code;
use tollgate_proto::edge::{self, RedeemRequest, RedeemResponse};

use super::{CheckResult, Decider, HoldRequest};
use crate::ledger::{Backend, Groups, LedgerError};

/// The longest wait for the cluster.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The right to a refund of one request's billed hits.
#[derive(Clone, Debug)]
pub enum Receipt {
    /// The rollback and its bill. Few are redeemed, so it is encrypted only then, or to leave this
    /// process.
    Open(Box<(Command, Option<BillId>)>),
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
        Some(Receipt::Open(Box::new((rollback, bill))))
    }

    /// Has a receipt redeemed soon, also through an outage or a restart of this process.
    pub fn queue_refund(&self, receipt: Receipt) {
        self.seal(receipt).into_iter().for_each(|text| self.backlog.push_refund(text.into()));
    }

    /// The text of a receipt.
    pub fn seal(&self, receipt: Receipt) -> Option<Box<str>> {
        let call = match receipt {
            Receipt::Open(open) => {
                let (rollback, bill) = *open;
                let bill = bill.map(|id| BillTag::new(BillKind::Redeemed, id));
                Call { bill, ..Call::new(rollback) }
            }
            Receipt::Sealed(text) => return Some(text),
        };
        let receipt = edge::Receipt {
            rollback: Some((&call).into()),
            uses_bills: true,
            ..Default::default()
        };
        let mut bytes = receipt.encode_to_vec();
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
        if let Backend::Agent(nodes) = &self.ledger.backend {
            return nodes.redeem(request, nodes.timeout(None)).await;
        }
        let call = if request.bills.is_empty() {
            self.open_receipt(&request.receipt)
        } else {
            let ids = request.bills.iter().map(|id| (*id).into()).collect();
            Some(Call::new(Command::Void { ids }))
        };
        let Some(call) = call else {
            // A fenced member has another cluster's secret, so its refusal must not be final.
            let is_pending = self.ledger.catch_up(Groups::ALL).await.is_err();
            return RedeemResponse { refunded: false, is_pending };
        };
        let deadline = self.clock().monotonic().plus(TIMEOUT);
        let result = self.ledger.execute(call, Some(deadline)).await;
        let too_late = LedgerError::Rejected(CommandError::UnknownReservation);
        RedeemResponse {
            refunded: result.is_ok(),
            is_pending: result.is_err_and(|it| it != too_late),
        }
    }

    /// The rollback of a valid receipt.
    fn open_receipt(&self, text: &str) -> Option<Call> {
        let mut bytes = STANDARD.decode(text).ok()?;
        let random = self.secret().fingerprint(&bytes);
        let (sealed, nonce) = bytes.split_last_chunk_mut::<NONCE_LEN>()?;
        let plain = self.receipt_key()?.open_in_place(Nonce::from(&*nonce), Aad::empty(), sealed);
        let receipt = edge::Receipt::decode(&*plain.ok()?).ok()?;
        // The ledger does not know whether a receipt from below feature level 17 was redeemed.
        if !receipt.uses_bills {
            return None;
        }
        let call = Call::try_from(receipt.rollback?).ok()?;
        let id = BillId { sender: random.high(), sequence: random.low() };
        let bill = call.bill.unwrap_or(BillTag::new(BillKind::Redeemed, id));
        Some(Call { bill: Some(bill), ..call })
    }

    fn receipt_key(&self) -> Option<LessSafeKey> {
        // Not UTF-8, so that no caller's text has this fingerprint.
        let key = self.secret().fingerprint(b"\xffreceipt");
        let bytes = [key.high(), key.low()].map(u64::to_le_bytes);
        UnboundKey::new(&AES_128_GCM, bytes.as_flattened()).ok().map(LessSafeKey::new)
    }
}
