//! Questions of this node's own, asked over the same kind of connections as requests of clients.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use http::header::{CONTENT_TYPE, HOST, TE};
use http::{HeaderMap, HeaderValue, Method, Uri};
use http_body_util::{BodyExt as _, Limited};
use tokio::time::timeout;
use tollgate_core::time::Clock;

use super::tries::{Call, Tried};
use super::{Failed, Head, Service, Upload, Upstreams};
use crate::grpc::grpc_status;

/// Bytes of an answer.
const ANSWER_MAX: usize = 1 << 20;

/// What stands before a message: whether it is compressed, and its length.
const PREFIX: usize = 5;

/// Calls services over gRPC, on one core.
pub struct Caller(Upstreams);

/// Why a call has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallFailed {
    /// Nobody has answered.
    #[error("no server has answered")]
    Unavailable,
    /// A server has, with this status of gRPC.
    #[error("a server has answered with status {0}")]
    Status(u16),
    /// What came is no answer.
    #[error("what a server has answered cannot be read")]
    Unreadable,
}

impl Caller {
    /// One that has no connection yet.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self(Upstreams::new(clock))
    }

    /// The message that answers `message`, whole within `most`. It is sent again only where nobody has looked at it.
    ///
    /// # Errors
    /// [`CallFailed`].
    pub async fn call(
        &self,
        service: &Service,
        path: &'static str,
        message: &[u8],
        most: Duration,
    ) -> Result<Bytes, CallFailed> {
        let answered = self.answer(service, path, message, most);
        timeout(most, answered).await.unwrap_or(Err(CallFailed::Unavailable))
    }

    async fn answer(
        &self,
        service: &Service,
        path: &'static str,
        message: &[u8],
        answer_max: Duration,
    ) -> Result<Bytes, CallFailed> {
        let mut body = BytesMut::with_capacity(PREFIX + message.len());
        body.put_u8(0);
        body.put_u32(u32::try_from(message.len()).map_err(|_| CallFailed::Unreadable)?);
        body.put_slice(message);
        let headers = HeaderMap::from_iter([
            (HOST, HeaderValue::from_str(&service.name).unwrap_or_else(|_| HOST.into())),
            (CONTENT_TYPE, HeaderValue::from_static("application/grpc")),
            (TE, HeaderValue::from_static("trailers")),
        ]);
        let head = Head { method: Method::POST, uri: Uri::from_static(path), headers };
        let answer_max = Some(answer_max);
        let call = Call { service, client: None, answer_max, deadline: None, trailers: false };
        let upload = Upload::of(body.freeze());
        let answered = self.0.ask(call, &head, &upload, &mut Tried::default()).await;
        let response = answered.map_err(|_: Failed| CallFailed::Unavailable)?;
        let early = grpc_status(response.headers());
        let body = Limited::new(response.into_body(), ANSWER_MAX).collect().await;
        let body = body.map_err(|_| CallFailed::Unreadable)?;
        match early.or_else(|| body.trailers().and_then(grpc_status)) {
            Some(0) => {}
            Some(status) => return Err(CallFailed::Status(status)),
            None => return Err(CallFailed::Unreadable),
        }
        let answer = body.to_bytes();
        let is_plain = answer.first() == Some(&0) && answer.len() >= PREFIX;
        is_plain.then(|| answer.slice(PREFIX..)).ok_or(CallFailed::Unreadable)
    }
}
