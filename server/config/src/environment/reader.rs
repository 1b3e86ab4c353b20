//! Parses variables as the reference does, and collects every error.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr as _;
use std::sync::Arc;
use std::time::Duration;

use super::duration;
use crate::{Issue, Issues, LogFormat, LogLevel, Report, excerpt, is_header_name};

/// The longest accepted duration; anything longer is a mistake.
const DURATION_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);

/// Reads variables and collects errors.
pub(super) struct EnvReader<'a> {
    env: &'a dyn Fn(&str) -> Option<String>,
    issues: Issues,
}

impl<'a> EnvReader<'a> {
    pub(super) fn new(env: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self { env, issues: Issues::default() }
    }

    /// Returns the collected errors, or else `value`.
    pub(super) fn finish<T>(self, value: T) -> Result<T, Report> {
        self.issues.into_result(value)
    }

    /// Records an error for `name`.
    pub(super) fn refuse(&mut self, name: &str, message: impl Into<String>, help: &str) {
        self.issues.push(Issue::with_file(name, message).with_help(help));
    }

    /// Records an error that names its variable.
    pub(super) fn push(&mut self, issue: Issue) {
        self.issues.push(issue);
    }

    /// A text that is set to something.
    pub(super) fn non_empty(&self, name: &str) -> Option<String> {
        self.text(name).filter(|text| !text.is_empty())
    }

    /// A text as it is.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        (self.env)(name)
    }

    /// A boolean in the syntax of Go's `strconv.ParseBool`.
    pub(super) fn boolean(&mut self, name: &str) -> Option<bool> {
        let help = "use `true` or `false`";
        self.parse_with(name, "a boolean", help, |text| match text {
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
            "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
            _ => None,
        })
    }

    /// A non-negative duration in the syntax of Go's `time.ParseDuration`.
    pub(super) fn duration(&mut self, name: &str) -> Option<Duration> {
        let help = "use a duration of at most one year, such as `300ms`, `10s` or `1h30m`";
        self.parse_with(name, "a duration", help, |text| {
            duration::parse(text).filter(|length| *length <= DURATION_MAX)
        })
    }

    /// A ratio above 0 and at most 1.
    pub(super) fn ratio(&mut self, name: &str) -> Option<f32> {
        let is_ratio = |ratio: &f32| *ratio > 0.0 && *ratio <= 1.0;
        self.parse_with(name, "a number above 0 and at most 1", "the default is `0.8`", |text| {
            f32::from_str(text).ok().filter(is_ratio)
        })
    }

    /// The name of a header.
    pub(super) fn header_name(&mut self, name: &str) -> Option<Arc<str>> {
        let help = "use at most 128 letters, digits and hyphens";
        self.parse_with(name, "a header name", help, |text| {
            is_header_name(text).then(|| text.into())
        })
    }

    /// `default`, with a host and a port that may be set.
    pub(super) fn address(&mut self, names: [&str; 2], default: SocketAddr) -> SocketAddr {
        let [host, port] = names;
        let help = "use an IP address or `localhost`; other host names are not resolved";
        let ip = self.parse_with(host, "an IP address", help, |text| match text {
            // As for Go: every address.
            "" => Some(IpAddr::from([0_u16; 8])),
            "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
            _ => IpAddr::from_str(text.trim_start_matches('[').trim_end_matches(']')).ok(),
        });
        let number = self.parse_with(port, "a port", "use a port number from 0 to 65535", |text| {
            text.parse().ok()
        });
        SocketAddr::new(ip.unwrap_or(default.ip()), number.unwrap_or(default.port()))
    }

    /// A level of the reference's logger, in any case.
    pub(super) fn log_level(&mut self, name: &str) -> Option<LogLevel> {
        let help = "use `panic`, `fatal`, `error`, `warn`, `info`, `debug` or `trace`";
        self.parse_with(name, "a log level", help, |text| match &*text.to_ascii_lowercase() {
            "panic" | "fatal" | "error" => Some(LogLevel::Error),
            "warn" | "warning" => Some(LogLevel::Warn),
            "info" => Some(LogLevel::Info),
            "debug" => Some(LogLevel::Debug),
            "trace" => Some(LogLevel::Trace),
            _ => None,
        })
    }

    /// The form of log lines.
    pub(super) fn log_format(&mut self, name: &str) -> Option<LogFormat> {
        self.parse_with(name, "a log format", "use `text` or `json`", |text| {
            match &*text.to_ascii_lowercase() {
                "text" | "" => Some(LogFormat::Text),
                "json" => Some(LogFormat::Json),
                _ => None,
            }
        })
    }

    /// Parses a variable with `parse`, recording a failure.
    pub(super) fn parse_with<T>(
        &mut self,
        name: &str,
        expected: &str,
        help: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let text = self.text(name)?;
        let parsed = parse(&text);
        if parsed.is_none() {
            self.refuse(name, format!("expected {expected}, found `{}`", excerpt(&text)), help);
        }
        parsed
    }
}
