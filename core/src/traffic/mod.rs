//! Traffic management: which endpoint or version gets a request.
//!
//! [`circuit_breaker`] decides whether an endpoint gets requests, [`outlier_detection`] which
//! endpoints do worse than the rest, [`split`] which version a key maps to, [`rollout`] how a
//! healthy canary's share grows, and [`emergency_brake`] when an edge cuts it off locally. All are
//! pure: the edge and the cluster supply locks, time and randomness.

pub mod breaker_config;
mod breaker_permit;
mod canary_analysis;
pub mod canary_clients;
mod canary_tally;
mod canary_verdict;
pub mod circuit_breaker;
pub mod emergency_brake;
mod node_health;
pub mod outlier_detection;
mod retry_budget;
mod rolling_window;
pub mod rollout;
pub mod rollout_plan;
pub mod round_trip;
mod silence;
pub mod split;
pub mod stats;
mod status_set;
pub mod verdict;
pub mod weight;

pub use self::breaker_config::{BreakerConfig, Cause, ErrorRate, HalfOpen, Outcome, State};
pub use self::breaker_permit::{OpenError, Permit};
pub use self::canary_clients::{ClientId, ClientStats};
pub use self::canary_tally::{Observation, RequestResult, Tally};
pub use self::circuit_breaker::Breaker;
pub use self::emergency_brake::EmergencyBrake;
pub use self::node_health::{BestNodes, NodeCheck, NodeHealth, NodeState};
pub use self::outlier_detection::{OutlierDetection, Sample};
pub use self::retry_budget::RetryBudget;
pub use self::rollout::{Change, Phase, PhaseError, Rollout};
pub use self::rollout_plan::Plan;
pub use self::silence::Witnesses;
pub use self::split::choose;
pub use self::stats::{Histogram, IntervalStats, VersionStats};
pub use self::status_set::StatusSet;
pub use self::verdict::{CanaryVerdict, Concern, Share};
pub use self::weight::Weight;

#[cfg(test)]
mod rollout_deadline_tests;
#[cfg(test)]
mod rollout_tests;
#[cfg(test)]
mod simulation_tests;
