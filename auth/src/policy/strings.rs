//! The functions of CEL's strings extension, with a price for each call.
//!
//! The library implements them without any bound. So `binding` turns `text.split('/')` into
//! `@string(@meter, 'split', text, '/')`, which pays first and then calls the library.

use std::ops::RangeInclusive;
use std::sync::Arc;

use cel::common::ast::{CallExpr, Expr};
use cel::common::types::CelString;
use cel::common::value::{CowVal, Val};
use cel::{Context, ExecutionError, IdedExpr, Value};

use super::cel_env::{CEL_ENV, STEP_BYTES, copy_cost, spend};

/// A function, and how many arguments it takes beside its target.
pub(super) struct Signature {
    pub(super) name: &'static str,
    pub(super) takes: RangeInclusive<usize>,
}

/// The functions that are called as `x.f()`.
pub(super) const METHODS: [Signature; 12] = [
    Signature { name: "charAt", takes: 1..=1 },
    Signature { name: "format", takes: 1..=1 },
    Signature { name: "indexOf", takes: 1..=2 },
    Signature { name: "join", takes: 0..=1 },
    Signature { name: "lastIndexOf", takes: 1..=2 },
    Signature { name: "lowerAscii", takes: 0..=0 },
    Signature { name: "replace", takes: 2..=3 },
    Signature { name: "reverse", takes: 0..=0 },
    Signature { name: "split", takes: 1..=2 },
    Signature { name: "substring", takes: 1..=2 },
    Signature { name: "trim", takes: 0..=0 },
    Signature { name: "upperAscii", takes: 0..=0 },
];

/// The only function without a target.
pub(super) const QUOTE: &str = "strings.quote";

/// The names under which the library gets a call's target and arguments.
pub(super) const OPERANDS: [&str; 4] = ["a", "b", "c", "d"];

/// The characters that a search compares in about the time of one step.
const COMPARED_CHARS: usize = 16;

/// The longest number that `format` writes: 309 digits, a sign, a point and 100 decimals.
const NUMBER_BYTES_MAX: usize = 411;

/// `@string(@meter, name, target, arguments…)`.
pub(super) fn call<'b, 'v>(
    arguments: Vec<CowVal<'b, 'v>>,
) -> Result<CowVal<'b, 'v>, ExecutionError> {
    let count = arguments.len();
    let mut arguments = arguments.into_iter();
    let mut next = || arguments.next().ok_or(ExecutionError::invalid_argument_count(3, count));
    let meter = next()?;
    let name = next()?;
    let name = text(name.as_ref());
    let operands: Vec<_> = arguments.collect();
    spend(&meter, operands.iter().map(copy_cost).sum())?;
    spend(&meter, further_cost(name, &operands))?;

    let mut scope = Context::with_env(Arc::clone(&CEL_ENV));
    let mut args = Vec::new();
    for (variable, value) in OPERANDS.into_iter().zip(operands) {
        scope.add_variable_as_val(variable, value.into_owned());
        args.push(IdedExpr { id: 0, expr: Expr::Ident(variable.to_owned()) });
    }
    let target = if name == QUOTE { None } else { Some(Box::new(args.remove(0))) };
    let call = CallExpr { func_name: name.to_owned(), target, args };
    let call = IdedExpr { id: 0, expr: Expr::Call(call) };
    let result = CowVal::Owned(Value::resolve_val(&call, &scope)?.into_owned());
    spend(&meter, copy_cost(&result))?;
    Ok(result)
}

/// The steps of a call whose work or result can be much larger than its operands.
fn further_cost(name: &str, operands: &[CowVal<'_, '_>]) -> usize {
    let operand = |index: usize| operands.get(index).map_or("", |it| text(it.as_ref()));
    let target = operand(0);
    match name {
        "split" => target.matches(operand(1)).count(),
        "replace" => {
            let count = target.matches(operand(1)).count();
            count.saturating_mul(operand(2).len() + 1) / STEP_BYTES
        }
        "indexOf" | "lastIndexOf" => {
            target.len().saturating_mul(operand(1).len() / COMPARED_CHARS) / STEP_BYTES
        }
        "format" => target.matches('%').count().saturating_mul(NUMBER_BYTES_MAX) / STEP_BYTES,
        "join" => {
            let Some(list) = operands.first().and_then(|it| it.as_iterable()) else { return 0 };
            let mut elements = list.iter();
            let mut bytes = 0_usize;
            while let Some(element) = elements.next() {
                bytes = bytes.saturating_add(text(element).len() + operand(1).len());
            }
            bytes / STEP_BYTES
        }
        _ => 0,
    }
}

/// Empty for another type, which the library then refuses.
fn text<'a>(value: &'a (dyn Val + '_)) -> &'a str {
    value.downcast_ref::<CelString<'_>>().map_or("", |text| text.inner())
}

#[cfg(test)]
#[path = "strings_tests.rs"]
mod tests;
