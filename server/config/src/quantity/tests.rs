//! Tests of parsing durations, sizes and rates.

use proptest::prelude::*;

use super::*;

#[test]
fn durations_are_read_with_their_units() {
    for (text, millis) in [
        ("15s", 15_000),
        ("500ms", 500),
        ("1m30s", 90_000),
        ("1h", 3_600_000),
        ("7d", 604_800_000),
        ("1d2h3m4s5ms", 93_784_005),
        ("0s", 0),
    ] {
        let length = HumanDuration::parse(text).unwrap();
        assert_eq!(length, HumanDuration(Duration::from_millis(millis)), "{text}");
        assert_eq!(length.to_string(), text);
    }
}

#[test]
fn invalid_durations_are_refused() {
    for text in [
        "",
        "15",
        "s",
        "1.5s",
        "-1s",
        "+1s",
        "1 s",
        "1S",
        "30s1m",
        "1s1s",
        "1m 30s",
        "1w",
        "1µs",
        "99999999999999999999s",
        "213503982335d",
        "1ms1s",
    ] {
        assert_eq!(HumanDuration::parse(text), None, "{text}");
    }
}

#[test]
fn sizes_are_read_with_their_units() {
    for (text, bytes) in
        [("512MiB", 512 << 20), ("64KiB", 65_536), ("2GiB", 2 << 30), ("1TiB", 1 << 40)]
    {
        assert_eq!(ByteSize::parse(text), Some(ByteSize(bytes)), "{text}");
        assert_eq!(ByteSize(bytes).to_string(), text);
    }
    assert_eq!(ByteSize::parse("100B"), Some(ByteSize(100)));
    assert_eq!(ByteSize::parse("8 KiB"), Some(ByteSize(8_192)));
    assert_eq!((ByteSize(0).to_string(), ByteSize(1_000).to_string()), ("0".into(), "1000".into()));
}

#[test]
fn invalid_sizes_are_refused() {
    for text in ["", "MiB", "512", "512m", "1.5GiB", "-1B", "99999999999TiB"] {
        assert_eq!(ByteSize::parse(text), None, "{text}");
    }
}

#[test]
fn rates_accept_unit_or_duration() {
    for (text, hits, seconds) in [
        ("50000/s", 50_000, 1),
        ("600/m", 600, 60),
        ("0/h", 0, 3_600),
        ("9007199254740992/d", 1 << 53, 86_400),
        ("1/w", 1, 604_800),
        ("100/15s", 100, 15),
        ("1/1m30s", 1, 90),
    ] {
        let rate = Rate::parse(text).unwrap();
        assert_eq!(rate, Rate { hits, per: Duration::from_secs(seconds) }, "{text}");
        assert_eq!(rate.to_string(), text);
    }
    assert_eq!(Rate::parse("600/60s").unwrap().to_string(), "600/m");
    assert_eq!(Rate::parse("1/100ms").unwrap().per, Duration::from_millis(100));
}

#[test]
fn other_spellings_have_the_same_value() {
    for (other, text) in [
        ("10/min", "10/m"),
        ("10r/s", "10/s"),
        ("30r/m", "30/m"),
        ("1/hour", "1/h"),
        ("9/15min", "9/15m"),
    ] {
        assert_eq!(Rate::parse(other).unwrap().to_string(), text);
    }
    for (text, bytes) in [("10MB", 10_000_000), ("8 kb", 8_000), ("2Gi", 2 << 30)] {
        assert_eq!(ByteSize::parse(text), Some(ByteSize(bytes)), "{text}");
    }
}

#[test]
fn calendar_period_suggests_a_fixed_one() {
    for (name, fixed) in CALENDAR_UNITS {
        let (error, fix) = (format!("7/{name}").parse::<Rate>().unwrap_err(), format!("7/{fixed}"));
        assert!(error.contains(&fix) && Rate::parse(&fix).is_some(), "{error}");
    }
}

#[test]
fn invalid_rates_are_refused() {
    for text in [
        "",
        "/",
        "600",
        "600/",
        "/m",
        "600/M",
        "600/month",
        "600 / m",
        "600/ m",
        "-1/s",
        "1.5/s",
        "9007199254740993/s",
        "1/s/s",
        "600/15",
        "1/ms",
        "600m",
    ] {
        assert_eq!(Rate::parse(text), None, "{text}");
    }
}

#[test]
fn a_timeout_can_be_switched_off() {
    let read = |text: &str| serde_json::from_str::<Timeout>(text).ok();
    let after = |seconds| Some(Timeout::After(HumanDuration(Duration::from_secs(seconds))));
    for (text, expected) in [
        (r#""off""#, Some(Timeout::Off)),
        // `off` as YAML 1.1 has it.
        ("false", Some(Timeout::Off)),
        (r#""0s""#, after(0)),
        (r#""1m30s""#, after(90)),
        ("true", None),
        ("15", None),
        (r#""Off""#, None),
    ] {
        assert_eq!(read(text), expected, "{text}");
        let written = expected.map(|timeout| serde_json::to_string(&timeout).unwrap());
        assert_eq!(written.and_then(|text| read(&text)), expected, "{text}");
    }
}

proptest! {
    #[test]
    fn formatted_quantities_round_trip(number in any::<u64>()) {
        let length = HumanDuration(Duration::from_millis(number));
        prop_assert_eq!(HumanDuration::parse(&length.to_string()), Some(length));
        let rate = Rate { hits: number >> 11, per: Duration::from_millis(number >> 20) };
        prop_assert_eq!(Rate::parse(&rate.to_string()), Some(rate));
        let size = ByteSize(number);
        let text = size.to_string();
        let read = ByteSize::parse(&text).or_else(|| text.parse().ok().map(ByteSize));
        prop_assert_eq!(read, Some(size));
    }

    #[test]
    fn no_text_makes_a_reader_panic(text in "\\PC{0,20}") {
        let _ = (HumanDuration::parse(&text), ByteSize::parse(&text), Rate::parse(&text));
    }
}
