//! The samples that leave the hot path. Making one allocates nothing: its text is inline or shared.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arrayvec::ArrayString;
use tollgate_auth::Identity;
use tollgate_core::key::Key;
use tollgate_core::limit::Quota;
use tollgate_core::plan::LABEL_BYTES_MAX;
use tollgate_core::time::Wall;

/// Bytes of a caller's name that a ring keeps: all that an API key or a counter's label can have.
const NAME_BYTES_MAX: usize = 256;

/// Roles, and scopes, that a ring keeps of one caller: all that an API key can have.
const LIST_LEN_MAX: usize = 32;

tollgate_core::named_enum! {
    /// The API through which a decision was requested. The names appear in the label `api` of
    /// metrics.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Api {
        /// Envoy's rate limit service.
        Rls = "rls",
        /// Envoy's rate limit service as JSON over HTTP.
        Json = "json",
        /// The decision API.
        Decision = "native",
        /// Envoy's external authorization, which standalone edges use too.
        ExtAuthz = "ext_authz",
        /// Forward auth.
        ForwardAuth = "forward_auth",
        /// The edge of this node.
        Edge = "edge",
        /// `Authorize`, which services call from their own code.
        Authorize = "authorize",
        /// Envoy's external processing.
        ExtProc = "ext_proc",
    }
}

tollgate_core::named_enum! {
    /// How a request ended. The names appear in the admin API and in spans.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum SampleVerdict {
        /// The request was allowed.
        Allow = "allow",
        /// The request was allowed, and a shadow limit or policy would have denied it.
        Shadow = "shadow",
        /// The request was denied.
        Deny = "deny",
        /// The request got no decision.
        Error = "error",
    }
}

/// A counter's label, as [`Label::parse`](tollgate_core::plan::Label::parse) reads it.
type LabelText = ArrayString<LABEL_BYTES_MAX>;

/// One decision.
#[derive(Clone, Debug)]
pub struct DecisionSample {
    /// The time of the decision.
    pub at: Wall,
    /// The API that was called.
    pub api: Api,
    /// The decision's result.
    pub verdict: SampleVerdict,
    /// The number of decisions that this sample represents.
    pub weight: u32,
    /// The trace id, if the decision has a span.
    pub trace_id: Option<u128>,
    /// The subject and the reason.
    pub details: DecisionDetails,
}

/// A decision's subject, and the reason for its verdict.
#[derive(Clone, Debug)]
pub struct DecisionDetails {
    /// The reason code; empty if the request was simply allowed.
    pub reason: &'static str,
    /// The limit that denied it, or that has the least left.
    pub limit: Option<LimitOutcome>,
    /// That limit's name; absent where the caller supplied the limit.
    pub limit_name: Option<Arc<str>>,
    /// The caller's request.
    pub subject: Subject,
}

/// The state of one counter after a decision.
#[derive(Clone, Copy, Debug)]
pub struct LimitOutcome {
    /// The counter.
    pub key: Key,
    /// Hits that the limit allows at once.
    pub number: u64,
    /// Hits left.
    pub remaining: u64,
    /// When the same request would pass, if it was over.
    pub retry_after: Option<Duration>,
}

/// A summary of a caller's request.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A descriptor.
    Descriptor {
        /// The domain, if it is a configured one.
        domain: Option<Arc<str>>,
        /// The domain and the entries, as they were sent.
        label: LabelText,
    },
    /// An HTTP request.
    Request {
        /// The matched route.
        route: Option<Arc<str>>,
        /// The request's method, host and path, without the query.
        line: ArrayString<160>,
        /// The caller, if the request got as far as authentication.
        identity: Option<Arc<Identity>>,
        /// The client's address.
        address: Option<IpAddr>,
        /// The values, conditions and costs of its limits, unless all are plain.
        limits: Option<Box<str>>,
    },
}

impl Subject {
    /// Bounds the memory that a ring keeps for the caller, whose token may be large. Claims are
    /// dropped, and `…` marks a name or a list that is cut.
    pub(super) fn shrink(&mut self) {
        let Self::Request { identity: Some(identity), .. } = self else { return };
        let name = |name: &str| -> Box<str> {
            let kept = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
            if kept.len() < name.len() { format!("{kept}…").into() } else { name.into() }
        };
        let list = |names: &[Box<str>]| {
            let cut = (names.len() > LIST_LEN_MAX).then(|| "…".into());
            names.iter().take(LIST_LEN_MAX).map(|one| name(one)).chain(cut).collect()
        };
        *identity = Arc::new(Identity {
            provider: Arc::clone(&identity.provider),
            user: identity.user.as_deref().map(name),
            client: identity.client.as_deref().map(name),
            tier: identity.tier.as_deref().map(name),
            roles: list(&identity.roles),
            scopes: list(&identity.scopes),
            overrides: identity.overrides.clone(),
            labels: identity.labels.clone(),
            is_anonymous: identity.is_anonymous,
            ..Identity::default()
        });
    }
}

/// The parts joined, as far as they fit; `…` marks a cut.
pub fn inline_text<const BYTES: usize>(parts: &[&str]) -> ArrayString<BYTES> {
    const CUT: char = '…';
    let mut text = ArrayString::new();
    for part in parts {
        let room = (BYTES - CUT.len_utf8()).saturating_sub(text.len());
        text.push_str(&part[..part.floor_char_boundary(room)]);
        if part.len() > room {
            text.push(CUT);
            break;
        }
    }
    text
}

/// One charge of one counter.
#[derive(Debug)]
pub(super) struct KeySample {
    /// The limit's name in statistics.
    pub(super) limit: Arc<str>,
    pub(super) key: Key,
    pub(super) label: LabelText,
    /// The quota that applied.
    pub(super) quota: Quota,
    /// Whether that was a tier's, an API key's or the caller's own, and not the limit's.
    pub(super) is_overridden: bool,
    /// The hits that this sample represents.
    pub(super) hits: u64,
    /// The crossings of the near-limit threshold that it stands for.
    pub(super) crossings: u64,
    pub(super) is_over: bool,
    /// The time until the counter has all its hits again.
    pub(super) reset_after: Duration,
    pub(super) is_shadow: bool,
    /// Whether the counter has reached the threshold.
    pub(super) is_near: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_cut_between_characters() {
        assert_eq!(&*inline_text::<8>(&["GET", " /"]), "GET /");
        assert_eq!(&*inline_text::<8>(&["GET ", "ää", "x"]), "GET …");
        assert_eq!(&*inline_text::<8>(&["12345", "", "6"]), "12345…");
    }
}
