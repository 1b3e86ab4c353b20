//! Who gets a request among those that could answer it.
//!
//! [`breaker`] says whether a server gets requests at all, [`outlier`] which servers do worse than others,
//! [`split`] which version of a service a key belongs to, [`rollout`] how a new version's share grows while it does
//! as well as the old one, and [`brake`] when an edge takes that away by itself. State machines and functions of
//! their arguments: the edge and the cluster hold them behind their locks, and give them time and chance.

pub mod brake;
pub mod breaker;
mod compare;
pub mod ejection;
pub mod outlier;
pub mod plan;
mod retry_budget;
pub mod rollout;
pub mod split;
pub mod stats;
pub mod verdict;
pub mod weight;
mod window;

pub use self::brake::Brake;
pub use self::breaker::{Breaker, Open, Pass};
pub use self::ejection::{Cause, Ejection, ErrorRate, HalfOpen, Outcome, State};
pub use self::outlier::{Outliers, Sample};
pub use self::plan::Plan;
pub use self::retry_budget::RetryBudget;
pub use self::rollout::{Change, NotNow, Phase, Rollout};
pub use self::split::choose;
pub use self::stats::{Histogram, IntervalStats, VersionStats};
pub use self::verdict::{Concern, Share, Verdict};
pub use self::weight::Weight;

#[cfg(test)]
mod rollout_tests;
#[cfg(test)]
mod simulation_tests;
