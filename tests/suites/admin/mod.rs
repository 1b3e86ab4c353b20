//! The admin API, the command line and the dashboard, and who may use them.

mod access;
mod access_fixture;
mod access_table;
mod activity;
mod certificates;
pub(crate) mod cluster_tokens;
mod command_line;
mod dashboard;
mod dashboard_customers;
mod floods;
mod grpc;
mod operators;
mod private_files;
mod schemathesis;
