//! A route's use of a named limit: whether it applies to a request, in which counter, at what cost
//! and with which quota. Nothing is charged here.

mod attribute;
mod body_keys;
mod canonical;
mod google_request;
mod hold;
mod input;
mod merge;
mod quotas;
mod response_cost;
mod source;
mod stored_response;
mod tiers;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use tollgate_core::descriptor::{Entry, HITS_MAX};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::limit::{NAMED_KEY, Overflow, Quota};
use tollgate_core::request_body::BodyFault;

pub use self::attribute::{FALLBACK_PREFIXES, LimitAttribute, USER_FALLBACK_PREFIXES};
pub use self::hold::{HoldSettings, REPORTS_END_KEY};
pub use self::input::LimitInput;
pub(crate) use self::merge::{Surcharge, merge_limits};
pub use self::response_cost::{
    CostBasis, Estimate, EstimateSource, Price, ResponseCost, UsageSource,
};
use self::source::ValueFault;
pub use self::source::{Location, ValueSource};
pub use self::tiers::{Tier, Tiers};
use crate::body::BodyError;
use crate::{
    CustomResponse, Denial, Expression, Policy, PolicyResult, Renames, network_contains, reasons,
};

/// A named limit, as a route uses it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RouteLimit {
    /// The limit's name.
    pub name: Arc<str>,
    /// Present if the limit was renamed, or if any tier or provider was.
    pub renames: Option<Arc<Renames>>,
    /// The attributes that key the limit, with their descriptor keys.
    pub by: Box<[(Arc<str>, LimitAttribute)]>,
    /// Per-tier quotas that differ from the default.
    pub tiers: Tiers,
    /// The default quota; `None` if unlimited.
    pub quota: Option<Quota>,
    /// The time zone of a calendar window.
    pub time_zone: Option<Arc<str>>,
    /// Whether the limit only counts, and never denies.
    pub is_shadow: bool,
    /// Whether responses omit the limit.
    pub is_hidden: bool,
    /// Clients in these networks are not counted.
    pub exempt: Arc<[IpNet]>,
    /// The limit's own condition.
    pub when: Option<Arc<Policy>>,
    /// The route's condition.
    pub route_when: Option<Arc<Policy>>,
    /// The handling of a request that lacks a value of `by`.
    pub on_missing: OnMissing,
    /// The hits that a request spends, or holds.
    pub cost: Cost,
    /// Present if a request holds its hits until it ends.
    pub hold: Option<Arc<HoldSettings>>,
    /// The place in a pair of adjacent limits. The second has the first one's conditions and cost.
    pub overflow: Overflow,
    /// The longest time for which a request is queued.
    pub wait: Duration,
    /// Replaces the usual response to a request that is over the limit.
    pub response: Option<Arc<CustomResponse>>,
}

/// The handling of a request that lacks a value to count by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnMissing {
    /// The request counts as having the empty value.
    #[default]
    Share,
    /// The limit does not apply.
    Skip,
    /// The request is rejected.
    Deny,
}

/// The hits that a request spends.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Cost {
    /// One hit.
    #[default]
    One,
    /// This many.
    Fixed(u64),
    /// The result of an expression.
    Expression(Arc<Expression>),
}

/// Why a limit does not count a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Uncounted {
    /// The limit does not apply, because of the setting with this name.
    Skipped(&'static str),
    /// The request cannot be counted, and so must not pass.
    Refused(Box<Denial>),
}

