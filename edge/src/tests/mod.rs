//! Edge tests over real connections, with an echo upstream and raw clients.

mod actions;
mod attacks;
mod corpus;
mod early_response;
mod echo_upstream;
mod failures;
mod fixture;
mod forwarded_headers;
mod forwarding;
mod h2;
mod heads;
mod http10;
mod https_redirect;
mod parking;
mod paths;
mod preflights;
mod protocols;
mod refusals;
mod responses;
mod tunnels;
