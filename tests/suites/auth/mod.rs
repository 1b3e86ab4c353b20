//! Authentication and authorization, through ext_authz and forward auth.

mod api_key_guessing;
pub(crate) mod api_keys;
mod attacks;
mod blocks;
mod browser_login;
mod certificates;
mod claims;
mod clocks;
mod combined;
pub(crate) mod ext_authz;
pub(crate) mod fixture;
mod forward_auth;
mod honest_callers;
mod identity_headers;
mod introspection;
mod jwks;
mod jwt_differential;
mod lookalikes;
mod oidc_provider;
mod open_streams;
mod proxy_configs;
mod proxy_tokens;
mod recipes;
mod route_limits;
mod spellings;
pub(crate) mod stream_fixture;
mod token_binding;
