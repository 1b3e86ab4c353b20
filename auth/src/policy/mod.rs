//! Authorization policies in CEL, the Common Expression Language of Kubernetes and Envoy.
//!
//! A [`Policy`] is compiled at load time: it is parsed (`parsing.rs`), its names are bound to
//! request variables (`binding.rs`), and it is run on samples (`samples.rs`). Per request, only the
//! variables that the expression names are converted. Errors deny.
//!
//! Cost is bounded by [`Policy::STEPS_MAX`]. Only a subset of CEL is allowed: no lists built in
//! loops, computed patterns, optional values or type values.

mod binding;
#[cfg(test)]
mod bounds_tests;
mod calls;
mod cel_env;
mod context;
mod error;
mod expression;
mod named;
mod networks;
mod parsing;
#[cfg(test)]
mod policy_tests;
mod response;
mod samples;
mod strings;
mod terms;
mod values;
mod variables;

use std::fmt;
use std::sync::Arc;
use std::sync::OnceLock;

use cel::common::types::CelBool;
use cel::common::value::Val;
use cel::{ExecutionError, Value};
use tollgate_core::error_code::ErrorCode;

use self::binding::BoundExpr;
use self::cel_env::CEL_ENV;
pub use self::context::PolicyContext;
use self::error::ErrorKind;
pub use self::error::PolicyError;
pub(crate) use self::expression::EvaluationError;
pub use self::expression::{Expression, Inputs, ResultType};
pub(crate) use self::response::round_up;
pub(crate) use self::terms::Terms;
pub(crate) use self::variables::Values;
use self::variables::Variables;
use crate::reasons;

/// A compiled policy expression.
pub struct Policy {
    source: Box<str>,
    bound: BoundExpr,
    terms: OnceLock<Box<Terms>>,
}

/// The result of evaluating a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyResult {
    /// The expression is true.
    Allow,
    /// The expression is false.
    Deny,
    /// Evaluation failed, which denies. The reason is for logs and metrics: `missing` (a variable,
    /// claim or element that is not there), `type`, `not_bool`, `too_costly`, or `failed`.
    Error(ErrorCode),
}

impl PolicyResult {
    /// Whether the request is allowed.
    pub const fn is_allowed(self) -> bool {
        matches!(self, Self::Allow)
    }
}

impl Policy {
    /// Steps of one evaluation: a step is a variable lookup, an element of it, 64 bytes of its
    /// text, or a name or operator inside a loop, once for each element. It bounds what clients can
    /// make a policy cost by sending much; an ordinary policy takes some dozens.
    pub const STEPS_MAX: u32 = 50_000;

    /// Reads an expression of at most 4 KiB. It blocks for up to some milliseconds, on a thread of
    /// its own: to be called where configurations are loaded, never for a request.
    ///
    /// # Errors
    /// [`PolicyError`] says where and what is wrong, and what would be right. An expression that
    /// gives neither true nor false for any sample of a request is refused, unless it only lacks
    /// something that samples cannot have, such as a claim.
    pub fn compile(source: &str) -> Result<Self, PolicyError> {
        Self::compile_for(source, &["bool"], "a boolean")?.without_response()
    }

    /// Compiles an expression whose result must have one of CEL's `types`, which `expected` names.
    fn compile_for(
        source: &str,
        types: &[&str],
        expected: &'static str,
    ) -> Result<Self, PolicyError> {
        parsing::parse_on_thread(source, |parsed| {
            let policy = Self {
                source: source.into(),
                bound: BoundExpr::bind(parsed)?,
                terms: OnceLock::new(),
            };
            samples::check(&policy, types, expected)?;
            Ok(policy)
        })
    }

    /// Refuses an expression that runs before there is a response, and reads one.
    fn without_response(self) -> Result<Self, PolicyError> {
        if self.inputs().has_response { Err(ErrorKind::TooEarly.into()) } else { Ok(self) }
    }

    /// The kinds of variables that the expression reads.
    pub const fn inputs(&self) -> Inputs {
        self.bound.inputs
    }

    /// The expression's source text.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Evaluates the policy for a request.
    pub fn evaluate(&self, context: &PolicyContext<'_>) -> PolicyResult {
        self.run(Some(context), &[], |result| match result {
            Ok(value) => match value.downcast_ref::<CelBool>() {
                Some(allowed) if **allowed => PolicyResult::Allow,
                Some(_) => PolicyResult::Deny,
                None => PolicyResult::Error(reasons::POLICY_NOT_BOOL),
            },
            Err(error) => PolicyResult::Error(error.reason()),
        })
    }

    fn run<T>(
        &self,
        context: Option<&PolicyContext<'_>>,
        saved: &[&Values],
        then: impl FnOnce(Result<&dyn Val, EvalError>) -> T,
    ) -> T {
        let (named, only_named);
        let saved = match context.filter(|_| self.bound.has_named && saved.is_empty()) {
            None => saved,
            Some(context) => {
                named = match self.read_named(context.request) {
                    Ok(named) => named,
                    Err(denial) => return then(Err(EvalError::Unreadable(denial.reason))),
                };
                only_named = [&named];
                &only_named
            }
        };
        let variables = Variables::new(context, saved, &self.bound);
        let mut scope = cel::Context::with_env(Arc::clone(&CEL_ENV));
        scope.set_variable_resolver(&variables);
        let result = Value::resolve_val(self.bound.expression(), &scope);
        // CEL ignores errors that do not affect `||` and `&&`; an exhausted budget must always
        // fail.
        if variables.is_spent() {
            return then(Err(EvalError::TooCostly));
        }
        match result {
            Ok(value) => then(Ok(value.as_ref())),
            Err(error) => then(Err(EvalError::from_cel(error))),
        }
    }
}

impl PartialEq for Policy {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Policy").field(&self.source).finish()
    }
}

/// Why evaluation failed.
enum EvalError {
    Missing,
    Type(ExecutionError),
    TooCostly,
    Failed,
    /// A member of the body or a cookie is unreadable, for the reason with this name.
    Unreadable(&'static str),
}

impl EvalError {
    fn from_cel(error: ExecutionError) -> Self {
        use ExecutionError as E;
        match error {
            E::NoSuchKey(_) | E::UndeclaredReference(_) | E::IndexOutOfBounds(_) => Self::Missing,
            E::NoSuchOverload(_)
            | E::UnexpectedType { .. }
            | E::UnsupportedBinaryOperator(..)
            | E::UnsupportedKeyType(_)
            | E::UnsupportedIndex(..)
            | E::ValuesNotComparable(..) => Self::Type(error),
            _ => Self::Failed,
        }
    }

    fn reason(&self) -> ErrorCode {
        match self {
            Self::Missing => reasons::POLICY_MISSING,
            Self::Type(_) => reasons::POLICY_TYPE,
            Self::TooCostly => reasons::POLICY_TOO_COSTLY,
            Self::Failed => reasons::POLICY_FAILED,
            Self::Unreadable(name) => {
                let known = reasons::ALL.iter().find(|it| it.name() == *name);
                known.copied().unwrap_or(reasons::POLICY_FAILED)
            }
        }
    }
}
