//! The handshake of version 0.1.4, in which every call carries the cluster's secret.
//!
//! Members prove the secret by TLS, which the transport below this crate provides. The old handshake
//! serves only a rolling upgrade. It gives the secret to whoever listens, so a stranger must not be
//! able to ask for it: a node uses it only while another member does, which takes the secret.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::timing;

/// Bytes of a secret, at least: 128 bits are beyond guessing.
pub const SECRET_BYTES_MIN: usize = 16;

/// Bytes of a secret, at most. It bounds the first frame of a link.
pub const SECRET_BYTES_MAX: usize = 1_024;

const METADATA: &str = "tollgate-peer-secret-bin";

/// How long after its last call an old member is taken to be gone. A running one calls every second.
const OLD_MEMBER_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether and how a node talks to members of 0.1.4. Clones share their state. By default, it does
/// not talk to them.
#[derive(Clone, Default)]
pub struct OldHandshake(Arc<Mutex<Option<State>>>);

struct State {
    secret: Bytes,
    /// Also accepted, during a rotation. It is never sent.
    second_secret: Option<Bytes>,
    /// Whether this node must call first, because the old members do not know its address.
    calls_first: bool,
    /// When a member last sent `secret`.
    last_received: Option<Instant>,
}

impl OldHandshake {
    /// Accepts both secrets. With `calls_first`, it sends the first one unasked until it has joined.
    pub fn new(secret: &[u8], second_secret: Option<&[u8]>, calls_first: bool) -> Self {
        let state = State {
            secret: Bytes::copy_from_slice(secret),
            second_secret: second_secret.map(Bytes::copy_from_slice),
            calls_first,
            last_received: None,
        };
        Self(Arc::new(Mutex::new(Some(state))))
    }

    /// Whether a peer that does not answer by TLS may get the secret.
    pub fn is_in_use(&self) -> bool {
        self.secret_to_send().is_some()
    }

    /// Notes that this node is a member, so that old members call it.
    pub(crate) fn note_joined(&self) {
        if let Some(state) = self.0.lock().as_mut() {
            state.calls_first = false;
        }
    }

    /// Neither sends nor accepts the secret from now on.
    pub(crate) fn end(&self) {
        *self.0.lock() = None;
    }

    pub(super) fn secret_to_send(&self) -> Option<Bytes> {
        let state = self.0.lock();
        let state = state.as_ref()?;
        let has_old_member =
            state.last_received.is_some_and(|at| at.elapsed() < OLD_MEMBER_TIMEOUT);
        if state.calls_first || has_old_member {
            return Some(state.secret.clone());
        }
        None
    }

    /// Whether a call carries a valid secret.
    pub(super) fn accepts_call(&self, metadata: &MetadataMap) -> bool {
        let Some(value) = metadata.get_bin(METADATA) else { return false };
        value.to_bytes().is_ok_and(|received| self.accepts(&received))
    }

    /// Compares in constant time.
    pub(super) fn accepts(&self, received: &[u8]) -> bool {
        let mut state = self.0.lock();
        let Some(state) = state.as_mut() else { return false };
        if verify_slices_are_equal(received, &state.secret).is_ok() {
            state.last_received = Some(timing::now());
            return true;
        }
        // The second secret may be one that has leaked, so it must not earn its sender the first.
        let Some(second_secret) = &state.second_secret else { return false };
        verify_slices_are_equal(received, second_secret).is_ok()
    }
}

impl fmt::Debug for OldHandshake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OldHandshake(..)")
    }
}

impl Interceptor for OldHandshake {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(secret) = self.secret_to_send() {
            let mut value = BinaryMetadataValue::from_bytes(&secret);
            value.set_sensitive(true);
            request.metadata_mut().insert_bin(METADATA, value);
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn secret_goes_only_where_it_came_from() {
        let handshake = OldHandshake::new(b"first", Some(b"second"), false);
        assert!(!handshake.is_in_use());
        assert!(!handshake.accepts(b"guess"));
        assert!(!handshake.accepts(b""));
        assert!(handshake.accepts(b"second"));
        assert!(!handshake.is_in_use());

        assert!(handshake.accepts(b"first"));
        assert!(handshake.is_in_use());
        tokio::time::advance(OLD_MEMBER_TIMEOUT).await;
        assert!(!handshake.is_in_use());
    }

    #[test]
    fn joining_node_calls_first() {
        let mut handshake = OldHandshake::new(b"first", None, true);
        let call = handshake.call(Request::new(())).unwrap();
        assert!(OldHandshake::new(b"first", None, false).accepts_call(call.metadata()));
        assert!(!format!("{call:?} {handshake:?}").contains("Zmlyc3Q"));

        handshake.note_joined();
        assert!(handshake.call(Request::new(())).unwrap().metadata().is_empty());
    }

    #[test]
    fn ended_handshake_cannot_be_provoked() {
        let handshake = OldHandshake::new(b"first", None, true);
        handshake.end();
        assert!(!handshake.accepts(b"first"));
        assert!(!handshake.is_in_use());
    }
}
