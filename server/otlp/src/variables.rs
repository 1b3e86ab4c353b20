//! Reads single variables. As the specification asks, an empty one counts as absent, and an invalid
//! one is ignored with a warning: it never keeps a node from starting.

use std::time::Duration;

/// The environment, and the warnings about it.
pub(crate) struct Variables<'a> {
    lookup: &'a dyn Fn(&str) -> Option<String>,
    /// Each names a variable and what it takes, never its value, which may hold a secret.
    pub(crate) warnings: Vec<String>,
}

impl<'a> Variables<'a> {
    pub(crate) fn new(lookup: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self { lookup, warnings: Vec::new() }
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        (self.lookup)(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    /// A variable's value, if `parse` takes it; `expected` says in words what that takes.
    pub(crate) fn parse<T>(
        &mut self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let parsed = parse(&self.text(name)?);
        let warning = format!("{name} is ignored: expected {expected}");
        if parsed.is_none() && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
        parsed
    }

    /// Also as Go spells them, for the variables of envoyproxy/ratelimit.
    pub(crate) fn flag(&mut self, name: &str) -> Option<bool> {
        self.parse(name, "true or false", |text| match &*text.to_ascii_lowercase() {
            "true" | "t" | "1" => Some(true),
            "false" | "f" | "0" => Some(false),
            _ => None,
        })
    }

    pub(crate) fn count(&mut self, name: &str, max: usize) -> Option<usize> {
        let expected = format!("a number from 1 to {max}");
        self.parse(name, &expected, |text| text.parse().ok().filter(|n| (1..=max).contains(n)))
    }

    pub(crate) fn millis(&mut self, name: &str) -> Option<Duration> {
        const DAY: usize = 86_400_000;
        self.count(name, DAY).map(|millis| Duration::from_millis(millis as u64))
    }

    pub(crate) fn ratio(&mut self, name: &str) -> Option<f64> {
        let parse = |text: &str| text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
        self.parse(name, "a number from 0 to 1", parse)
    }
}
