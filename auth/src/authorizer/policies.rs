//! Evaluates a route's policies for one request.

use std::sync::Arc;

use super::Rule;
use crate::{Assumptions, Denial, Policy, PolicyContext, PolicyResult, reasons};

impl Rule {
    /// Denies a request unless all of these policies allow it. `readings` are the other ways in which
    /// an upstream may read its path.
    #[inline]
    pub(super) fn check_policies<'a>(
        &self,
        policies: impl Iterator<Item = &'a Arc<Policy>>,
        context: &PolicyContext<'_>,
        readings: &[String],
        assumed: Option<&Assumptions>,
    ) -> Result<(), Denial> {
        for policy in policies {
            let presumed = assumed.and_then(|it| it.presumed_result(policy, context));
            match presumed.unwrap_or_else(|| evaluate_policy(policy, context, readings)) {
                PolicyResult::Allow => {}
                PolicyResult::Deny => return Err(self.forbid(context.identity, reasons::POLICY)),
                PolicyResult::Error(reason) => {
                    policy.check_request(context.request).map_err(|denial| *denial)?;
                    return Err(self.forbid(context.identity, reason));
                }
            }
        }
        Ok(())
    }
}

/// Evaluates a policy for every way an upstream may interpret the path.
pub(super) fn evaluate_policy(
    policy: &Policy,
    context: &PolicyContext<'_>,
    readings: &[String],
) -> PolicyResult {
    let paths = std::iter::once(context.path).chain(readings.iter().map(String::as_str));
    let mut outcome = paths.map(|path| policy.evaluate(&PolicyContext { path, ..*context }));
    outcome.find(|result| !result.is_allowed()).unwrap_or(PolicyResult::Allow)
}
