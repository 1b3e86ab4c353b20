//! Who is this, and may they: what a request shows of itself becomes an identity, and an identity a
//! verdict.
//!
//! Nothing here speaks a protocol of proxies: adapters bring an [`Asked`] and write down what is
//! answered. Time is an argument. Any doubt denies.

mod algorithm;
mod api_key;
mod asked;
mod authorizer;
mod certificate;
mod cookies;
mod credential;
mod denied;
mod identity;
mod issuer;
pub mod jwt;
pub mod keys;
pub mod minted;
mod policy;
mod requirement;
mod told;
mod tried;
mod unavailable;
#[cfg(test)]
mod vectors;
mod voucher;

pub use self::algorithm::Algorithm;
pub use self::api_key::{
    ApiKey, ApiKeySettings, ApiKeys, KeySecret, KeyStatus, KnownKey, KnownKeys, PEPPER_BYTES_MIN,
    PEPPERS_MAX, PepperId, Peppers, SECRETS_MAX, Sealed, TEXT_BYTES_MAX,
};
pub use self::asked::{Asked, Headers};
pub use self::authorizer::{
    Allowed, Authorizer, By, Charged, Fact, NOTHING_SHOWN, Provider, ROUTE_KEY, Rule, Tier,
    Verdict, Wants,
};
pub use self::certificate::{
    BadCertificates, CertificateSettings, CertificateSource, Certificates, Part, XfccElement,
    XfccKey,
};
pub use self::credential::{Place, Shown};
pub use self::denied::{Denied, Kind};
pub use self::identity::{Claims, Identity, Number};
pub use self::issuer::Issuer;
pub use self::policy::{BadPolicy, Judgement, Policy, PolicyContext};
pub use self::requirement::{Judged, Requirement};
pub use self::told::{BadHeader, HeaderSource, Injection, Reserved, Telling, Told};
pub use self::tried::{Invalid, Tried};
pub use self::unavailable::Unavailable;
pub use self::voucher::{Voucher, is_in, network};
