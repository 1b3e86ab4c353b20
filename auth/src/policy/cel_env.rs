//! The CEL environment, with functions for addresses, and others that bound evaluation cost.
//!
//! The latter's names begin with `@`, which no expression can spell; `binding` puts them in.

use std::any::Any;
use std::fmt::Debug;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, LazyLock};

use cel::common::types::{CelBool, CelInt, CelString, DYN_TYPE, INT_TYPE, STRING_TYPE, Type};
use cel::common::value::{CowVal, StaticVal, Val};
use cel::{Env, ExecutionError};
use regex::Regex;

use super::Policy;
use super::networks::{contains_ip, ip, is_ip, network};
use super::strings;

/// `@over(@meter, list, steps)` is the list, once a loop over it is paid for.
pub(super) const OVER: &str = "@over";
/// `@add(@meter, left, right)` is `left + right`, once the copy is paid for.
pub(super) const ADD: &str = "@add";
/// `@matches(text, pattern)`, with a pattern that is compiled already.
pub(super) const MATCHES: &str = "@matches";

/// `@containsIP(network, address)`.
pub(super) const CONTAINS_IP: &str = "@containsIP";

/// `@string(@meter, name, target, arguments…)` calls a function of the strings extension.
pub(super) const STRING: &str = "@string";

/// Bytes of text that are one step.
pub(super) const STEP_BYTES: usize = 64;

/// The environment shared by all policies.
pub(super) static CEL_ENV: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut env = Env::stdlib().with_optional_support(false);
    let mut declared = vec![
        env.add_extension(cel::extensions::strings),
        env.add_overload(OVER, OVER, vec![DYN_TYPE, DYN_TYPE, INT_TYPE], over),
        env.add_overload(ADD, ADD, vec![DYN_TYPE, DYN_TYPE, DYN_TYPE], add),
        env.add_overload(MATCHES, MATCHES, vec![STRING_TYPE, DYN_TYPE], matches),
        env.add_overload(CONTAINS_IP, CONTAINS_IP, vec![STRING_TYPE, STRING_TYPE], contains_ip),
        env.add_overload("isIP", "isIP", vec![STRING_TYPE], is_ip),
        env.add_overload("ip", "ip", vec![STRING_TYPE], ip),
        env.add_overload("network", "network", vec![STRING_TYPE, INT_TYPE, INT_TYPE], network),
    ];
    for operands in 1..=strings::OPERANDS.len() {
        let types = (0..2 + operands).map(|_| DYN_TYPE).collect();
        declared.push(env.add_overload(
            STRING,
            &format!("{STRING}{operands}"),
            types,
            strings::call,
        ));
    }
    // Fails only for a name that is there twice, which every test of a policy would show.
    assert!(declared.iter().all(Result::is_ok));
    Arc::new(env)
});

static INTERNAL: Type = Type::new_unspecified_type("internal");

/// An opaque value that expressions can only pass to our functions.
#[derive(Clone, Debug)]
pub(super) struct Opaque<T>(pub(super) T);

impl<T: Clone + Debug + Send + Sync + 'static> Val for Opaque<T> {
    fn get_type(&self) -> &Type {
        &INTERNAL
    }

    fn cel_type() -> &'static Type {
        &INTERNAL
    }

    fn clone_as_boxed<'v>(&self) -> Box<dyn Val + 'v>
    where
        Self: 'v,
    {
        Box::new(self.clone())
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }
}

impl<T: Clone + Debug + Send + Sync + 'static> StaticVal for Opaque<T> {}

/// The steps that an evaluation has left. Atomic because values must be shareable, not because they
/// are shared.
#[derive(Debug)]
pub(super) struct Meter(AtomicI64);

impl Meter {
    pub(super) const fn new() -> Self {
        Self(AtomicI64::new(Policy::STEPS_MAX as i64))
    }

    /// Takes steps; none if there are not as many.
    pub(super) fn spend(&self, steps: usize) -> Option<()> {
        let steps = i64::try_from(steps).unwrap_or(i64::MAX);
        let left = self.0.load(Ordering::Relaxed).saturating_sub(steps);
        self.0.store(left, Ordering::Relaxed);
        (left >= 0).then_some(())
    }

    pub(super) fn is_spent(&self) -> bool {
        self.0.load(Ordering::Relaxed) < 0
    }
}

impl Clone for Meter {
    fn clone(&self) -> Self {
        Self(AtomicI64::new(self.0.load(Ordering::Relaxed)))
    }
}

fn over<'b, 'v>(arguments: Vec<CowVal<'b, 'v>>) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let [meter, list, steps] = exactly(arguments)?;
    let steps = steps.downcast_ref::<CelInt>().map_or(0, |steps| *steps.inner());
    let elements = list.as_sizer().map_or(0, |list| *list.size().inner());
    spend(&meter, usize::try_from(elements.saturating_mul(steps)).unwrap_or_default())?;
    Ok(list)
}

fn add<'b, 'v>(arguments: Vec<CowVal<'b, 'v>>) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let [meter, left, right] = exactly(arguments)?;
    spend(&meter, copy_cost(&left) + copy_cost(&right))?;
    let types = || vec![left.get_type().name().to_owned(), right.get_type().name().to_owned()];
    let adder = left.as_adder().ok_or_else(|| ExecutionError::no_such_overload("_+_", types()))?;
    Ok(CowVal::Owned(adder.add(right.as_ref())?.into_owned()))
}

fn matches<'b, 'v>(arguments: Vec<CowVal<'b, 'v>>) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let [text, pattern] = exactly(arguments)?;
    match (text.downcast_ref::<CelString<'_>>(), pattern.downcast_ref::<Opaque<Regex>>()) {
        (Some(text), Some(Opaque(pattern))) => {
            Ok(CowVal::Borrowed(cel_bool(pattern.is_match(text.inner()))))
        }
        _ => Err(ExecutionError::no_such_overload("matches", Vec::new())),
    }
}

/// True or false without an allocation.
pub(super) fn cel_bool(flag: bool) -> &'static CelBool {
    if flag { &CelBool::TRUE } else { &CelBool::FALSE }
}

pub(super) fn exactly<'b, 'v, const N: usize>(
    arguments: Vec<CowVal<'b, 'v>>,
) -> Result<[CowVal<'b, 'v>; N], ExecutionError> {
    let actual = arguments.len();
    arguments.try_into().map_err(|_| ExecutionError::invalid_argument_count(N, actual))
}

/// Steps for a copy of a value.
pub(super) fn copy_cost(value: &CowVal<'_, '_>) -> usize {
    match value.downcast_ref::<CelString<'_>>() {
        Some(text) => text.inner().len() / STEP_BYTES + 1,
        None => {
            let size = value.as_sizer().map_or(0, |list| *list.size().inner());
            usize::try_from(size).unwrap_or_default() + 1
        }
    }
}

pub(super) fn spend(meter: &CowVal<'_, '_>, steps: usize) -> Result<(), ExecutionError> {
    let meter = meter.downcast_ref::<Opaque<Meter>>();
    meter.and_then(|Opaque(meter)| meter.spend(steps)).ok_or_else(|| {
        ExecutionError::function_error("policy", "the evaluation takes too many steps")
    })
}
