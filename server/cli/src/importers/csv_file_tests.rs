//! Tables of keys as people write them and spreadsheets save them.

use std::fs;

use tollgate_admin_api::keys::{ExternalSecret, KeyDigest};

use super::*;

/// 2023-11-14T22:13:20Z.
const NOW: u64 = 1_700_000_000;

fn read(text: &[u8]) -> Result<KeyFile, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys.csv");
    fs::write(&path, text).unwrap();
    csv_keys(&path, false, NOW).map_err(|report| report.to_string())
}

/// The keys of a text with their clients.
fn keys(text: &str) -> Vec<(String, String)> {
    let KeyFile { keys, .. } =
        read(text.as_bytes()).unwrap_or_else(|reason| panic!("{text:?}: {reason}"));
    keys.into_iter().map(|key| (key.text().to_owned(), key.metadata.client)).collect()
}

#[test]
fn every_spreadsheet_export_format_is_read() {
    let expected = KeyMetadata {
        client: "acme, inc".into(),
        tier: "pro".into(),
        scopes: vec!["a".into(), "b".into()],
        expires_seconds: 86_400,
        ..KeyMetadata::default()
    };
    let utf16 = |text: &str| {
        let units = text.encode_utf16().flat_map(u16::to_le_bytes);
        [0xff, 0xfe].into_iter().chain(units).collect::<Vec<u8>>()
    };
    for text in [
        "key,client,tier,scopes,expires_seconds\nsecret-1,\"acme, inc\",pro,a b,86400\n".into(),
        "\u{feff}Key;Client;Tier;Scopes;Expires Seconds\r\nsecret-1;acme, inc;pro;a b;86400.0\r\n"
            .into(),
        "client\tkey\ttier\tscopes\texpires-seconds\nacme, inc\t secret-1 \tpro\ta  b\t8.64E+04"
            .into(),
        "sep=;\r\nkey;client;tier;scopes;expires_seconds;\r\nsecret-1;acme, inc;pro;a b;86400;\r\n"
            .into(),
        utf16(
            "key\tclient\ttier\tscopes\texpires_seconds\r\nsecret-1\tacme, inc\tpro\ta b\t86400\r\n",
        ),
    ] {
        let KeyFile { keys, notes, .. } = read(&text).unwrap();
        assert_eq!((keys.len(), notes.len()), (1, 0), "{text:?}");
        assert_eq!((keys[0].text(), &keys[0].metadata), ("secret-1", &expected), "{text:?}");
    }
}

/// So keys come from another program and are never on the disk.
#[test]
fn pipe_is_read_like_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
    let writer = std::thread::spawn({
        let path = path.clone();
        move || fs::write(path, "key,client\nsecret-1,a\n")
    });
    assert_eq!(csv_keys(&path, false, NOW).unwrap().keys.len(), 1);
    writer.join().unwrap().unwrap();
}

#[test]
fn empty_rows_and_columns_are_skipped() {
    let expected =
        [("secret-1".to_owned(), "a".to_owned()), ("secret-2".to_owned(), "b".to_owned())];
    for text in [
        "key,client\nsecret-1,a\n   \nsecret-2,b\n,\n,\n",
        "key,client,,\nsecret-1,a,,\n,,,\nsecret-2,b,,\n",
        "key,client\n\nsecret-1,a,\nsecret-2,b,,\n",
    ] {
        assert_eq!(keys(text), expected, "{text:?}");
    }
}

#[test]
fn mangled_numbers_are_reported() {
    for (text, expected) in [
        ("key,client\n1.23457E+15,a\n", "line 2: `key`"),
        ("key;client\nsecret-1;1,2E+15\n", "line 2: `client`"),
    ] {
        let report = read(text.as_bytes()).unwrap_err();
        assert!(report.contains(expected), "{report}");
    }
    assert_eq!(keys("key,client\n\"=\"\"0012345678\"\"\",a\n")[0].0, "0012345678");
    for (numbers, is_noted) in [
        (["0012345678", "9912345678"], false),
        (["12345678", "9912345678"], true),
        (["1234567890123450", "9934567890123450"], true),
        (["1234567890123456", "9934567890123450"], false),
    ] {
        let text = numbers.map(|number| format!("{number},a\n")).concat();
        let found = read(format!("key,client\n{text}").as_bytes()).unwrap();
        assert_eq!(!found.notes.is_empty(), is_noted, "{numbers:?}: {:?}", found.notes);
    }
}

#[test]
fn errors_give_line_without_key() {
    for (text, expected) in [
        ("key,klient\nsecret-1,a\n", "`client`"),
        ("secret-1,a\nsecret-2,b\n", "`key`"),
        ("key,client\nsecret-1,a\nsecret-1,b\n", "`a` and `b`"),
        ("client\na\n", "`key`"),
        ("key,client\nsecret-1,a\nsecret-2,\n", "line 3: `client`"),
        ("key,client\nsecret-1\n", "line 2:"),
        ("key,client,expires_seconds\nsecret-1,a,secret-2\n", "`expires_seconds`"),
    ] {
        let report = read(text.as_bytes()).unwrap_err();
        assert!(report.contains(expected) && !report.contains("secret-"), "{report}");
    }
}

