//! JWT (RFC 7519) validation, following RFC 8725.
//!
//! ```text
//! Token          the text: three segments, its digest, its unverified issuer
//!   Jws          the provider accepts the header; a key of its set signed the text
//!   claims       issuer, audience and validity period
//! VerifiedToken  the authenticated identity
//! ```
//!
//! Each claim has one type and one place, each text one spelling: anything that two parsers could
//! read differently is refused. The libraries that parse keys and check signatures do not validate
//! tokens; see docs/adr/identity.md.

mod assumed;
mod binding;
mod cache;
mod claim_mapping;
mod claims;
mod error;
mod header;
mod jws;
mod kind;
mod number_literals;
mod proof;
mod revocations;
mod settings;
pub(crate) mod strict_json;
mod token;
mod verified;
mod verifier;

#[cfg(test)]
mod cache_tests;
#[cfg(test)]
mod claims_tests;
#[cfg(test)]
mod differential_tests;
#[cfg(test)]
mod header_tests;
#[cfg(test)]
pub(crate) mod test_issuer;
#[cfg(test)]
mod vectors_tests;
#[cfg(test)]
mod verifier_tests;

pub(crate) use self::assumed::assume;
pub use self::cache::TokenCache;
pub use self::claim_mapping::ClaimMapping;
pub(crate) use self::claims::RegisteredClaims;
pub use self::claims::is_guid;
pub use self::error::JwtError;
pub use self::revocations::{
    REVOCATIONS_MAX, Revocation, RevocationKey, RevocationLimitError, RevocationList, Revocations,
};
pub use self::settings::Settings;
pub use self::token::Token;
pub use self::verified::VerifiedToken;
pub use self::verifier::{Verification, Verifier};
