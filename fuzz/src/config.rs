//! Fuzzes `tollgate.yaml`: the result is an error report or a working configuration.

use std::path::Path;
use std::{slice, str};

use tollgate_config::Config;

use crate::{diagnostics, ratelimit};

const NEXT_FILE: &str = "\n#file\n";

/// Panics if a configuration is refused without a valid position, if a second parse gives something
/// else, or if its named limits admit more than they say. The files that it names are not read.
pub fn config(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else {
        return;
    };
    assert_included_files_load(text);
    let parse = || Config::parse("fuzz.yaml", text, Path::new("nowhere"));
    match (parse(), parse()) {
        (Ok(config), Ok(again)) => {
            assert_eq!(format!("{config:?}"), format!("{again:?}"), "not the same configuration");
            assert_bounds(&config);
            assert_limits_hold(&Config { ratelimit_files: Vec::new(), ..config });
        }
        (Err(report), again) => {
            diagnostics::assert_report(&report, text);
            assert_eq!(Some(report), again.err(), "not the same report");
        }
        (Ok(_), Err(report)) => assert_eq!(report.to_string(), "", "right once, then wrong"),
    }
}

/// Takes the text after each `#file` line for an included file. Errors must lie in their own file.
fn assert_included_files_load(text: &str) {
    let Some((main, rest)) = text.split_once(NEXT_FILE) else { return };
    let included: Vec<_> = rest.split(NEXT_FILE).map(str::to_owned).collect();
    let Err(report) = Config::parse_routes("fuzz.yaml", main, &included, Path::new("nowhere"))
    else {
        return;
    };
    for issue in report.issues() {
        let number = issue.source.strip_prefix("fuzz.yaml#").and_then(|it| it.parse().ok());
        let own = number.and_then(|number: usize| included.get(number - 1));
        diagnostics::assert_issues(slice::from_ref(issue), own.map_or(main, String::as_str));
    }
}

/// No bound is zero.
fn assert_bounds(config: &Config) {
    let bounds = &config.bounds;
    let all = [
        bounds.descriptors_max,
        bounds.entries_max,
        bounds.key_bytes_max,
        bounds.value_bytes_max,
        bounds.domain_bytes_max,
        bounds.message_bytes_max,
        bounds.in_flight_bytes_max,
        config.ledger.keys_max,
        config.ledger.bytes_max,
    ];
    assert!(all.iter().all(|bound| *bound > 0), "{config:?}");
}

fn assert_limits_hold(config: &Config) {
    let domains = config.domains();
    assert!(domains.is_ok(), "{domains:?}");
    ratelimit::assert_rules_hold(&domains.unwrap_or_default());
}
