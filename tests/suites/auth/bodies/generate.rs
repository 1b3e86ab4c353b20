//! Generates JSON bodies that parsers may read differently.

use tollgate_tests::seed::Seed;

const TEXTS: [&str; 16] = [
    r#""large""#,
    r#""Large""#,
    r#""\u006carge""#,
    r#""large\u0000x""#,
    r#""large\ud800""#,
    r#""\udc00large""#,
    r#""\ud83d\ude00 Ø""#,
    r#""a\/b\n""#,
    r#""""#,
    "\"a\tb\"",
    "'large'",
    "null",
    "true",
    "7",
    r#"["large"]"#,
    r#"{"name":"large"}"#,
];

const NUMBERS: [&str; 18] = [
    "1e2",
    "100.0",
    "-0",
    "0.1",
    "1E-400",
    "1e400",
    "100.00000000000000000001",
    "0.30000000000000004",
    "2.2250738585072011e-308",
    "9007199254740991",
    "9007199254740993",
    "18446744073709551617",
    "0100",
    "+1",
    "NaN",
    "\"100\"",
    "null",
    "false",
];

/// Bytes that are inserted anywhere.
const NOISE: [&[u8]; 10] =
    [b"\xff", b"\0", b"\xc0\xa2", b"\xed\xa0\x80", b"\\", b"\"", b",", b"/**/", b" ", b"\x0c"];

/// One body.
pub(super) fn body(seed: &mut Seed) -> Vec<u8> {
    let text = object(seed, &["task", "params", "max_tokens"]);
    match seed.below(40) {
        0 => format!("[{text}]").into(),
        1 => format!("[{{}},{text}]").into(),
        2 => format!("{text}\n{}", object(seed, &["task"])).into(),
        3 => format!("\u{feff}{text}").into(),
        4 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        5 => format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
        6 => serde_json::Value::from(text).to_string().into(),
        7..=10 => {
            let (before, after) = text.as_bytes().split_at(seed.below(text.len()));
            [before, NOISE[seed.below(NOISE.len())], after].concat()
        }
        _ => text.into(),
    }
}

fn object(seed: &mut Seed, names: &[&str]) -> String {
    let mut members = vec![r#""other":{"task":1,"task":[2]}"#.to_owned()];
    for name in names {
        for _ in 0..[0, 1, 1, 1, 1, 1, 1, 2][seed.below(8)] {
            let member = format!("\"{}\": {}", spelling(seed, name), value(seed, name));
            members.insert(seed.below(members.len() + 1), member);
        }
    }
    format!("{{{}}}", members.join(","))
}

fn spelling(seed: &mut Seed, name: &str) -> String {
    let (first, rest) = name.split_at(1);
    match seed.below(48) {
        0 => name.to_uppercase(),
        1 => first.to_uppercase() + rest,
        2 => name.replace('s', "\u{17f}"),
        3 => name.replace('k', "\\u212a"),
        4 => format!("{name}\\u0000"),
        5 => format!("{name}\\ud800"),
        6 => format!("{name} "),
        7 => name.replace("_t", "T"),
        8..=12 => name.replace('a', "\\u0061"),
        _ => name.to_owned(),
    }
}

fn value(seed: &mut Seed, name: &str) -> String {
    match (name, seed.below(8)) {
        ("params", 1..) => object(seed, &["name"]),
        ("max_tokens", 0..3) => NUMBERS[seed.below(NUMBERS.len())].to_owned(),
        ("max_tokens", 3) => format!("0.{}", seed.number()),
        ("max_tokens", _) => seed.below(5_000).to_string(),
        (_, 0..3) => TEXTS[seed.below(TEXTS.len())].to_owned(),
        _ => format!("\"small{}\"", seed.below(100)),
    }
}
