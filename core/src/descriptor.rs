//! A rate-limit request: a domain, its descriptors, and the hits for each.
//!
//! Everything borrows from the decoded message, so that a request costs the core no allocation of
//! its own. Nothing is validated here: empty keys and values are legal on the wire and simply match
//! no rule; the adapters bound sizes and counts before they build these.

pub use crate::charge::{Charge, HITS_MAX};
pub use crate::entry::Entry;
pub use crate::limit::INLINE_DOMAIN;
use crate::limit::{Quota, Window};

/// A caller-supplied limit that replaces the configured one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Override {
    /// Hits per fixed window, counted under the domain's own keys.
    PerUnit {
        /// Hits allowed in each window.
        requests_per_unit: u32,
        /// Envoy's `unit` times its `unit_multiplier`.
        window: Window,
    },
    /// The quota of the caller's tier, applied to the configured limit's bucket. Ignored if its
    /// shape differs.
    Tier(Quota),
    /// A complete quota in a separate key space, never shared with a rule, named limit or other
    /// override. Used only in [`INLINE_DOMAIN`], where it is the only kind.
    Inline(Quota),
}

/// An ordered list of entries that is matched against the domain's rules as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Descriptor<'a> {
    /// The entries, outermost first.
    pub entries: &'a [Entry<'a>],
    /// A limit supplied by the caller. It replaces the rules of a known domain.
    pub limit_override: Option<Override>,
    /// This descriptor's own charge; [`Request::hits_addend`] where it is absent.
    pub charge: Option<Charge>,
}

/// What a rate-limit call does with its hits. Envoy's protocol calls it the request's `quota_mode`,
/// which has nothing to do with the `quota_mode` of a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CallMode {
    /// Judges the hits and spends them.
    #[default]
    CheckAndConsume,
    /// Judges the hits and spends nothing.
    Check,
    /// Spends the hits even beyond the limit, because their work is done.
    Consume,
}

/// A rate-limit request.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The scope in which descriptors are looked up.
    pub domain: &'a str,
    /// The descriptors; each is counted by itself.
    pub descriptors: &'a [Descriptor<'a>],
    /// Hits for each descriptor without its own charge. Zero means one.
    pub hits_addend: u64,
}

impl Request<'_> {
    /// Whether a descriptor has negative hits or Envoy's `limit` override.
    #[inline]
    pub fn has_refund_or_override(&self) -> bool {
        self.descriptors.iter().any(|descriptor| {
            matches!(descriptor.charge, Some(Charge::Refund(_)))
                || matches!(descriptor.limit_override, Some(Override::PerUnit { .. }))
        })
    }

    /// The charge of `descriptor`: its own number if it has one (zero looks without spending), else
    /// the request's, at least one. Capped at [`HITS_MAX`].
    pub fn charge_of(&self, descriptor: &Descriptor<'_>) -> Charge {
        match descriptor.charge {
            Some(Charge::Hits(hits)) => Charge::Hits(hits.min(HITS_MAX)),
            Some(Charge::Refund(hits)) => Charge::Refund(hits.min(HITS_MAX)),
            None => Charge::Hits(self.hits_addend.clamp(1, HITS_MAX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn charge(own: Option<Charge>, hits_addend: u64) -> Charge {
        let descriptor = Descriptor { entries: &[], limit_override: None, charge: own };
        Request { domain: "d", descriptors: &[], hits_addend }.charge_of(&descriptor)
    }

    #[test]
    fn hits_default_to_one() {
        assert_eq!(charge(None, 0), Charge::Hits(1));
        assert_eq!(charge(None, 7), Charge::Hits(7));
    }

    #[test]
    fn descriptor_charge_overrides_request_hits() {
        assert_eq!(charge(Some(Charge::Hits(0)), 7), Charge::Hits(0));
        assert_eq!(charge(Some(Charge::Refund(3)), 7), Charge::Refund(3));
    }

    #[test]
    fn excessive_hits_are_clamped() {
        assert_eq!(charge(Some(Charge::Hits(u64::MAX)), 0), Charge::Hits(HITS_MAX));
        assert_eq!(charge(None, u64::MAX), Charge::Hits(HITS_MAX));
    }
}
