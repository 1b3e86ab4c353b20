//! What a call to a single node's ledger may do to its durable counters.

use tollgate_core::command::Command;
use tollgate_core::plan::Plan;

/// Decides the locks of a call, and whether it needs the journal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AccountAccess {
    pub(super) is_change: bool,
    /// See [`Command::may_clear`].
    pub(super) may_clear: bool,
    /// Whether it may let other requests' admissions expire, which spends their estimates.
    pub(super) may_expire: bool,
}

impl From<&Command> for AccountAccess {
    fn from(command: &Command) -> Self {
        let may_expire = matches!(command, Command::Hold { .. } | Command::Admit { .. });
        Self { is_change: changes_accounts(command), may_clear: command.may_clear(), may_expire }
    }
}

impl From<&Plan<'_>> for AccountAccess {
    #[inline]
    fn from(plan: &Plan<'_>) -> Self {
        let is_change = plan.operations.iter().any(|op| op.quota.is_durable());
        let may_clear = plan.operations.iter().any(|op| op.quota.may_be_cleared_by(op.charge));
        Self { is_change, may_clear, may_expire: false }
    }
}

/// Whether a command may change a durable counter. Only the ledger knows that of a settlement
/// or a reset.
fn changes_accounts(command: &Command) -> bool {
    match command {
        Command::Charge { charges, .. } | Command::RollBack { charges, .. } => {
            charges.iter().any(|op| op.quota.is_durable())
        }
        Command::Admit { holds, charges, .. } => {
            holds.iter().map(|it| &it.op).chain(charges).any(|op| op.quota.is_durable())
        }
        Command::Hold { holds, .. } => holds.iter().any(|hold| hold.op.quota.is_durable()),
        Command::Settle { quotas, .. } => quotas.iter().any(|(_, quota)| quota.is_durable()),
        Command::Renew { leases } => leases.iter().any(|lease| lease.op.quota.is_durable()),
        Command::TopUp { .. } | Command::UpdateAccounts { .. } | Command::Void { .. } => true,
        _ => false,
    }
}
