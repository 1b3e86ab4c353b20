//! Authentication and authorization: a request's credentials become an identity, and the identity a
//! verdict.
//!
//! This crate knows no proxy protocol: adapters supply an [`AuthRequest`] and encode the response.
//! Time is an argument. Any doubt denies.

mod algorithm;
mod api_key;
mod assumptions;
mod authn_result;
mod authorizer;
mod body;
mod certificate;
mod claim;
mod cookies;
mod credential;
mod denial;
pub mod events;
mod identity;
pub mod introspection;
mod issuer;
pub mod jwks;
pub mod jwt;
mod limit;
pub mod minted;
mod policy;
pub mod reasons;
mod renames;
mod request;
mod requirement;
mod set_cookies;
#[cfg(test)]
mod test_vectors;
mod trusted_proxy;
mod unavailable;
mod upstream_headers;

pub use self::algorithm::Algorithm;
pub use self::api_key::{
    ApiKey, ApiKeySettings, ApiKeyStore, ApiKeys, CachedKey, ExternalSecret, KeyDigest, KeySecret,
    KeyStatus, Minute, PEPPER_BYTES_MIN, PEPPERS_MAX, PepperId, Peppers, Rehash, SECRETS_MAX,
    SecretHash, SecretOrigin, TEXT_BYTES_MAX,
};
pub use self::assumptions::{Assumptions, ConfirmedCredential, LoggedRequest};
pub use self::authn_result::{AuthnResult, CredentialError};
pub use self::authorizer::{
    AuthVerdict, Authorized, Authorizer, EdgeGuards, HttpProvider, KEPT_HEADERS_KEY,
    OTHER_PATH_KEY, Provider, ProviderKind, ROUTE_KEY, RequestPart, RouteAccess, Rule, RuleTable,
};
pub use self::certificate::{
    CertificateField, CertificateNames, CertificateSettings, CertificateSource, Certificates,
    Fingerprint, NameKind, NamePart, TrustedNameError, XfccElement, XfccKey, certificate_expiry,
    encode_certificate,
};
pub use self::claim::{Claims, ValueError, has_stray_bracket};
pub use self::credential::{Carrier, CredentialSource};
pub use self::denial::{CustomResponse, Denial, DenialKind};
pub use self::identity::{
    CertificateProof, ClaimedQuota, Client, ClientStore, DecodedProof, Identity, IdentityField,
    KeyQuota, Labels, NamePrefix, OpaqueToken, Proof, QuotaOverride, TokenProof, UnusableClaim,
};
pub use self::issuer::Issuer;
pub use self::limit::{
    Cost, CostBasis, Estimate, EstimateSource, FALLBACK_PREFIXES, HoldSettings, LimitAttribute,
    LimitInput, Location, OnMissing, Price, REPORTS_END_KEY, ResponseCost, RouteLimit, Tier, Tiers,
    USER_FALLBACK_PREFIXES, Uncounted, UsageSource, ValueSource,
};
pub use self::policy::{
    Expression, Inputs, Policy, PolicyContext, PolicyError, PolicyResult, ResultType,
};
pub use self::renames::{Aliases, Renames};
pub use self::request::{
    AuthRequest, EDGE_KEY, FROM_CODE_KEY, Headers, NormalizedTarget, PREVIEW_KEY, ParsedOnce,
    SCREENED_KEY, SCREENING_KEY,
};
pub use self::requirement::{AuthnOutcome, Requirement};
pub use self::set_cookies::SetCookies;
pub use self::trusted_proxy::{TrustedProxy, network_contains, parse_network};
pub use self::unavailable::Unavailable;
pub use self::upstream_headers::{
    HeaderError, HeaderMutations, HeaderPolicy, HeaderSource, Injection, ReservedHeaders,
};
pub use self::upstream_headers::{is_envoy_header, is_removable_header};
