//! Tests of the YAML tree: contents, positions and rejected input.

use proptest::prelude::*;

use super::*;
use crate::report::Report;

fn document(text: &str) -> Document {
    parse("a.yaml", text).unwrap_or_else(|report| panic!("{report}"))
}

fn parse_error(text: &str) -> String {
    parse("a.yaml", text).unwrap_err().to_string()
}

/// Asserts the position and key path of the first error, and a value that it names.
#[track_caller]
fn assert_error(text: &str, place: &str, value: &str) {
    let error = parse_error(text);
    let rest = error.strip_prefix(&format!("a.yaml:{place}"));
    assert!(rest.is_some_and(|rest| rest.contains(value)), "{error}");
}

/// The tree on one line, without places.
fn render(node: &Node) -> String {
    match &node.kind {
        Kind::Scalar(scalar) => scalar.text.to_string(),
        Kind::Sequence(elements) => {
            let elements: Vec<_> = elements.iter().map(render).collect();
            format!("[{}]", elements.join(","))
        }
        Kind::Mapping(entries) => {
            let entries: Vec<_> = entries
                .iter()
                .map(|(key, value)| format!("{}:{}", render(key), render(value)))
                .collect();
            format!("{{{}}}", entries.join(","))
        }
    }
}

fn position(document: &Document, key_path: &KeyPath<'_>) -> (u32, u32) {
    let Position { line, column, .. } = document.locate(key_path);
    (line, column)
}

