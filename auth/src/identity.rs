//! The authenticated identity.

mod certificate;
mod client;
mod merge;
mod prefix;
mod proof;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub use self::certificate::CertificateProof;
pub use self::client::{Client, ClientStore};
pub use self::prefix::NamePrefix;
pub use self::proof::{DecodedProof, OpaqueToken, Proof, TokenProof};
use tollgate_runtime::share::CallerId;

use crate::claim::{Claims, ValueError};

/// Notes on an API key or a client, by name.
pub type Labels = BTreeMap<String, String>;

/// The sender of a request, as authenticated by a provider.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Identity {
    /// The provider's name in the configuration.
    pub provider: Arc<str>,
    /// A person, or whatever acts for itself.
    pub user: Option<Box<str>>,
    /// The user's email address.
    pub email: Option<Box<str>>,
    /// The application or the customer that limits are counted for.
    pub client: Option<Box<str>>,
    /// The ID of the API key that was presented.
    pub key: Option<Box<str>>,
    /// The tier that selects the client's quotas.
    pub tier: Option<Box<str>>,
    /// In the provider's order.
    pub roles: Vec<Box<str>>,
    /// The credential's scopes.
    pub scopes: Vec<Box<str>>,
    /// Quotas that override those of named limits and of the tier.
    pub overrides: Vec<QuotaOverride>,
    /// The numbers that a token's claims give to named limits.
    pub claimed: Vec<ClaimedQuota>,
    /// The API key's labels, if it has any.
    pub labels: Option<Arc<Labels>>,
    /// The client's record, if that has quotas of its own, or labels that an expression may read.
    pub record: Option<Arc<Client>>,
    /// No credential was presented, and the route allows that.
    pub is_anonymous: bool,
    /// All claims of a token; `None` for other credentials.
    pub claims: Option<Arc<Claims>>,
    /// Fields that are empty because their claim has an unusable value.
    pub unusable: Vec<UnusableClaim>,
    /// The credentials that proved it.
    pub proof: Proof,
}

impl Identity {
    /// The identity of an allowed request without credentials.
    pub fn anonymous(tier: Option<Box<str>>) -> Self {
        Self { provider: "anonymous".into(), tier, is_anonymous: true, ..Self::default() }
    }

    /// Whose shares its requests use; `None` if it names neither a client nor a user.
    pub fn caller_id(&self) -> Option<CallerId> {
        CallerId::from_names(self.client.as_deref(), self.user.as_deref())
    }

    /// The identity of a request that a service allows without naming its caller.
    pub(crate) fn approved() -> Self {
        Self { proof: Proof::of_service(), ..Self::anonymous(None) }
    }

    /// Whether both are equal, apart from what a service may answer differently each time.
    pub(crate) fn is_same_caller(&self, other: &Self) -> bool {
        self == other
            || self.parts().any(Self::is_from_service)
                && (&self.provider, &self.key) == (&other.provider, &other.key)
                && (&self.user, &self.client) == (&other.user, &other.client)
    }

    /// The labels that expressions read. Of two with one name, the later applies: the key's.
    pub(crate) fn all_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let of_client = self.record.iter().flat_map(|record| &record.labels);
        let of_key = self.labels.iter().flat_map(|labels| labels.iter());
        of_client.chain(of_key).map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Whether this field is unknown rather than absent.
    pub(crate) fn is_unusable(&self, field: IdentityField) -> bool {
        self.unusable.iter().any(|unusable| unusable.field == field)
    }
}

/// A field of [`Identity`] that is read from a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "`Identity` describes them")]
pub enum IdentityField {
    User,
    Email,
    Client,
    Tier,
    Roles,
    Scopes,
    Quota,
}

/// A claim whose value does not fit the field that it is mapped to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UnusableClaim {
    /// The field.
    pub field: IdentityField,
    /// The claim's path, as configured.
    pub path: Box<str>,
    /// The reason why the claim's value is unusable.
    pub error: ValueError,
}

impl fmt::Display for UnusableClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { field, path, error } = self;
        if *field == IdentityField::Quota {
            return write!(f, "cannot read a quota from the claim `{path}`: {error}");
        }
        let field = format!("{field:?}").to_ascii_lowercase();
        write!(f, "cannot read `identity.{field}` from the claim `{path}`: {error}")
    }
}

/// The number that a claim gives to a named limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimedQuota {
    /// The limit's name.
    pub limit: Box<str>,
    /// Hits in each of the limit's windows, or slots.
    pub hits: Result<u64, UnusableClaim>,
}

/// A quota that overrides that of a named limit and of the tier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaOverride {
    /// The limit's name.
    pub limit: Box<str>,
    /// The quota that applies instead.
    pub quota: KeyQuota,
}

/// An API key's or a client's own quota for a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyQuota {
    /// Other numbers.
    Rate {
        /// Hits in each window.
        hits: u64,
        /// The window. The quota is ignored if the limit's window has changed; zero for a concurrency
        /// limit, a calendar window and credits.
        per: Duration,
        /// The capacity of a token bucket.
        burst: Option<u64>,
    },
    /// Hits are counted, but never denied.
    Unlimited,
}

impl KeyQuota {
    /// A rate that leaves the burst to the limit.
    pub const fn rate(hits: u64, per: Duration) -> Self {
        Self::Rate { hits, per, burst: None }
    }
}
