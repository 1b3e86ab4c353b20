//! Identity headers for the upstream: those that are injected, and those that clients may not send.
//!
//! A header that upstreams trust is worth forging, even on anonymous routes. So injected names are
//! also reserved, and every reserved name is removed from every allowed request, visible or not: a
//! proxy may omit a header from the check yet forward it. Envoy removes after it sets, so injected
//! names are never listed for removal.

mod escape;
mod header_name;
mod injection;
mod reserved;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use smallvec::SmallVec;
use tollgate_core::name_set::NameSet;

pub use self::header_name::{HeaderError, is_envoy_header, is_removable_header};
pub use self::injection::{HeaderSource, Injection};
pub use self::reserved::ReservedHeaders;
use self::reserved::{folded, spellings};
use crate::events::{self, log};
use crate::{Headers, Identity};

/// Headers that one route sets.
const INJECTIONS_MAX: usize = u32::BITS as usize;

/// A route's identity header rules, built at load time.
#[derive(Clone, Debug)]
pub struct HeaderPolicy {
    injections: Box<[Injection]>,
    reserved: ReservedHeaders,
    /// Every spelling of the reserved names, except the injected ones.
    always_remove: Arc<NameSet>,
    /// Every spelling of all of them.
    all_spellings: Arc<NameSet>,
    /// One bit for each injection whose value was logged as too long.
    logged: Arc<AtomicU32>,
}

/// The changes that a proxy must make to a request's headers. All names are in lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderMutations<'a> {
    /// Headers to set, replacing existing values. Values are bytes 0x20 to 0x7E.
    pub set: Vec<(&'a str, Cow<'a, str>)>,
    /// Headers to remove from every request of this route; none of them is set.
    pub always_remove: Arc<NameSet>,
    /// Injected headers that have no value this time, and are removed instead.
    pub unset: SmallVec<&'a str, 5>,
    /// Further headers to remove, possibly duplicated; none of them is set.
    pub remove: Vec<&'a str>,
    /// The new `cookie` value, if a credential cookie was stripped and others remain. These are the
    /// client's raw bytes.
    pub cookies: Option<Vec<u8>>,
}

impl HeaderMutations<'_> {
    /// All headers to remove.
    pub fn removed(&self) -> impl Iterator<Item = &str> {
        self.always_remove.iter().chain(self.unset.iter().chain(&self.remove).copied())
    }
}

impl HeaderPolicy {
    /// Bytes of one value: what upstreams take in one header beside others.
    pub const VALUE_BYTES_MAX: usize = 4_096;

    /// Injects these headers and strips them, and the reserved ones, from requests.
    ///
    /// # Errors
    /// If two of them are the same header for an upstream that takes `_` for `-`, or there are more
    /// than 32.
    pub fn new(
        reserved: &ReservedHeaders,
        injections: Vec<Injection>,
    ) -> Result<Self, HeaderError> {
        if injections.len() > INJECTIONS_MAX {
            return Err(HeaderError::TooMany(INJECTIONS_MAX));
        }
        let mut reserved = reserved.clone();
        for (index, injection) in injections.iter().enumerate() {
            let is_same = |other: &Injection| folded(other.name()).eq(folded(injection.name()));
            if injections[..index].iter().any(is_same) {
                return Err(HeaderError::Duplicate(injection.name().to_owned()));
            }
            reserved.add(injection.name())?;
        }
        let is_set = |name: &str| injections.iter().any(|injection| injection.name() == name);
        let all_spellings: NameSet = reserved.exact().flat_map(spellings).collect();
        let always_remove =
            all_spellings.iter().filter(|name| !is_set(name)).map(Into::into).collect();
        let (always_remove, all_spellings) = (Arc::new(always_remove), Arc::new(all_spellings));
        let (injections, logged) = (injections.into(), Arc::default());
        Ok(Self { injections, reserved, always_remove, all_spellings, logged })
    }

