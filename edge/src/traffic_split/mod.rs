//! Traffic splitting between service versions, by fixed weights or by a rollout.

mod rollout;
mod sample;
mod sticky;

use std::net::IpAddr;
use std::sync::Arc;

use tollgate_core::route::HeaderLookup;
use tollgate_core::time::Clock;
use tollgate_core::traffic::{Weight, choose};

pub use self::rollout::{Directive, EdgeRollout};
pub(crate) use self::sample::{Ending, Expected, VersionSample};
pub use self::sticky::Sticky;
use crate::Service;

/// Versions of a service among which the requests of a route are divided.
#[derive(Clone, Debug)]
pub struct Versions {
    /// The hash salt: another name assigns different senders to each version.
    pub name: Arc<str>,
    /// The session affinity key.
    pub sticky: Sticky,
    /// How traffic is divided.
    pub mode: SplitMode,
}

/// How requests are divided.
#[derive(Clone, Debug)]
pub enum SplitMode {
    /// By fixed weights. A version gets the part that its weight is of their sum.
    Split(Box<[(Arc<Service>, u32)]>),
    /// Between two, as a rollout goes.
    Rollout {
        /// The rollout.
        rollout: EdgeRollout,
        /// The stable version.
        stable: Arc<Service>,
        /// The new version.
        canary: Arc<Service>,
    },
}

/// The attributes of a request that choose its service version.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    /// The authenticated user, if any.
    pub user: Option<&'a str>,
    /// The application or customer that it acts for.
    pub client: Option<&'a str>,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// The request's headers.
    pub headers: &'a dyn HeaderLookup,
    /// The service version to which it gets early access.
    pub preferred_version: Option<&'a str>,
}

/// The version that a request gets.
#[derive(Clone, Copy, Debug)]
pub struct VersionChoice<'a> {
    /// The chosen service.
    pub service: &'a Arc<Service>,
    /// Whether the version was chosen by early access.
    pub is_first: bool,
    /// The rollout, and whether this is the new version.
    pub rollout: Option<(&'a EdgeRollout, bool)>,
}

impl Versions {
    /// The version of a request; `random` is another number for each.
    pub fn choose<'a>(&'a self, sender: &Sender<'_>, random: u64) -> Option<VersionChoice<'a>> {
        self.choose_among(sender, random, |_| true)
    }

    /// Like [`Versions::choose`], but a split leaves out the versions that are not available. Only
    /// their senders move.
    pub(crate) fn choose_among<'a>(
        &'a self,
        sender: &Sender<'_>,
        random: u64,
        is_available: impl Fn(&Service) -> bool,
    ) -> Option<VersionChoice<'a>> {
        let key = || self.sticky.key(sender, random);
        match &self.mode {
            SplitMode::Split(services) => {
                let is_first = |(service, _): &&(Arc<Service>, u32)| {
                    Some(&*service.name) == sender.preferred_version && is_available(service)
                };
                if let Some((service, _)) = services.iter().find(is_first) {
                    return Some(VersionChoice { service, is_first: true, rollout: None });
                }
                let weights = services.iter().map(|(service, weight)| {
                    (&*service.name, if is_available(service) { *weight } else { 0 })
                });
                let (service, _) = services.get(choose(&self.name, &key(), weights)?)?;
                Some(VersionChoice { service, is_first: false, rollout: None })
            }
            SplitMode::Rollout { rollout, stable, canary } => {
                let Directive { weight, admits_first, .. } = rollout.directive();
                let is_first = admits_first && sender.preferred_version == Some(&*canary.name);
                let is_canary = is_first
                    || match weight {
                        Weight::NONE => false,
                        Weight::ALL => true,
                        _ => {
                            let weights = [(&**stable, weight.rest()), (&**canary, weight)];
                            let weights = weights.map(|(service, weight)| {
                                (&*service.name, u32::from(weight.basis_points()))
                            });
                            choose(&self.name, &key(), weights) == Some(1)
                        }
                    };
                let service = if is_canary { canary } else { stable };
                Some(VersionChoice { service, is_first, rollout: Some((rollout, is_canary)) })
            }
        }
    }

    /// Begins the sample of a request, if its version belongs to a rollout.
    pub(crate) fn sample(
        &self,
        chosen: &VersionChoice<'_>,
        sender: &Sender<'_>,
        clock: &dyn Clock,
    ) -> Option<VersionSample> {
        let (rollout, is_canary) = chosen.rollout?;
        Some(VersionSample::begin(
            rollout,
            is_canary,
            self.sticky.client(sender),
            clock.monotonic(),
        ))
    }

    /// All that it may choose.
    pub fn services(&self) -> Vec<&Arc<Service>> {
        match &self.mode {
            SplitMode::Split(services) => services.iter().map(|(service, _)| service).collect(),
            SplitMode::Rollout { stable, canary, .. } => vec![stable, canary],
        }
    }
}

#[cfg(test)]
mod sample_tests;
#[cfg(test)]
mod tests;
