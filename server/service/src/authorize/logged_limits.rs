//! Reads the reports of limits in an access log, so that a replay can count by a header or a body
//! that the log lacks. [`LimitReport`](super::LimitReport) and `SettledCost` write them.

use std::sync::{Arc, LazyLock};

use tollgate_auth::{
    Cost, EstimateSource, Expression, HoldSettings, LimitAttribute, ResponseCost, ResultType,
    RouteLimit,
};

/// Keeps a limit's cost open until its request ends. The logged cost then replaces the result.
static OPEN_COST: LazyLock<Option<ResponseCost>> = LazyLock::new(|| {
    let expression = Arc::new(Expression::compile("response.status", ResultType::Cost).ok()?);
    Some(ResponseCost { expression, usage: None, estimate: EstimateSource::Route })
});

/// The `KEY=VALUE` pairs of one limit's report.
pub(super) struct LoggedLimit<'a>(Vec<(&'a str, &'a str)>);

/// The final cost of a limit in the field `settled`.
pub fn logged_cost(settled: &str, limit: &str) -> Option<u64> {
    find(settled, limit)?.value("cost")?.parse().ok()
}

/// The last report of a limit.
pub(super) fn find<'a>(text: &'a str, limit: &str) -> Option<LoggedLimit<'a>> {
    let pairs = split(text, ';').into_iter().rev().find_map(|report| {
        let words = split(report, ' ');
        let (name, pairs) = words.split_first()?;
        (*name == limit).then(|| pairs.iter().filter_map(|it| it.split_once('=')).collect())
    })?;
    Some(LoggedLimit(pairs))
}

impl LoggedLimit<'_> {
    /// The limit with these values and this cost; `None` if it now counts by other keys.
    pub(super) fn apply_to(&self, limit: &RouteLimit) -> Option<RouteLimit> {
        let hold = match limit.hold.as_deref() {
            Some(HoldSettings { cost: Some(_), hold_for }) => {
                Some(Arc::new(HoldSettings { cost: OPEN_COST.clone(), hold_for: *hold_for }))
            }
            _ => limit.hold.clone(),
        };
        let plain = RouteLimit { when: None, route_when: None, hold, ..limit.clone() };
        // A limit skips a cost of zero, and refuses one that is too large.
        let uncounted = |hits| RouteLimit { cost: Cost::Fixed(hits), hold: None, ..plain.clone() };
        match self.0.last() {
            Some(("skipped", _)) if self.0.len() == 1 => return Some(uncounted(0)),
            Some(("rejected", _)) if self.0.len() == 1 => return Some(uncounted(u64::MAX)),
            _ => {}
        }
        let (values, rest) = self.0.split_at_checked(limit.by.len())?;
        let resolve = |((key, _), (logged, value)): (&(Arc<str>, _), &(&str, &str))| {
            let value =
                value.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(value);
            let value = LimitAttribute::Resolved(Arc::new(value.to_owned()));
            (**key == **logged).then(|| (Arc::clone(key), value))
        };
        let by = limit.by.iter().zip(values).map(resolve).collect::<Option<_>>()?;
        let mut hits = 1;
        for (key, value) in rest {
            match *key {
                "cost" | "held" => hits = value.parse().ok()?,
                "when" => {}
                _ => return None,
            }
        }
        Some(RouteLimit { by, cost: Cost::Fixed(hits), ..plain })
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(own, _)| *own == key).map(|(_, value)| *value)
    }
}

/// Splits at a separator outside of quotes, and drops empty parts.
fn split(text: &str, separator: char) -> Vec<&str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_separator = |c| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = is_quoted && c == '\\' && !is_escaped;
        c == separator && !is_quoted
    };
    text.split(is_separator).filter(|part| !part.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_value_names_no_other_limit() {
        let text = r#"a name="x\"; b cost=9 \\" cost=2; b client=acme held=5; over=b"#;
        assert_eq!(find(text, "a").unwrap().0, [("name", r#""x\"; b cost=9 \\""#), ("cost", "2")]);
        assert_eq!(find(text, "b").unwrap().0, [("client", "acme"), ("held", "5")]);
        assert!(find(text, "c").is_none());
        assert_eq!(logged_cost("tokens cost=42 basis=response", "tokens"), Some(42));
    }
}