    /// Also strips the client's values of these headers. Unlike those of [`Self::reserved`], a
    /// route's header edits may write them.
    ///
    /// # Errors
    /// [`HeaderError`], with the first name that cannot be reserved.
    pub fn stripping(mut self, names: &[&str]) -> Result<Self, HeaderError> {
        let known = self.reserved.exact().count();
        self.reserved = self.reserved.with(names)?;
        let added = self.reserved.exact().skip(known).flat_map(spellings);
        let all = self.always_remove.iter().map(Into::into).chain(added).collect();
        self.always_remove = Arc::new(all);
        Ok(self)
    }

    /// Every spelling of every name that is reserved without a wildcard.
    pub fn reserved(&self) -> &Arc<NameSet> {
        &self.all_spellings
    }

    /// The headers that the policy injects when they have a value.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.injections.iter().map(Injection::name)
    }

    /// Whether [`HeaderSource::needs_certificate`] holds for any header.
    pub fn needs_certificate(&self) -> bool {
        self.injections.iter().any(|injection| injection.source().needs_certificate())
    }

    /// The mutations for `identity`, given the request headers that the proxy exposes and the
    /// lower-case names of credential headers to strip.
    pub fn mutations<'a>(
        &'a self,
        identity: &'a Identity,
        headers: &Headers<'a>,
        stripped: &[&'a str],
    ) -> HeaderMutations<'a> {
        let mut result = HeaderMutations {
            set: Vec::new(),
            always_remove: Arc::clone(&self.always_remove),
            unset: SmallVec::new(),
            remove: Vec::new(),
            cookies: None,
        };
        for injection in &self.injections {
            let name = injection.name();
            match injection.value(identity) {
                Some(value) if value.len() <= Self::VALUE_BYTES_MAX => {
                    result.set.reserve_exact(self.injections.len() - result.set.len());
                    result.set.push((name, value));
                }
                Some(value) => {
                    self.log_too_long(name, value.len());
                    result.unset.push(name);
                }
                None => result.unset.push(name),
            }
        }
        let present = headers.iter().map(|(name, _)| name).filter(|name| self.reserved.has(name));
        let present = present.chain(stripped.iter().copied());
        result.remove.extend(present.filter(|name| result.set.iter().all(|(set, _)| set != name)));
        result
    }

    #[cold]
    fn log_too_long(&self, header: &str, bytes: usize) {
        let bit = 1 << self.names().position(|name| name == header).unwrap_or_default();
        if self.logged.fetch_or(bit, Ordering::Relaxed) & bit == 0 {
            log!(
                events::IDENTITY_HEADER_TOO_LONG,
                header,
                bytes,
                bytes_max = Self::VALUE_BYTES_MAX,
                "identity header not sent to the upstream: the value is too long"
            );
        }
    }

    /// One sentence for each header that is omitted for its length or its claim.
    pub(crate) fn omissions(&self, identity: &Identity) -> impl Iterator<Item = String> {
        self.injections.iter().filter_map(move |injection| {
            let (name, max) = (injection.name(), Self::VALUE_BYTES_MAX);
            let cause = match injection.value(identity).map(|value| value.len()) {
                Some(bytes) if bytes <= max => return None,
                Some(bytes) => format!("the value has {bytes} bytes, and the maximum is {max}"),
                None => injection.source().explain_absence(identity)?,
            };
            Some(format!("the header `{name}` is not set because {cause}"))
        })
    }

    /// Reserved request headers whose values differ from those injected for `identity`.
    pub fn forged<'a>(
        &'a self,
        identity: &'a Identity,
        headers: &Headers<'a>,
    ) -> impl Iterator<Item = &'a str> {
        let is_injected = |name: &str, value: &[u8]| {
            let injection = self.injections.iter().find(|injection| injection.name() == name);
            injection.is_some_and(|injection| {
                let injected = injection.value(identity).unwrap_or_default();
                injected.len() <= Self::VALUE_BYTES_MAX && injected.as_bytes() == value
            })
        };
        let forged = headers
            .iter()
            .filter(move |(name, value)| self.reserved.has(name) && !is_injected(name, value));
        forged.map(|(name, _)| name)
    }
}
