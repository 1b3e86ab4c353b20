//! Tests of the headers, after the cases of the W3C test suite.

use proptest::prelude::*;

use super::*;

#[test]
fn only_well_formed_headers_parse() {
    let (trace, span) = ("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
    for (header, is_sampled) in [
        (format!("00-{trace}-{span}-01"), Some(true)),
        (format!("00-{trace}-{span}-02"), Some(false)),
        (format!("01-{trace}-{span}-03-later"), Some(true)),
        (format!("00-{trace}-{span}-01-later"), None),
        (format!("01-{trace}-{span}-01later"), None),
        (format!("ff-{trace}-{span}-01"), None),
        (format!("00-{}-{span}-01", trace.to_uppercase()), None),
        (format!("00-{:032}-{span}-01", 0), None),
        (format!("00-{trace}-{:016}-01", 0), None),
        (format!("00-{span}-{trace}-01"), None),
        (format!("00-{trace}-{span}-+1"), None),
        (String::new(), None),
    ] {
        let parsed = TraceContext::parse(header.as_bytes());
        assert_eq!(parsed.map(|context| context.is_sampled), is_sampled, "{header}");
    }
}

#[test]
fn only_defined_flags_are_kept() {
    for (flags, kept) in [("00", "00"), ("02", "02"), ("03", "03"), ("fd", "01")] {
        let header = |version, flags| format!("{version}-{:032}-{:016}-{flags}", 1, 2);
        let parsed = TraceContext::parse(header("cc", flags).as_bytes()).unwrap();
        assert_eq!(parsed.to_header(), header("00", kept));
    }
}

#[test]
fn state_is_combined_or_discarded() {
    let entries = |count| (0..count).map(|n| format!("k{n}=1")).collect::<Vec<_>>().join(",");
    let (full, longest) = (entries(32), format!("{0}={0}", "z".repeat(256)));
    for (fields, expected) in [
        (&["a=1 \t, \t,0t@v/*_-= x", "", "c=3"][..], Some("a=1,0t@v/*_-= x,c=3")),
        (&[&full], Some(&*full)),
        (&[&longest], Some(&*longest)),
        (&[&full, "b=1"], None),
        (&[&format!("z{longest}")], None),
        (&[&format!("{longest}z")], None),
        (&[" , "], None),
        (&["a=1", "B=2"], None),
        (&["@a=1"], None),
        (&["a =1"], None),
        (&["a=1=2"], None),
        (&["a=,b=2"], None),
        (&["a=\u{e9}"], None),
    ] {
        let parsed = parse_state(fields.iter().map(|field| field.as_bytes()));
        assert_eq!(parsed.as_deref(), expected, "{fields:?}");
    }
}

#[test]
fn long_entries_are_truncated_first() {
    let entry = |key, bytes: usize| format!("{key}={}", "x".repeat(bytes - 2));
    let short = ["b", "c", "d"].map(|key| entry(key, 128)).join(",");
    let fitting = format!("{short},{}", entry("e", 125));
    assert_eq!((fitting.len(), truncate_state(&fitting)), (512, None));
    let long = format!("{},{fitting},f=1", entry("a", 129));
    assert_eq!(truncate_state(&long), Some(fitting));
}

proptest! {
    #[test]
    fn context_survives_its_header(trace_id in 1_u128.., span_id in 1_u64.., flags: [bool; 2]) {
        let [is_sampled, is_random] = flags;
        let context = TraceContext { trace_id, span_id, is_sampled, is_random };
        prop_assert_eq!(TraceContext::parse(context.to_header().as_bytes()), Some(context));
    }
}
