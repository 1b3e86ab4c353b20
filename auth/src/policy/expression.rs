//! CEL expressions that give a limit a value to count by, or a cost.

use cel::common::types::{CelBool, CelDouble, CelInt, CelString, CelUInt};
use cel::common::value::Val;

use super::{EvalError, Policy, PolicyContext, PolicyError};

/// A compiled expression with a result other than true or false. It has the bounds of a [`Policy`].
#[derive(Debug, PartialEq)]
pub struct Expression(pub(crate) Policy);

/// The use of an expression's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ResultType {
    /// A value to count by.
    Text,
    /// A number of hits.
    Number,
    /// A number of hits that may depend on the response.
    Cost,
}

/// The kinds of variables that an expression reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Inputs {
    /// Headers, cookies or query parameters, which a client can set without changing what it asks
    /// for.
    pub has_parameters: bool,
    /// Members of the request's body.
    pub has_body: bool,
    /// The method, host or path.
    pub has_target: bool,
    /// The identity, claims or route, which are unknown before authentication.
    pub has_identity: bool,
    /// `response` or `usage`, which are unknown until the request ends.
    pub has_response: bool,
    /// `usage`.
    pub has_usage: bool,
    /// A part of `usage` that only a language model reports.
    pub has_model_usage: bool,
}

/// Why an expression has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EvaluationError {
    /// The expression read a variable, claim or element that the request lacks.
    Missing,
    /// The evaluation failed, or its result has the wrong type or range.
    Invalid,
}

impl Expression {
    /// The request headers that the expression reads; `None` if it can read any.
    pub fn header_names(&self) -> Option<&[Box<str>]> {
        self.0.header_names()
    }

    /// Whether the expression reads `identity.labels`.
    pub fn reads_labels(&self) -> bool {
        self.0.reads_labels()
    }

    /// Compiles an expression; see [`Policy::compile`].
    ///
    /// # Errors
    /// [`PolicyError`], also if no sample request gives a result of this type.
    pub fn compile(source: &str, result: ResultType) -> Result<Self, PolicyError> {
        let (types, expected): (&[&str], _) = match result {
            ResultType::Text => {
                (&["string", "int", "uint", "double", "bool"], "a string, number or boolean")
            }
            ResultType::Number | ResultType::Cost => (&["int", "uint", "double"], "a number"),
        };
        let policy = Policy::compile_for(source, types, expected)?;
        Ok(Self(if result == ResultType::Cost { policy } else { policy.without_response()? }))
    }

    /// The expression's source text.
    pub fn source(&self) -> &str {
        self.0.source()
    }

    /// The kinds of variables that the expression reads.
    pub const fn inputs(&self) -> Inputs {
        self.0.inputs()
    }

    /// The result as text.
    pub(crate) fn text(&self, context: &PolicyContext<'_>) -> Result<String, EvaluationError> {
        self.evaluate(context, |value| {
            let text = value.downcast_ref::<CelString<'_>>().map(|text| text.inner().to_owned());
            text.or_else(|| Some(value.downcast_ref::<CelInt>()?.inner().to_string()))
                .or_else(|| Some(value.downcast_ref::<CelUInt>()?.inner().to_string()))
                .or_else(|| Some(value.downcast_ref::<CelDouble>()?.inner().to_string()))
                .or_else(|| Some(value.downcast_ref::<CelBool>()?.inner().to_string()))
        })
    }

    /// The result, if it is a whole number that is not negative.
    pub(crate) fn number(&self, context: &PolicyContext<'_>) -> Result<u64, EvaluationError> {
        self.evaluate(context, |value| {
            let whole = |number: f64| (number >= 0.0 && number.fract() == 0.0).then_some(number);
            unsigned(value)
                .or_else(|| Some(whole(*value.downcast_ref::<CelDouble>()?.inner())? as u64))
        })
    }

    fn evaluate<T>(
        &self,
        context: &PolicyContext<'_>,
        convert: impl FnOnce(&dyn Val) -> Option<T>,
    ) -> Result<T, EvaluationError> {
        self.0.run(Some(context), &[], |result| match result {
            Ok(value) => convert(value).ok_or(EvaluationError::Invalid),
            Err(EvalError::Missing) => Err(EvaluationError::Missing),
            Err(_) => Err(EvaluationError::Invalid),
        })
    }
}

/// An integer that is not negative.
pub(super) fn unsigned(value: &dyn Val) -> Option<u64> {
    let unsigned = value.downcast_ref::<CelUInt>().map(|number| *number.inner());
    unsigned.or_else(|| u64::try_from(*value.downcast_ref::<CelInt>()?.inner()).ok())
}

impl Inputs {
    /// Notes a variable, such as `request.path`.
    pub(super) fn add(&mut self, variable: &str) {
        match variable {
            "request.headers" | "request.query" | "request.cookies" => self.has_parameters = true,
            "request.body" => self.has_body = true,
            "request.method" | "request.host" | "request.path" => self.has_target = true,
            "request.source_ip" | "request.time" | "context" => {}
            _ if variable.starts_with("response.") => self.has_response = true,
            _ if variable.starts_with("usage.") => {
                (self.has_response, self.has_usage) = (true, true);
                self.has_model_usage |= !matches!(variable, "usage.total" | "usage.input");
            }
            _ => self.has_identity = true,
        }
    }
}
