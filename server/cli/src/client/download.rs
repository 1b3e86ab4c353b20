//! Reads a response of any length, one part at a time.

use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use http::Method;
use http_body_util::BodyExt as _;
use tollgate_http::Body;

use super::transport::{self, AdminRequest, TransportError};
use super::{Session, call, cancelled, check_status, transport_error};
use crate::error::CliError;

/// The longest wait for the next part. The node may first fetch a group from another member.
const IDLE_MAX: Duration = Duration::from_secs(300);

/// The most bytes of an error response.
const ERROR_BYTES_MAX: u64 = 1 << 20;

/// The body of a successful response.
pub(crate) struct Download {
    body: Body,
    session: Session,
    part: Bytes,
    /// Why reading failed.
    pub(crate) failure: Option<CliError>,
}

impl Session {
    /// Starts a backup, and waits for the head of its response.
    pub(crate) fn download(
        mut self,
        op: &tollgate_admin_api::op::Backup,
    ) -> Result<Download, CliError> {
        let target = &call::encode(op)?.target();
        let request =
            AdminRequest { method: Method::POST, target: target.to_owned(), body: String::new() };
        let config = self.connection.clone();
        let response = self.wait(transport::EXCHANGE_MAX, transport::open(&config, request))?;
        let (head, body) = response.into_parts();
        let mut download = Download { body, session: self, part: Bytes::new(), failure: None };
        if !head.status.is_success() {
            let mut error = Vec::new();
            // The status alone makes a message, too.
            drop(download.by_ref().take(ERROR_BYTES_MAX).read_to_end(&mut error));
            check_status(head.status, error.into(), target)?;
        }
        Ok(download)
    }

    fn wait<T>(
        &mut self,
        max: Duration,
        step: impl Future<Output = Result<T, TransportError>>,
    ) -> Result<T, CliError> {
        let Self { connection, runtime, interrupt } = self;
        runtime.block_on(async {
            tokio::select! {
                biased;
                _ = interrupt.recv() => Err(cancelled()),
                result = tokio::time::timeout(max, step) => result
                    .unwrap_or(Err(TransportError::Timeout(max)))
                    .map_err(|error| transport_error(&connection.endpoint, error)),
            }
        })
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            let body = &mut self.body;
            let next =
                async { body.frame().await.transpose().map_err(|it| transport::classify(&it)) };
            match self.session.wait(IDLE_MAX, next) {
                Ok(Some(frame)) => self.part = frame.into_data().unwrap_or_default(),
                Ok(None) => return Ok(0),
                Err(failure) => {
                    self.failure = Some(failure);
                    return Err(io::ErrorKind::ConnectionAborted.into());
                }
            }
        }
        let length = buffer.len().min(self.part.len());
        self.part.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
