//! Sources of configuration: files, environment variables and xDS.

mod check;
mod diagnostics;
mod environment;
mod include;
mod openapi;
mod openapi_routing;
mod references;
mod reload;
mod xds;
mod xds_gateway;
pub(crate) mod xds_node;
pub(crate) mod xds_tls;
mod xds_with_file;
