//! The client crate, the agent, and their leases.

mod agent;
mod agent_http;
mod agent_spellings;
mod errors;
pub(crate) mod failover;
mod failover_callers;
pub(crate) mod in_process;
mod lease_budgets;
pub(crate) mod lease_fixture;
mod leases;
mod node_choice;
pub(crate) mod transcript;
