//! Polls a node until a condition holds or time runs out.

use std::time::Duration;

use http::Method;
use tollgate_admin_api::endpoint::Operation;

use super::transport::{AdminRequest, exchange};
use super::{Reply, Session, call, cancelled, check_status, transport_error};
use crate::error::{CliError, next};
use crate::exit::{Cause, Exit};

/// The pause between requests.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Session {
    /// Repeats a GET until `is_done` holds, for at most `timeout`. Also waits for a node that is
    /// not up yet.
    ///
    /// # Errors
    /// A permanent error at once; otherwise the last error, at the timeout.
    pub(crate) fn wait_for<O: Operation>(
        &mut self,
        op: &O,
        timeout: Duration,
        is_done: impl Fn(&O::Response) -> bool,
    ) -> Result<Reply<O::Response>, CliError> {
        let target = &call::encode(op)?.target();
        let Self { connection, runtime, interrupt } = self;
        let late =
            format!("no response from {} within {}s", connection.endpoint, timeout.as_secs_f64());
        let mut last = CliError::new(Cause::NoResponse, late, next::STATUS);
        let polling = async {
            loop {
                let request = AdminRequest {
                    method: Method::GET,
                    target: target.to_owned(),
                    body: String::new(),
                };
                let response = exchange(connection, request).await;
                let response =
                    response.map_err(|error| transport_error(&connection.endpoint, error));
                match response.and_then(|(status, body)| check_status(status, body, target)) {
                    Ok(response) if is_done(&response.read()?) => return Ok(response),
                    Ok(_) => {
                        let message = format!(
                            "the node did not become ready within {}s",
                            timeout.as_secs_f64()
                        );
                        last = CliError::new(Cause::NotReady, message, next::STATUS);
                    }
                    Err(failure) if failure.exit() == Exit::Unreachable => last = failure,
                    Err(failure) => return Err(failure),
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let result = runtime.block_on(async {
            tokio::select! {
                biased;
                _ = interrupt.recv() => Some(Err(cancelled())),
                result = tokio::time::timeout(timeout, polling) => result.ok(),
            }
        });
        result.unwrap_or(Err(last)).map(Reply::new)
    }
}
