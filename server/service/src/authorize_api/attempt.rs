//! Derives the ledger's IDs for a call from its `attempt`.
//!
//! A retry may reach another version, so the derivation must never change.

use tollgate_proto::v1::{AttemptView, AuthorizeView, FieldError, FieldErrorKind};

use super::Caller;
use crate::call_session::{CallIds, Session};

/// The IDs of a call that has an `attempt`.
pub(super) fn ids(
    message: &AuthorizeView<'_>,
    caller: Caller<'_>,
) -> Result<Option<CallIds>, FieldError> {
    let Some(attempt @ AttemptView { session, sequence, oldest, .. }) = message.attempt else {
        return Ok(None);
    };
    if oldest > sequence {
        let fault = FieldErrorKind::OutOfRange { found: oldest, min: 0, max: sequence };
        return Err(fault.at("attempt.oldest"));
    }
    let session = Session::new(session, caller.token).map_err(|it| it.at("attempt.session"))?;
    Ok(Some(session.ids(attempt, &canonical(message))))
}

/// All that can change the decision, each part with its length.
fn canonical(message: &AuthorizeView<'_>) -> Vec<u8> {
    let AuthorizeView { route, method, scheme, host, path, ip, certificate, .. } = message;
    let mut bytes = Vec::with_capacity(1_024);
    let mut add = |part: &[u8]| {
        bytes.extend_from_slice(&(part.len() as u32).to_le_bytes());
        bytes.extend_from_slice(part);
    };
    add(&[message.can_hold.into(), message.can_wait.into(), message.values.len() as u8]);
    let values = message.values.iter().flat_map(|(name, value)| [name, value]);
    for text in [route, method, scheme, host, path, ip, certificate].into_iter().chain(values) {
        add(text.as_bytes());
    }
    for (name, value) in &message.headers {
        add(name.as_bytes());
        add(value);
    }
    // All nodes of a cluster must derive the same bytes, and those of 0.1.4 omit empty ones.
    for text in [message.counted, message.other_path].into_iter().filter(|it| !it.is_empty()) {
        add(text.as_bytes());
    }
    bytes
}
