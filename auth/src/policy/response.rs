//! Evaluates a cost after its request has ended, possibly in another process.
//!
//! The request is gone by then, so the variables that the expression reads are saved at admission.

use cel::common::ast::{Expr, LiteralValue, operators};
use cel::common::types::CelDouble;
use serde_json::Value;
use tollgate_core::response::{ResponseSelection, ResponseSummary, Usage};

use super::expression::unsigned;
use super::variables::{Table, Values, Variables};
use super::{Expression, Policy, PolicyContext, values};

/// A header of a response without a body, and otherwise a trailer.
const GRPC_STATUS: &str = "grpc-status";

impl Expression {
    /// The request's variables that the expression reads.
    pub(crate) fn save(&self, context: &PolicyContext<'_>) -> Values {
        let variables = Variables::new(Some(context), &[], &self.0.bound);
        let saved = |name: &String| {
            let value = cel::Value::try_from(variables.variable(name)?.as_ref()).ok()?;
            Some((name.clone(), values::to_json(&value)))
        };
        let named = self.0.bound.has_named.then(|| self.0.read_named(context.request).ok());
        let others = self.0.bound.variables.iter().filter_map(saved);
        others.chain(named.flatten().unwrap_or_default()).collect()
    }

    /// Whether the members of this request's body fail the cost whatever the response is. The
    /// request would then pay only its estimate.
    pub(crate) fn fails_for_body(&self, saved: &Values) -> bool {
        self.inputs().has_body
            && !self.0.reads("usage.model")
            && self.selection() == ResponseSelection::default()
            && self.run_cost(saved, &sample(&self.0)).is_none()
    }

    /// The parts of a response that the expression names.
    pub(crate) fn selection(&self) -> ResponseSelection {
        selection(&self.0)
    }

    /// The result for a response, rounded up; `None` if it fails or is negative.
    pub(crate) fn cost(
        &self,
        saved: &Values,
        response: &ResponseSummary,
        usage: Option<&Usage>,
    ) -> Option<u64> {
        let mut variables = variables(&self.0, response, usage);
        if let Some(cost) = self.run_cost(saved, &variables) {
            return Some(cost);
        }
        // To JSON, 2 and 2.0 are one number, but CEL's arithmetic takes only one of them.
        for as_double in [true, false] {
            for member in variables.get_mut("response.body")?.as_object_mut()?.values_mut() {
                if let Some(number) = member.as_f64().filter(|it| it.fract() == 0.0) {
                    *member = if as_double { number.into() } else { (number as i64).into() };
                }
            }
            if let Some(cost) = self.run_cost(saved, &variables) {
                return Some(cost);
            }
        }
        None
    }

    /// The largest result, if the expression only chooses among constants.
    pub fn largest_constant(&self) -> Option<u64> {
        largest_constant(&self.0.bound.expression().expr)
    }

    fn run_cost(&self, saved: &Values, variables: &Values) -> Option<u64> {
        self.0.run(None, &[saved, variables], |result| {
            let value = result.ok()?;
            let fraction = value.downcast_ref::<CelDouble>().map(|number| *number.inner());
            unsigned(value).or_else(|| round_up(fraction?))
        })
    }
}

fn largest_constant(expression: &Expr) -> Option<u64> {
    match expression {
        Expr::Literal(LiteralValue::Int(number)) => u64::try_from(*number.inner()).ok(),
        Expr::Literal(LiteralValue::UInt(number)) => Some(*number.inner()),
        Expr::Literal(LiteralValue::Double(number)) => round_up(*number.inner()),
        Expr::Call(call) if call.func_name == operators::CONDITIONAL => {
            let [_, then, otherwise] = &*call.args else { return None };
            Some(largest_constant(&then.expr)?.max(largest_constant(&otherwise.expr)?))
        }
        _ => None,
    }
}

/// Rounds a cost up to whole hits, but not the error in a product such as `100.0 * 1.1`.
pub(crate) fn round_up(cost: f64) -> Option<u64> {
    let is_whole = cost.fract() <= cost * 4.0 * f64::EPSILON;
    (cost >= 0.0 && cost.is_finite()).then(|| if is_whole { cost } else { cost.ceil() } as u64)
}

/// A response with each header and trailer that the policy names. A member can have any type, so
/// the sample has none.
pub(super) fn sample(policy: &Policy) -> Values {
    let ResponseSelection { headers, trailers, .. } = selection(policy);
    let [headers, trailers] =
        [headers, trailers].map(|all| all.into_iter().map(|name| (name, "1".to_owned())).collect());
    let response = ResponseSummary { status: Some(200), headers, trailers, ..Default::default() };
    variables(policy, &response, Some(&Usage { input: 1, output: 1, ..Usage::default() }))
}

fn selection(policy: &Policy) -> ResponseSelection {
    let [mut headers, mut trailers, pointers] =
        Table::OF_RESPONSE.map(|table| policy.bound.selection(table).names().to_vec());
    if policy.bound.variables.contains("response.grpc_status") {
        headers.push(GRPC_STATUS.into());
        trailers.push(GRPC_STATUS.into());
    }
    ResponseSelection { headers, trailers, pointers, usage: None }
}

/// The variables of a response that the policy reads.
fn variables(policy: &Policy, response: &ResponseSummary, usage: Option<&Usage>) -> Values {
    let member = |(pointer, json): &(Box<str>, String)| {
        Some((pointer.to_string(), serde_json::from_str::<Value>(json).ok()?))
    };
    let value = |name: &str| {
        Some(match name {
            "response.status" => response.status?.into(),
            "response.grpc_status" => {
                let mut lines = response.trailers.iter().chain(&response.headers);
                lines.find(|(name, _)| **name == *GRPC_STATUS)?.1.parse::<u16>().ok()?.into()
            }
            "response.headers" => by_name(&response.headers),
            "response.trailers" => by_name(&response.trailers),
            "response.body" => response.members.iter().filter_map(member).collect(),
            "usage.input" => usage?.input.into(),
            "usage.output" => usage?.output.into(),
            "usage.total" => usage?.input.saturating_add(usage?.output).into(),
            "usage.cache_read" => usage?.cache_read.into(),
            "usage.cache_write" => usage?.cache_write.into(),
            "usage.reasoning" => usage?.reasoning.into(),
            "usage.model" => usage?.model.as_str().into(),
            _ => return None,
        })
    };
    policy.bound.variables.iter().filter_map(|name| Some((name.clone(), value(name)?))).collect()
}

/// A list of values for each name, as `request.headers` has.
fn by_name(lines: &[(Box<str>, String)]) -> Value {
    let all = |name: &str| {
        Value::from_iter(lines.iter().filter(|line| *line.0 == *name).map(|line| line.1.as_str()))
    };
    lines.iter().map(|(name, _)| (&**name, all(name))).collect()
}