const EXAMPLE: &str = "\
# comment
limits:
  login:
    by: [client, \"b\"]
    window: 60s

  empty:
list:
- a: 1
-   b: 2
";

#[test]
fn nodes_carry_line_and_column() {
    let document = document(EXAMPLE);
    let root = KeyPath::Root;
    let limits = root.key("limits");
    let login = limits.key("login");
    assert_eq!(position(&document, &root), (2, 1));
    assert_eq!(position(&document, &limits), (2, 1));
    assert_eq!(position(&document, &login), (3, 3));
    assert_eq!(position(&document, &login.key("window")), (5, 13));
    let by = login.key("by");
    assert_eq!(position(&document, &by), (4, 5));
    assert_eq!(position(&document, &by.index(1)), (4, 18));
    let list = root.key("list");
    assert_eq!(position(&document, &list.index(1)), (10, 5));
}

#[test]
fn missing_key_is_located_at_parent() {
    let document = document(EXAMPLE);
    let limits = KeyPath::Root.key("limits");
    assert_eq!(position(&document, &limits.key("login").key("shadow")), (3, 3));
    assert_eq!(position(&document, &limits.key("empty").key("by")), (7, 3));
    assert_eq!(position(&document, &limits.key("other").key("by").index(3)), (2, 1));
}

#[test]
fn columns_count_characters_without_bom() {
    let document = document("\u{feff}ä: {ö: b}");
    assert_eq!(position(&document, &KeyPath::Root.key("ä").key("ö")), (1, 8));
}

#[test]
fn empty_file_parses_as_null() {
    for text in ["", "\n", "# only a comment\n", "---\n", "--- ~\n...\n"] {
        assert!(document(text).root.is_null(), "{text:?}");
    }
}

#[test]
fn empty_documents_are_ignored() {
    for text in [
        "a: 1\n---\n",
        "a: 1\r\n---\r\n# later\r\n",
        "a: 1\n...\n---\n---\n",
        "---\n# Source: limits.yaml\n---\na: 1\n",
    ] {
        assert_eq!(render(&document(text).root), "{a:1}", "{text:?}");
    }
    for text in ["a: 1\n---\n{}\n", "a: 1\n---\n''\n", "a: 1\n---\n---\nb: 2\n"] {
        assert!(parse_error(text).contains("`---`"), "{text:?}");
    }
}

#[test]
fn tabs_separate_key_from_value() {
    let aligned = "a:\tx\nb:\t\t-1\nc:\t5\t# five\nd: {e:\tf, \"g\":\t[h]}\n";
    assert_eq!(render(&document(aligned).root), "{a:x,b:-1,c:5,d:{e:f,g:[h]}}");
    let json = "{\n\t\"a\":\t5,\n\t\"b\":\t[{\n\t\t\t\"c\":\ttrue\n\t\t}]\n}";
    assert_eq!(render(&document(json).root), "{a:5,b:[{c:true}]}");
    let texts = "a: \"x:\ty\"\nb: |\n  x:\ty\n";
    assert_eq!(render(&document(texts).root), "{a:x:\ty,b:x:\ty\n}");
    assert_eq!(position(&document(aligned), &KeyPath::Root.key("b")), (2, 5));
    assert!(parse_error("a:\tb:\tc\n").starts_with("a.yaml:1:"));
}

#[test]
fn aliases_and_merge_keys_are_expanded() {
    let aliases = "a: &x [1, 2]\nb: *x\nc: {d: *x}\n";
    assert_eq!(render(&document(aliases).root), "{a:[1,2],b:[1,2],c:{d:[1,2]}}");
    let merge = "\
a: &a {x: 1, y: 2}
b: &b {y: 3, z: 4}
one: {y: 9, <<: *a}
all: {<<: [*a, *b], w: 0}
two: {<<: *a, <<: *b}
";
    let rendered = render(&document(merge).root);
    assert!(rendered.contains("one:{y:9,x:1}"), "{rendered}");
    assert!(rendered.contains("all:{w:0,x:1,y:2,z:4}"), "{rendered}");
    assert!(rendered.contains("two:{y:3,z:4,x:1}"), "{rendered}");
    assert_error("a: {<<: 5}", "1:5: a: ", "`<<`");
}

#[test]
fn duplicate_keys_report_both_lines() {
    let text = "a:\n  x: 1\n  y: 2\n  x: 3\nb: 1\nb: 2\n";
    let report = parse("a.yaml", text).unwrap_err();
    let found = report.issues().iter().map(|issue| {
        (issue.line, issue.column, &*issue.path, issue.message.rsplit(' ').next().unwrap())
    });
    assert_eq!(found.collect::<Vec<_>>(), [(4, 3, "a.x", "2"), (6, 1, "b", "5")]);
}

#[test]
fn syntax_error_has_a_position() {
    let error = parse_error("a: 1\nb: 'open\n");
    assert!(error.starts_with("a.yaml:2:4: b: ") && error.contains(SYNTAX_ERROR), "{error}");
    let error = parse_error("a:\n\tb: 1\n");
    assert!(error.starts_with("a.yaml:2:"), "{error}");
    let error = parse_error("a: *nothing\n");
    assert!(error.contains("unknown anchor"), "{error}");
}

#[test]
fn silently_dropped_input_is_rejected() {
    assert_error("a: 1\n---\nb: 2\n", "2:1: ", "`---`");
    assert_error("a: 1\nb: x\0y\n", "2:5: ", "NUL");
    assert_error("a: !env SECRET\n", "1:4: a: ", "`!env`");
    assert_eq!(
        render(&document("a: !!str 5\nb: !!map {}\nc: ! x\nd: !<tag:yaml.org,2002:int> 1\n").root),
        "{a:5,b:{},c:x,d:1}"
    );
}

#[test]
fn recursive_alias_is_rejected() {
    assert_error("a: &x [1, *x]", "1:11: a[1]: ", "alias");
}

#[test]
fn alias_expansion_bounds_node_count() {
    let mut laughs = String::from("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
    for level in 1..12 {
        let aliases = vec![format!("*a{}", level - 1); 10].join(", ");
        laughs.push_str(&format!("a{level}: &a{level} [{aliases}]\n"));
    }
    let error = parse_error(&laughs);
    assert!(error.contains(" 1000000 "), "{error}");
}

#[test]
fn alias_expansion_bounds_text_size() {
    let text = format!("- &a {}\n{}", "x".repeat(1 << 20), "- *a\n".repeat(20));
    assert!(parse_error(&text).contains("16 MiB"));
}

#[test]
fn alias_expansion_bounds_nesting_depth() {
    let mut chain = String::from("a0: &a0 x\n");
    for level in 1..200 {
        chain.push_str(&format!("a{level}: &a{level} [*a{}]\n", level - 1));
    }
    assert!(parse_error(&chain).contains(" 64 "));
}

#[test]
fn nesting_depth_is_bounded() {
    let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    document(&nested(64));
    assert!(parse_error(&nested(65)).contains(" 64 "));
    assert!(parse_error(&nested(100_000)).contains(" 64 "));
    let blocks: String = (0..70).map(|depth| format!("{}a:\n", " ".repeat(depth))).collect();
    assert!(parse_error(&blocks).contains(" 64 "));
}

#[test]
fn a_long_list_is_bounded() {
    let text = format!("[{}]", "a,".repeat(1_100_000));
    assert!(parse_error(&text).contains(" 1000000 "));
    assert_error(&" ".repeat(FILE_BYTES_MAX + 1), " ", "4 MiB");
}

/// Text of the characters that mean something in YAML, and of some that do not.
fn yaml_like() -> impl Strategy<Value = String> {
    let pieces = prop::sample::select(vec![
        "a", "b: ", "- ", "? ", ": ", "&x ", "*x", "<<: ", "[", "]", "{", "}", ", ", "'", "\"",
        "|", ">", "\n", "\n  ", "\n    ", "#", "!!str ", "!a ", "%TAG ", "---", "...", "\t", "ä",
        "\u{85}", "\u{2028}", "\\", "@", "`", "~", "0x1", "\r\n", "\u{feff}", "-1", "|+", ">-2",
    ]);
    prop::collection::vec(pieces, 0..40).prop_map(|pieces| pieces.concat())
}

fn assert_positions_in_range(report: &Report, text: &str) {
    let lines: Vec<&str> = text.split(['\n', '\r']).collect();
    for issue in report.issues() {
        assert!(issue.line >= 1 && issue.line as usize <= lines.len(), "{issue} in {text:?}");
        let longest = lines.iter().map(|line| line.chars().count()).max().unwrap_or_default();
        assert!(issue.column >= 1 && issue.column as usize <= longest + 1, "{issue} in {text:?}");
    }
}

proptest! {
    #[test]
    fn arbitrary_text_never_panics(text in "\\PC{0,80}") {
        let _ = parse("a.yaml", &text);
    }

    #[test]
    fn yaml_like_text_never_panics(text in yaml_like()) {
        if let Err(report) = parse("a.yaml", &text) {
            assert_positions_in_range(&report, &text);
        }
    }
}
