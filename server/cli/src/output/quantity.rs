//! Counts, sizes and quotas for people.

use tollgate_admin_api::view::{HoldState, LimitRow};

use super::table::human_time;

/// A number with thousands separators.
pub(crate) fn human_count(count: u64) -> String {
    match count {
        0..1_000 => count.to_string(),
        _ => format!("{},{:03}", human_count(count / 1_000), count % 1_000),
    }
}

/// A size in binary units, with at most one decimal.
pub(crate) fn human_size(bytes: u64) -> String {
    let (mut size, mut unit) = (bytes as f64, "B");
    for larger in ["KiB", "MiB", "GiB", "TiB"] {
        // The smallest size that would round to 1024.
        if size >= 1_023.95 {
            (size, unit) = (size / 1_024.0, larger);
        }
    }
    format!("{} {unit}", (size * 10.0).round() / 10.0)
}

/// The time until an event. Tenths of a second matter only shortly before it.
pub(crate) fn countdown(seconds: f64) -> String {
    human_time(if seconds < 10.0 { seconds } else { seconds.ceil() })
}

/// "5 per minute", or "5 per 30s".
pub(crate) fn quota(hits: u64, window_seconds: Option<f64>) -> String {
    let window = window_seconds.map(human_time);
    let window = match window.as_deref() {
        Some("1s") => "second",
        Some("1m") => "minute",
        Some("1h") => "hour",
        Some("1d") => "day",
        other => other.unwrap_or("window"),
    };
    format!("{} per {window}", human_count(hits))
}

/// A window's name, or else its length.
pub(crate) fn window(name: Option<&String>, seconds: f64) -> String {
    name.cloned().unwrap_or_else(|| human_time(seconds))
}

/// "5 per minute", "8 in flight" or "20 credits".
pub(crate) fn limit_quota(hits: u64, limit: &LimitRow) -> String {
    match limit.window.as_deref() {
        _ if limit.is_concurrent() => format!("{} in flight", human_count(hits)),
        Some("never") => format!("{} credits", human_count(hits)),
        Some(name) => format!("{} per calendar {name}", human_count(hits)),
        None => quota(hits, limit.window_seconds),
    }
}

/// ", 100 held, 20 in debt, banned for 59m", without the parts that are zero.
pub(crate) fn held_and_debt(state: HoldState) -> String {
    let part = |hits: u64, word| if hits > 0 { format!(", {hits} {word}") } else { String::new() };
    let ban = match state.ban_ends_after_seconds {
        0 => String::new(),
        seconds => format!(", banned for {}", countdown(seconds as f64)),
    };
    part(state.held, "held") + &part(state.debt, "in debt") + &ban
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_grouped_and_rounded() {
        assert_eq!([0, 999, 1_000, 1_002_030].map(human_count), ["0", "999", "1,000", "1,002,030"]);
        let sizes = [0, 1_023, 1_536, (1 << 20) - 1, 512 << 20].map(human_size);
        assert_eq!(sizes, ["0 B", "1023 B", "1.5 KiB", "1 MiB", "512 MiB"]);
        assert_eq!([1.05, 41.6, 59.9].map(countdown), ["1.1s", "42s", "1m"]);
        assert_eq!(
            [60.0, 30.0].map(|window| quota(5, Some(window))),
            ["5 per minute", "5 per 30s"]
        );
    }
}
