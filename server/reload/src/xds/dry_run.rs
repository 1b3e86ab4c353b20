//! Applies raw xDS responses without a server, clock or node. For tests that have only bytes.

use tollgate_config::ratelimit::Options;
use tollgate_config::xds::Backoff;
use tollgate_config::{Domains, ResponseOptions};
use tollgate_core::key::KeySecret;
use tollgate_core::time::Monotonic;
use tollgate_service::snapshot::ActiveConfig;

use super::build::{Digests, build};
use super::grace::DomainNames;
use super::protocol::{BuildResult, ResponseMeta, Step, Subscription};
use super::wire::Response;

/// Hashes of keys matter to nobody here.
const SECRET: [u8; 16] = [7; 16];

/// A simulated stream and the resulting configuration.
#[derive(Debug)]
pub struct DryRun {
    options: Options,
    machine: Subscription,
    active: ActiveConfig,
    domains: Domains,
    digests: Digests,
}

/// The result of applying a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The response cannot be decoded, which ends the stream.
    Unreadable,
    /// The response has another resource type.
    Foreign,
    /// The content is already active.
    Unchanged,
    /// The content was refused before.
    Repeated,
    /// The response's valid parts were applied.
    Built {
        /// Domains taken from the response.
        accepted: usize,
        /// Errors by domain, or by resource if its domain is unknown.
        refused: Vec<(String, String)>,
    },
}

impl DryRun {
    /// A stream on which nothing has come.
    pub fn new(options: Options) -> Self {
        let mut machine = Subscription::new(Backoff::default());
        machine.on_open(Monotonic::default());
        let active = ActiveConfig::unloaded(ResponseOptions::default(), &KeySecret::new(SECRET));
        Self { options, machine, active, domains: Domains::new(), digests: Digests::default() }
    }

    /// Applies a `DiscoveryResponse`.
    pub fn apply(&mut self, bytes: &[u8]) -> Outcome {
        let Ok(response) = Response::decode(bytes) else { return Outcome::Unreadable };
        if !response.is_rate_limit() {
            return Outcome::Foreign;
        }
        let Response { version, nonce, content, .. } = &response;
        let head =
            ResponseMeta { version: version.clone(), nonce: nonce.clone(), content: *content };
        match self.machine.on_response(head, Monotonic::default()) {
            Step::Unchanged(_) => Outcome::Unchanged,
            Step::Refused => Outcome::Repeated,
            Step::Build => self.build(response),
        }
    }

    /// The active configuration.
    pub fn active(&self) -> &ActiveConfig {
        &self.active
    }

    /// The active configuration's hash.
    pub fn hash(&self) -> u64 {
        self.digests.hash()
    }

    fn build(&mut self, response: Response) -> Outcome {
        let built =
            build(response, &self.domains, &self.digests, self.options, &DomainNames::new());
        let accepted = built.accepted;
        let refused: Vec<_> =
            built.refused.iter().map(|(name, reason)| (name.clone(), reason.to_string())).collect();
        if refused.is_empty() || accepted > 0 || self.active.is_loaded() {
            self.domains.clone_from(&built.domains);
            let secret = KeySecret::new(SECRET);
            let active = ActiveConfig::new(built.domains, ResponseOptions::default(), &secret);
            self.active = active.with_unavailable(built.unavailable);
            self.digests = built.digests;
        }
        let result = match refused.first() {
            None => BuildResult::Accepted,
            Some((_, reason)) => BuildResult::Refused { detail: reason.clone() },
        };
        self.machine.on_built(result, Monotonic::default());
        Outcome::Built { accepted, refused }
    }
}
