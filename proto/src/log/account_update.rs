//! Codec for the commands that acknowledge a durable counter's event, or redate or delete it.

use tollgate_core::bucket::Redating;
use tollgate_core::command::{AccountAction, AccountUpdate};
use tollgate_core::time::Wall;

use super::error::MalformedError;
use super::generated as wire;
use super::primitives::required;
use wire::account_update::Action;

impl From<&AccountUpdate> for wire::AccountUpdate {
    fn from(update: &AccountUpdate) -> Self {
        let action = match update.action {
            AccountAction::Acknowledge(at) => Action::Acknowledge(at.as_nanos()),
            AccountAction::Delete => Action::Delete(wire::Done {}),
            AccountAction::Redate(Redating { window, utc_offset }) => {
                Action::Redate(wire::Redating {
                    window: Some(window.into()),
                    utc_offset: utc_offset.into(),
                })
            }
        };
        Self { key: Some(update.key.into()), action: Some(action) }
    }
}

impl TryFrom<wire::AccountUpdate> for AccountUpdate {
    type Error = MalformedError;

    fn try_from(update: wire::AccountUpdate) -> Result<Self, MalformedError> {
        let action = match required("account_update.action", update.action)? {
            Action::Acknowledge(at) => AccountAction::Acknowledge(Wall::from_nanos(at)),
            Action::Delete(_) => AccountAction::Delete,
            Action::Redate(wire::Redating { window, utc_offset }) => {
                let window = required("redating.window", window)?.try_into()?;
                let found = utc_offset.unsigned_abs().into();
                let invalid = |_| MalformedError::OutOfRange { what: "redating.utc_offset", found };
                let utc_offset = utc_offset.try_into().map_err(invalid)?;
                AccountAction::Redate(Redating { window, utc_offset })
            }
        };
        Ok(Self { key: required("account_update.key", update.key)?.into(), action })
    }
}