impl RouteLimit {
    /// HOT PATH: appends the request's values for [`Self::by`], and returns its cost.
    ///
    /// # Errors
    /// [`Uncounted`]; `values` is then unchanged.
    pub fn evaluate<'a>(
        &'a self,
        input: &LimitInput<'a>,
        values: &mut Vec<Cow<'a, str>>,
    ) -> Result<u64, Uncounted> {
        if !self.is_unconditional() {
            self.check_conditions(input)?;
        }
        let cost = match (&self.cost, &self.hold) {
            (Cost::One, None) => 1,
            (_, None) => self.cost_of(input)?,
            (_, Some(_)) => self.held_hits(input)?,
        };
        let start = values.len();
        for (_, attribute) in &self.by {
            match attribute.value(input) {
                Ok(value) => values.push(value),
                Err(ValueFault::Missing) if self.on_missing == OnMissing::Share => {
                    values.push(Cow::Borrowed(""));
                }
                Err(fault) => {
                    values.truncate(start);
                    return Err(self.uncounted(attribute, fault, input));
                }
            }
        }
        Ok(cost)
    }

    /// The entries of its descriptor in the domain of named limits: its stored name, and one for
    /// each value.
    pub fn entries<'a>(&'a self, values: &'a [Cow<'_, str>]) -> impl Iterator<Item = Entry<'a>> {
        let by = self.by.iter().zip(values).map(|((key, by), value)| match &self.renames {
            None => Entry { key, value },
            Some(renames) => Entry { key, value: by.stored_value(renames, key, value) },
        });
        std::iter::once(Entry { key: NAMED_KEY, value: self.stored_name() }).chain(by)
    }

    /// Whether the limit counts by a path parameter, and the path is none of its route's.
    pub fn is_for_other_paths(&self, input: &LimitInput<'_>) -> bool {
        self.by.iter().any(|(_, by)| {
            let (LimitAttribute::Value(source), Some(path)) = (by, input.path()) else {
                return false;
            };
            matches!(&source.location, Location::Capture { patterns, .. }
                if !patterns.iter().any(|it| it.matches(path.matched())))
        })
    }

    /// The name that the limit has in counters, holds and records: its oldest.
    #[inline]
    pub fn stored_name(&self) -> &Arc<str> {
        self.renames.as_ref().and_then(|it| it.limits.all(&self.name).first()).unwrap_or(&self.name)
    }

    /// Whether this is the limit's name, or a former one.
    #[inline]
    pub fn has_name(&self, name: &str) -> bool {
        *self.name == *self.renames.as_ref().map_or(name, |it| it.limits.current(name))
    }

    /// The values for [`Self::by`] that all of a caller's requests have; `None` if they depend on
    /// the request.
    pub fn caller_values<'a>(&'a self, input: &LimitInput<'a>) -> Option<Vec<Cow<'a, str>>> {
        use LimitAttribute::{Client, Key, Provider, Tier, User};
        let value = |(_, by): &'a (_, LimitAttribute)| {
            by.value(input).ok().filter(|_| matches!(by, Client | User | Key | Tier | Provider))
        };
        self.by.iter().map(value).collect()
    }

    /// Whether the limit applies only because a condition cannot be evaluated.
    pub fn has_failing_condition(&self, input: &LimitInput<'_>) -> bool {
        let fails = |condition: &Arc<Policy>| {
            let results = input.evaluate(|context| condition.evaluate(context));
            results.iter().any(|result| matches!(result, PolicyResult::Error(_)))
        };
        self.when.iter().chain(&self.route_when).any(fails)
    }

    /// Whether it is enforced, and every request spends one hit in a counter that its caller and
    /// route determine. Logs then have nothing to add about the limit.
    pub fn is_plain(&self) -> bool {
        let is_plain = |by: &LimitAttribute| !matches!(by, LimitAttribute::Value(_));
        self.is_unconditional()
            && self.cost == Cost::One
            && self.hold.is_none()
            && self.wait.is_zero()
            && !self.is_shadow
            && self.by.iter().all(|(_, by)| is_plain(by) && *by != LimitAttribute::Key)
    }

    /// Whether it queues a request by booking a token bucket's future hits.
    #[inline]
    pub fn books_hits(&self) -> bool {
        !self.wait.is_zero() && !self.waits_for_slots()
    }

    /// Whether it queues a request until slots are free.
    #[inline]
    pub fn waits_for_slots(&self) -> bool {
        !self.wait.is_zero() && self.quota.is_some_and(|quota| quota.is_concurrent())
    }

    /// Whether its hits are paid for.
    pub fn is_billed(&self) -> bool {
        self.overflow.is_paired() || self.quota.is_some_and(|quota| quota.is_billed())
    }

    /// This limit as an earlier version of a route uses it: with that version's values, condition
    /// and cost.
    #[must_use]
    pub fn as_used_by(&self, earlier: &Self) -> Self {
        let by =
            self.by.iter().map(|own| earlier.by.iter().find(|it| it.0 == own.0).unwrap_or(own));
        let (route_when, cost) = (earlier.route_when.clone(), earlier.cost.clone());
        // The edge of that version reads only the members that it knows.
        let is_known = |key: &str| earlier.body_keys().any(|it| it == key);
        let is_readable = self.when.iter().flat_map(|it| it.body_keys()).all(is_known);
        Self {
            by: by.cloned().collect(),
            when: if is_readable { &self.when } else { &earlier.when }.clone(),
            route_when,
            cost,
            hold: earlier.hold.clone(),
            overflow: earlier.overflow,
            ..self.clone()
        }
    }

    /// Whether the path, or a part of it, selects the counter.
    pub(crate) fn counts_by_path(&self) -> bool {
        self.by.iter().any(|(_, by)| {
            matches!(by, LimitAttribute::Value(source)
                if !source.is_exact && matches!(source.location, Location::Path | Location::Capture { .. }))
        })
    }

    /// The expressions that decide whether a request counts, and how much.
    pub(crate) fn expressions(&self) -> impl Iterator<Item = &Policy> {
        let cost = if let Cost::Expression(cost) = &self.cost { Some(&cost.0) } else { None };
        self.when.iter().chain(&self.route_when).map(|when| &**when).chain(cost)
    }

    fn is_unconditional(&self) -> bool {
        self.exempt.is_empty() && self.when.is_none() && self.route_when.is_none()
    }

    fn check_conditions(&self, input: &LimitInput<'_>) -> Result<(), Uncounted> {
        let source = input.request.source;
        if source.is_some_and(|source| self.exempt.iter().any(|it| network_contains(it, source))) {
            return Err(Uncounted::Skipped("exempt"));
        }
        for condition in self.when.iter().chain(&self.route_when) {
            condition.check_request(input.request).map_err(|denial| self.reject(denial))?;
        }
        // Only a plain `false` lifts a limit, or a client could do so by causing an error.
        let is_false = |condition: &Arc<Policy>| {
            let results = input.evaluate(|context| condition.evaluate(context));
            !results.is_empty()
                && results.iter().all(|result| *result == PolicyResult::Deny)
                && (!input.route.is_empty() || input.is_false_when_respelled(condition))
        };
        if self.when.iter().chain(&self.route_when).any(is_false) {
            return Err(Uncounted::Skipped("when"));
        }
        Ok(())
    }

    fn cost_of(&self, input: &LimitInput<'_>) -> Result<u64, Uncounted> {
        let cost = match &self.cost {
            Cost::One => Some(1),
            Cost::Fixed(hits) => Some(*hits),
            Cost::Expression(expression) => {
                expression.0.check_request(input.request).map_err(|denial| self.reject(denial))?;
                let costs = input.evaluate(|context| expression.number(context).ok());
                costs.into_iter().reduce(|one, other| Some(one?.max(other?))).flatten()
            }
        };
        match cost {
            Some(0) if self.response_cost().is_none() => Err(Uncounted::Skipped("cost")),
            Some(hits @ ..=HITS_MAX) => Ok(hits),
            _ => Err(self.refuse(
                reasons::INVALID_COST,
                &format!("the request's cost must be a whole number from 0 to {HITS_MAX}"),
            )),
        }
    }

    #[cold]
    fn uncounted(
        &self,
        attribute: &LimitAttribute,
        fault: ValueFault,
        input: &LimitInput<'_>,
    ) -> Uncounted {
        if let Some(Err(denial)) = attribute.expression().map(|it| it.check_request(input.request))
        {
            return self.reject(denial);
        }
        let place = match attribute {
            LimitAttribute::Value(source) => source.describe(),
            LimitAttribute::Key => "an API key".to_owned(),
            _ => "a value that a rate limit needs".to_owned(),
        };
        let (reason, message) = match fault {
            ValueFault::Missing if self.on_missing == OnMissing::Skip => {
                return Uncounted::Skipped("on_missing");
            }
            ValueFault::Missing => (reasons::MISSING_VALUE, format!("the request lacks {place}")),
            ValueFault::Ambiguous => {
                (reasons::AMBIGUOUS_VALUE, format!("the request has several values for {place}"))
            }
            ValueFault::Invalid
            | ValueFault::Body(
                BodyError::Value | BodyError::Fault(BodyFault::MediaType | BodyFault::Encoding),
            ) => (reasons::INVALID_VALUE, format!("cannot read {place}")),
            ValueFault::Unavailable => {
                (reasons::VALUE_UNAVAILABLE, format!("the proxy did not supply {place}"))
            }
            ValueFault::Body(error) => return self.reject(error.to_denial(&place).into()),
        };
        self.refuse(reason, &message)
    }

    fn refuse(&self, reason: ErrorCode, message: &str) -> Uncounted {
        self.reject(Box::new(Denial::with_message(reason, message)))
    }

    fn reject(&self, denial: Box<Denial>) -> Uncounted {
        if self.is_shadow { Uncounted::Skipped(denial.reason) } else { Uncounted::Refused(denial) }
    }
}