/// All rows that a node would refuse are reported before anything is sent.
#[test]
fn invalid_rows_name_their_client() {
    let long = "x".repeat(257);
    let text =
        format!("key,client,name\nabc,acme,\nsecret-1,beta,\"a\nb\"\nsecret-2,gamma,{long}\n");
    let report = read(text.as_bytes()).unwrap_err();
    let lines: Vec<_> = report.lines().collect();
    assert_eq!(lines.len(), 3, "{report}");
    for (line, [prefix, client]) in lines.iter().zip([
        ["line 2: `key`", "(client `acme`)"],
        ["line 3: `name`", "(client `beta`)"],
        ["line 5: `name`", "(client `gamma`)"],
    ]) {
        assert!(line.contains(prefix) && line.ends_with(client), "{line}");
    }
}

/// Otherwise the following lines would become roles and expose their keys.
#[test]
fn unclosed_quote_leaks_no_keys() {
    for text in [
        "key,client,roles\nsecret-1,a,\"admin\nsecret-2,b,x\nsecret-3,c,y\n",
        "key,roles,client\nsecret-1,x,\"a\nsecret-2,x,b\nsecret-3,y,c\n",
        "key,client,scopes\nsecret-1,a,\"read\nsecret-2,b,\"write\"\n",
    ] {
        let report = read(text.as_bytes()).unwrap_err();
        assert!(report.contains("line 2: `") && report.lines().count() == 1, "{report}");
        assert!(!report.contains("secret-"), "{report}");
    }
}

#[test]
fn one_cell_holds_several_roles() {
    for cell in ["a b", "\"a, b\"", "a;b", "\" a ;; b,\""] {
        let found = read(format!("key,client,roles\nsecret-1,c,{cell}\n").as_bytes()).unwrap();
        assert_eq!(found.keys[0].metadata.roles, ["a", "b"], "{cell}");
    }
}

#[test]
fn invalid_encoding_reports_its_line() {
    let report = read(b"key,client\nsecret-1,B\xfcro\n").unwrap_err();
    assert!(report.contains("line 2: ") && report.contains("UTF-8"), "{report}");
}

#[test]
fn blank_lines_count_in_errors_too() {
    for end in ["\n", "\r\n", "\r"] {
        for (text, expected) in [
            ("key,client|secret-1,a||$KEY,a|", "line 4: `key`"),
            ("||key,client||secret-1,a|||secret-2,|", "line 8: `client`"),
            ("key,client|\"secret-1\",\"a|b\"||secret-2|", "line 5:"),
            ("|key;client|||secret-1;a|secret-1;b|", "line 6:"),
            ("||key;klient|secret-1;a|", "line 3:"),
            ("||client|a|", "line 3:"),
            ("|sep=;||key;client|$KEY;a|", "line 5: `key`"),
        ] {
            let text = text.replace('|', end);
            let report = read(text.as_bytes()).unwrap_err();
            assert!(report.contains(expected), "{text:?}: {report}");
        }
    }
}

#[test]
fn extra_columns_are_notes() {
    let text = ",key,client,teir,Notes\n0,secret-1,a,gold,1E+3\n1,secret-2,b,,\"two\nlines\"\n";
    let KeyFile { keys, notes, .. } = read(text.as_bytes()).unwrap();
    assert_eq!(keys.len(), 2);
    let expected = ["column 1 ", "`tier`", "`notes`", "line 3: "];
    assert_eq!(notes.len(), expected.len(), "{notes:?}");
    for (note, expected) in notes.iter().zip(expected) {
        assert!(note.contains(expected), "{note}");
    }
}

#[test]
fn inactive_rows_are_named_and_skipped() {
    let text = "key,client,status,expires_at
secret-1,a,active,1700000060
secret-2,b,revoked,
secret-3,c,active,2020-01-01
secret-2,b,active,
secret-1,a,,
";
    let KeyFile { keys, notes, .. } = read(text.as_bytes()).unwrap();
    let [key] = &keys[..] else { panic!("{keys:?}") };
    assert_eq!((key.text(), key.metadata.expires_seconds), ("secret-1", 60));
    for line in 3..=6 {
        let start = format!("line {line}: ");
        assert!(notes.iter().any(|note| note.starts_with(&start)), "{notes:?}");
    }
    assert!(!notes.concat().contains("secret-"));
    let report = read(b"key,client,expires_at\nsecret-1,a,1700000060000\n").unwrap_err();
    assert!(report.contains("line 2: `expires_at`"), "{report}");
}

