//! Sends a declared operation, and gives its response the declared type.

use std::marker::PhantomData;
use std::rc::Rc;

use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tollgate_admin_api::endpoint::{Operation, Request};
use tollgate_core::time::Clock as _;
use tollgate_offline::{Evaluator, OfflineConfig};
use tollgate_runtime::clock::SystemClock;

use super::{AdminClient, Session, check_status};
use crate::error::{CliError, next};
use crate::exit::Cause;
use crate::output::JsonOutput;

/// A response of the type `T`. It stays JSON, so that the fields of a newer node are printed too.
pub(crate) struct Reply<T> {
    pub(crate) json: JsonOutput,
    response: PhantomData<T>,
}

impl<T: DeserializeOwned> Reply<T> {
    pub(super) const fn new(json: JsonOutput) -> Self {
        Self { json, response: PhantomData }
    }

    /// A result that the command has put together.
    pub(crate) fn from_value(value: &T) -> Result<Self, CliError>
    where
        T: Serialize,
    {
        JsonOutput::from_value(value).map(Self::new)
    }

    pub(crate) fn read(&self) -> Result<T, CliError> {
        self.json.read()
    }
}

impl AdminClient {
    /// Sends one operation.
    pub(crate) fn call<O: Operation>(&self, op: &O) -> Result<Reply<O::Response>, CliError> {
        self.session()?.call(op)
    }
}

impl Session {
    /// Sends one of several operations.
    pub(crate) fn call<O: Operation>(&mut self, op: &O) -> Result<Reply<O::Response>, CliError> {
        Ok(Reply::new(self.send_request(&encode(op)?)?))
    }

    fn send_request(&mut self, request: &Request) -> Result<JsonOutput, CliError> {
        let method = Method::try_from(request.endpoint.method).map_err(invalid)?;
        self.send(method, &request.target(), &request.body)
    }
}

/// Runs one operation on a configuration that no node serves, at the current time.
pub(crate) fn call_offline<O: Operation>(
    config: &Rc<OfflineConfig>,
    op: &O,
) -> Result<Reply<O::Response>, CliError> {
    let (request, evaluator) = (encode(op)?, Evaluator::new(config, SystemClock::start().wall()));
    let (head, body) = config.block_on(evaluator.call(&request)).into_parts();
    check_status(head.status, body, &request.target()).map(Reply::new)
}

pub(super) fn encode(op: &impl Operation) -> Result<Request, CliError> {
    op.to_request().map_err(invalid)
}

fn invalid(error: impl std::fmt::Display) -> CliError {
    CliError::new(Cause::Usage, format!("cannot encode the request: {error}"), next::OWN_HELP)
}