#[test]
fn missing_value_markers_are_empty() {
    let expected = KeyMetadata { client: "acme".into(), ..KeyMetadata::default() };
    for marker in ["NULL", "null", "\\N", "(null)", "[NULL]", "None", "NaN", "#N/A"] {
        let cells = format!(",{marker}").repeat(6);
        let text = format!(
            "key,client,name,user,tier,roles,scopes,expires_seconds\n\
             secret-1,acme{cells}\nsecret-2,acme{cells}\n"
        );
        let KeyFile { keys, notes, .. } = read(text.as_bytes()).unwrap();
        assert_eq!(keys[1].metadata, expected);
        assert_eq!(notes.len(), 5, "{notes:?}");
        for row in [format!("secret-1,{marker}"), format!("{marker},acme")] {
            let error = read(format!("key,client\n{row}").as_bytes()).unwrap_err();
            assert!(error.contains("line 2") && error.contains(marker), "{error}");
        }
    }
}

#[test]
fn possible_name_is_kept_with_a_note() {
    let KeyFile { keys, notes, .. } = read(b"key,client,tier\nsecret-1,acme,none").unwrap();
    assert_eq!(keys[0].metadata.tier, "none");
    assert_eq!(notes.len(), 1);
}

#[test]
fn overlong_row_is_refused_by_line() {
    for (start, line) in
        [("", "line 1"), ("key,client\n\n", "line 3"), ("key,client\n\"", "line 2")]
    {
        let error = read([start, &"a".repeat(2 * ROW_BYTES_MAX)].concat().as_bytes()).unwrap_err();
        assert!(error.contains(line) && error.contains("1 MiB"), "{error}");
    }
}

#[test]
fn reading_stops_after_many_invalid_rows() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, ["key,client\n", &"a\n".repeat(2 * INVALID_ROWS_MAX)].concat()).unwrap();
    let report = csv_keys(file.path(), false, NOW).unwrap_err();
    assert_eq!(report.issues().len() + report.omitted(), INVALID_ROWS_MAX);
}

#[test]
fn oversized_file_or_stream_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(BYTES_MAX + 1).unwrap();
    assert!(csv_keys(file.path(), false, NOW).unwrap_err().to_string().contains("512 MiB"));
    assert!(read_text(Path::new("/dev/zero"), 1 << 20).unwrap_err().contains("1 MiB"));
}

#[test]
fn networks_stay_with_their_key() {
    for heading in ["allow_from", "Allowed IPs", "networks"] {
        let text = format!(
            "key,client,{heading}\nsecret-1,a,\"10.0.0.0/8, ::1\"\nsecret-2,b,office\nsecret-3,c,\n"
        );
        let keys = read(text.as_bytes()).unwrap().keys;
        let networks = keys.iter().map(|it| it.metadata.to_request("").allow_from.join(" "));
        assert_eq!(Vec::from_iter(networks), ["10.0.0.0/8 ::1", ""]);
    }
}

fn digest(key: &str) -> String {
    KeyDigest::of(key).to_base64()
}

#[test]
fn table_of_hashes_keeps_its_restrictions() {
    let text = format!(
        "id,hash,start,client,enabled,deleted_at_m,remaining_requests\n\
         key_1,{}=,sk_1,acme,1,NULL,NULL\n\
         key_2,{}=,sk_2,acme,0,NULL,NULL\n\
         key_3,{}=,sk_3,acme,1,1690000000000,NULL\n\
         key_4,{}=,sk_4,acme,1,NULL,0\n",
        digest("secret-1"),
        digest("secret-2"),
        digest("secret-3"),
        digest("secret-4"),
    );
    let KeyFile { keys, notes, .. } = read(text.as_bytes()).unwrap();
    assert_eq!(keys.len(), 1);
    assert_eq!(keys[0].key, ExternalSecret::Sha256(KeyDigest::of("secret-1")));
    assert!(notes[0].contains("guessing that column `hash`"), "{notes:?}");
}

#[test]
fn key_and_its_hash_are_one_key() {
    let hash = digest("secret-1");
    let text = format!("key,sha256,client\nsecret-1,NULL,acme\nNULL,{hash},acme\n");
    assert_eq!(keys(&text), [("secret-1".to_owned(), "acme".to_owned())]);
    let shared = format!("key,sha256,client\nsecret-1,,acme\n,{hash},beta\n");
    assert!(read(shared.as_bytes()).unwrap_err().contains("have the same API key"));
}

#[test]
fn unusable_hashes_name_their_cause() {
    for (key, hash, cause) in [
        ("", "$2b$12$abcdefghijklmnopqrstuv".to_owned(), "29 characters is no SHA-256"),
        ("", digest(""), "an empty key"),
        ("secret-1", digest("secret-1-and-its-rest"), "not the SHA-256 of `key`"),
    ] {
        let error = read(format!("key,sha256,client\n{key},{hash},acme\n").as_bytes()).unwrap_err();
        assert!(error.contains(cause), "{error}");
        assert!(!error.contains(&hash), "{error}");
    }
}
