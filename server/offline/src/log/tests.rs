//! Reads logs as servers write them, and as people save them.

use std::io::{Cursor, Write as _};
use std::time::Duration;

use flate2::write::GzEncoder;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

const LINE: &str =
    r#"192.0.2.1 - - [10/Oct/2023:13:55:36 +0200] "GET /a?b=1 HTTP/1.1" 200 5 "-" "curl""#;

const HAPROXY: &str = r#"192.0.2.1:4 [10/Oct/2023:11:55:36.000] web~ shop/one 0/0/1/4/1500 200 5 - - ---- 1/1/0/0/0 0/0 {a b|c} {} "GET /a?b=1 HTTP/1.1""#;

const APPLICATION_BALANCER: &str = r#"h2 2023-10-10T11:55:37.500000Z app/shop/01 192.0.2.1:4 10.0.0.4:80 0.000 0.004 0.000 200 200 90 5 "GET https://shop.test:443/a?b=1 HTTP/2.0" "curl" - - - "Root=1" "shop.test" "-" 0 2023-10-10T11:55:36.000000Z "forward" "-" "-""#;

const CLASSIC_BALANCER: &str = r#"2023-10-10T11:55:36.000000Z shop 192.0.2.1:4 10.0.0.4:80 0.25 1 0.25 200 200 0 5 "GET http://shop.test:80/a?b=1 HTTP/1.1" "curl" - -"#;

/// One request in each format.
const FORMATS: &[&str] = &[
    LINE,
    HAPROXY,
    APPLICATION_BALANCER,
    CLASSIC_BALANCER,
    r#"192.0.2.1:4 [10/Oct/2023:11:55:36] web shop/one shop.test 0/0/1/4/+5 200 +5 - - ---- 1/1/0/0/0 0/0 "GET /a?b=1 HTTP/1.1" 0/0/0/0/0 shop.test/TLSv1.3/TLS_AES_256_GCM_SHA384"#,
    r#"shop.test:443 192.0.2.1 - - [10/Oct/2023:11:55:36 +0000] "GET /a?b=1 HTTP/1.1" 200 -"#,
    r#"[2023-10-10T11:55:36.000Z] "GET /a?b=1 HTTP/2" 200 - 0 5 3 2 "192.0.2.1" "a "b" c" "id" "shop.test" "10.0.0.1:80""#,
    r#"[2023-10-10T11:55:36.000Z] "GET /a?b=1 HTTP/1.1" 200 - via_upstream - "-" 0 5 3 2 "-" "curl" "id" "shop" "10.0.0.1:80" outbound|80||shop 10.0.0.2:1 10.0.0.3:80 192.0.2.1:4 - default"#,
    r#"{"msec": "1696938937.500", "request_time": "1.5", "remote_addr": "192.0.2.1", "request": "GET /a?b=1 HTTP/1.1", "status": "200"}"#,
    r#"{"StartUTC": "2023-10-10T11:55:36Z", "ClientAddr": "192.0.2.1:9", "RequestMethod": "GET", "RequestPath": "/a?b=1", "DownstreamStatus": 200, "Duration": 1000}"#,
    r#"{"ts": 1696938936.5, "duration": 0.5, "request": {"client_ip": "192.0.2.1", "method": "GET", "uri": "/a?b=1"}, "status": 200}"#,
    r#"{"timestamp": "2023-10-10T11:55:36Z", "httpRequest": {"requestMethod": "GET", "requestUrl": "https://shop.test/a?b=1", "remoteIp": "192.0.2.1", "status": 200}}"#,
];

fn read(logs: &[&[u8]], fields: &[&str]) -> Result<(Vec<Entry>, LogStats), LogError> {
    let (entries, reader) = read_all(logs, fields)?;
    Ok((entries, reader.stats))
}

fn read_all(logs: &[&[u8]], fields: &[&str]) -> Result<(Vec<Entry>, LogReader), LogError> {
    let source = |bytes: &&[u8]| Source {
        name: "a.log".into(),
        stream: Box::new(Cursor::new(bytes.to_vec())),
    };
    let fields: Vec<_> = fields.iter().map(|field| field.parse().unwrap()).collect();
    let (mut reader, mut entries) =
        (LogReader::new(logs.iter().map(source).collect(), &fields)?, Vec::new());
    while let Some((entry, _)) = reader.next_entry()? {
        entries.push(entry);
    }
    Ok((entries, reader))
}

/// The reasons for skipped lines, each with the first of its lines.
fn skipped(stats: &LogStats) -> Vec<(SkipError, u64)> {
    stats.skipped.iter().map(|(reason, (_, first))| (*reason, first.line)).collect()
}

fn entry(line: &str) -> Entry {
    read(&[line.as_bytes()], &[]).unwrap().0.pop().expect(line)
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn at(second: u64) -> String {
    format!("{{\"time\": {}, \"method\": \"GET\", \"path\": \"/\"}}\n", 1_700_000_000 + second)
}

#[test]
fn all_formats_give_the_same_request() {
    for &line in FORMATS {
        let Entry { time, target, peer, status, .. } = entry(line);
        let expected = (1_696_938_936_000_000_000, "/a?b=1", "192.0.2.1".parse().ok(), Some(200));
        assert_eq!((time.as_nanos(), &*target, peer, status), expected, "{line}");
    }
}

#[test]
fn escapes_do_not_end_a_field() {
    for (logged, target) in
        [(r"/a\x22b", "/a%22b"), (r#"/a\" b"#, "/a%22%20b"), (r"/\xC3\xA9\\", "/%C3%A9\\")]
    {
        assert_eq!(&*entry(&LINE.replace("/a?b=1", logged)).target, target);
    }
}

#[test]
fn given_fields_replace_the_usual_ones() {
    let line = br#"{"at": 1700000000000, "verb": "PUT", "path": "/x", "who": {"id": 7}, "ms": 20, "t": "a"}"#;
    let fields =
        ["time=at", "method=verb", "client=who.id", "duration_ms=ms", "header:x-t=t", "ip=no"];
    let (entries, reader) = read_all(&[line], &fields).unwrap();
    let Entry { method, caller, duration, headers, .. } = &entries[0];
    assert_eq!((method.as_str(), *duration), ("PUT", Some(Duration::from_millis(20))));
    assert_eq!(caller.as_ref().unwrap().client.as_deref(), Some("7"));
    assert_eq!((headers[0].0.as_str(), headers[0].1.as_bytes()), ("x-t", &b"a"[..]));
    assert_eq!(Vec::from_iter(reader.missing_fields()), ["no"]);
    assert!("adress=a".parse::<FieldName>().is_err());
}

#[test]
fn saved_variants_give_the_same_requests() {
    let text = format!("{LINE}\n\n{LINE}\n");
    let expected = read(&[text.as_bytes()], &[]).unwrap().0;
    assert_eq!(expected.len(), 2);
    for variant in [
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        text.replace("192", "\u{feff}192").into_bytes(),
        format!("\0\0\0{}", text.trim_end()).into_bytes(),
        [b"\xff\xfa\n", text.as_bytes()].concat(),
        [gzip(&text.as_bytes()[..9]), gzip(&text.as_bytes()[9..])].concat(),
    ] {
        assert_eq!(read(&[&variant], &[]).unwrap().0, expected, "{variant:?}");
    }
}

#[test]
fn skipped_lines_are_named() {
    let text =
        format!("{LINE}\r\n{}\r\n{{\"time\": 1\r\n{}", LINE.replace("/a?b=1", "*"), &LINE[..60]);
    let (entries, stats) = read(&[text.as_bytes()], &[]).unwrap();
    assert_eq!(entries.len(), 1);
    assert_eq!(
        skipped(&stats),
        [(SkipError::Format, 4), (SkipError::Json, 3), (SkipError::Path, 2)]
    );
    let whole = gzip((0..9_000).map(at).collect::<String>().as_bytes());
    let (entries, stats) = read(&[&whole[..whole.len() / 2]], &[]).unwrap();
    assert_eq!(stats.skipped[&SkipError::Cut].1.line, entries.len() as u64 + 1);
}

#[test]
fn endless_input_is_refused() {
    for (byte, place) in [
        (b'a', "a.log:1"),
        (b'\n', "a.log:100000"),
        (0, "a.log:1"),
        (b'[', "a.log:1"),
        (b'{', "a.log:1"),
    ] {
        let source = Source { name: "a.log".into(), stream: Box::new(std::io::repeat(byte)) };
        let error = LogReader::new(vec![source], &[]).unwrap().next_entry().unwrap_err();
        assert_eq!(error.place, place);
    }
    assert!(read(&[b"\xff\xfe1\0"], &[]).unwrap_err().message.contains("UTF-16"));
}

#[test]
fn logs_are_merged_by_time() {
    let log = |seconds: std::ops::Range<u64>| seconds.map(at).collect::<String>();
    let count = BUFFERED_LINES_MAX as u64 + 10;
    let (newer, older) =
        (log(count..2 * count), [at(1), at(9_000_000), at(0), log(2..count)].concat());
    let (entries, stats) = read(&[newer.as_bytes(), older.as_bytes()], &[]).unwrap();
    assert!(entries.is_sorted_by_key(|entry| entry.time));
    assert_eq!((entries.len() as u64, stats.unordered), (2 * count + 1, 1));
    let (_, stats) = read(&[(newer + &log(0..5)).as_bytes()], &[]).unwrap();
    assert_eq!(stats.skipped[&SkipError::Late].0, 5);
}

#[test]
fn address_is_found_beside_lists_prefixes_and_odd_names() {
    for start in [
        "192.0.2.1 - a [b] c",
        "192.0.2.1 - x [01/Jan/2020",
        "192.0.2.1 -  ",
        "192.0.2.1 - 10.0.0.1",
        "10.0.0.1, 192.0.2.1 - -",
        "10.0.0.1:443 192.0.2.1 - -",
        "10.0.0.1:443 192.0.2.1 ident ann",
        "192.0.2.1 shop.test - -",
        "192.0.2.1 -",
        "\"10.0.0.1, 10.0.0.2\" 192.0.2.1 - -",
        "web-1  | 192.0.2.1 - -",
        "Jan  4 19:24:14 web nginx[7]: 192.0.2.1 - -",
    ] {
        let line = format!(r#"{start} [04/Jan/2027:19:24:14 +0000] "GET / HTTP/1.1" 200 2"#);
        let entry = super::text::parse(&line).expect(start);
        assert_eq!(entry.peer, "192.0.2.1".parse().ok(), "{start}");
    }
}

#[test]
fn wrappers_change_no_request() {
    for &line in FORMATS {
        let expected = entry(line);
        for prefix in [
            "[pod/web-7d9/nginx] ",
            "2026-01-05T10:00:00.123456789Z ",
            "[pod/web-7d9/nginx] 2026-01-05T10:00:00.123456789Z ",
            "2026-01-05T10:00:00.123456789+01:00 stdout F ",
            "web-1    | ",
            "\x1b[2K\x1b[36mweb-1  | \x1b[0m",
            "Jan  5 10:00:00 10.0.0.9 proxy[7]: ",
            "Jan  5 10:00:00 web access.log: ",
            "2026-01-05T10:00:00.123456+00:00 10.0.0.9 proxy: ",
            "<134>1 2026-01-05T10:00:00Z 10.0.0.9 proxy 7 - [meta sequenceId=\"1\"] ",
            "web-7d9 nginx ",
        ] {
            assert_eq!(entry(&format!("{prefix}{line}")), expected, "{prefix}{line}");
        }
        let docker = json!({"log": format!("{line}\n"), "stream": "stdout", "time": "2026-01-05"});
        for wrapped in [
            json!({"MESSAGE": line, "_PID": "7"}),
            json!({"MESSAGE": format!("\x1b[36m{line}\x1b[0m").into_bytes()}),
            json!({"textPayload": line, "timestamp": "2026-01-05T10:00:00Z"}),
            json!({"message": docker.to_string(), "host": "node-1"}),
            docker,
        ] {
            assert_eq!(entry(&wrapped.to_string()), expected, "{wrapped}");
            assert_eq!(entry(&format!("{:#}", json!([wrapped]))), expected, "{wrapped}");
        }
    }
}

#[test]
fn host_is_never_a_prefix_or_a_list() {
    for (start, host) in [
        ("shop 192.0.2.1", Some("shop")),
        ("web-1  | shop.test:443 192.0.2.1", Some("shop.test:443")),
        ("shop.test 10.0.0.1, 10.0.0.2 192.0.2.1", Some("shop.test")),
        ("10.0.0.1, 10.0.0.2 192.0.2.1", None),
        ("[pod/web/nginx] 192.0.2.1", None),
        ("nginx: 192.0.2.1", None),
    ] {
        assert_eq!(entry(&LINE.replace("192.0.2.1", start)).host.as_deref(), host, "{start}");
    }
}

#[test]
fn lists_of_addresses_give_the_peer_and_the_header() {
    let json = |fields: &str| format!(r#"{{"time": 1700000000, "request": "GET /", {fields}}}"#);
    for line in [
        LINE.replace("192.0.2.1", "192.0.2.1, 10.0.0.1, 10.0.0.2"),
        LINE.replace("192.0.2.1", "192.0.2.1, 10.0.0.1 10.0.0.2"),
        LINE.replace("192.0.2.1", "\"192.0.2.1, 10.0.0.1\" 10.0.0.2"),
        LINE.replace("192.0.2.1", "10.0.0.2") + " \"192.0.2.1, 10.0.0.1\"",
        json(r#""ClientHost": "192.0.2.1, 10.0.0.1, 10.0.0.2", "ClientAddr": "10.0.0.3:5""#),
        json(r#""ip": "10.0.0.2", "x_forwarded_for": ["192.0.2.1", "10.0.0.1"]"#),
    ] {
        let request = entry(&line).into_request(None);
        assert_eq!(request.peer, "10.0.0.2".parse().ok(), "{line}");
        assert_eq!(request.headers["x-forwarded-for"], "192.0.2.1, 10.0.0.1", "{line}");
    }
    let request = entry(&format!("{LINE} \"0.003\"")).into_request(None);
    assert!(!request.headers.contains_key("x-forwarded-for"));
}

#[test]
fn balancers_give_durations_and_whole_addresses() {
    for line in [HAPROXY, APPLICATION_BALANCER, CLASSIC_BALANCER] {
        assert_eq!(entry(line).duration, Some(Duration::from_millis(1_500)), "{line}");
        let ipv6 = entry(&line.replace("192.0.2.1:4", "2001:db8::1:4711"));
        assert_eq!(ipv6.peer, "2001:db8::1".parse().ok(), "{line}");
    }
    assert_eq!(&*entry(&HAPROXY.replace("/a?", "/#C3#A9\\x41?")).target, "/%C3%A9\\x41?b=1");
    assert_eq!(&*entry(HAPROXY.trim_end_matches("=1 HTTP/1.1\"")).target, "/a?b");
}

#[test]
fn request_without_a_response_still_counts() {
    assert_eq!(entry(&HAPROXY.replace(" 200 ", " -1 ")).status, None);
    assert_eq!(entry(&LINE.replace(" 200 5 ", " - - ")).status, None);
}

#[test]
fn other_lines_are_skipped_for_their_own_reason() {
    let request = "GET http://shop.test:80/a?b=1 HTTP/1.1";
    let caddy = r#"{"logger": "http.log.error", "ts": 1700000000, "request": {"method": "GET", "uri": "/"}}"#;
    for (line, reason) in [
        ("Jan  5 10:00:00 web haproxy[1]: Proxy web started.", SkipError::Format),
        ("192.0.2.1:4 [10/Oct/2023:11:55:36.000] web/1: SSL handshake failure", SkipError::Format),
        ("worker 3 says [10/Oct/2023:11:55:36] \"GET /a\" 200 times", SkipError::Format),
        (r#"{"log": "starting\n", "stream": "stderr"}"#, SkipError::Format),
        (r#"web-1  | {"level": "info", "message": "starting"}"#, SkipError::Fields),
        (r#"web-1  | {"level": "info", "mess"#, SkipError::Json),
        (caddy, SkipError::Diagnostic),
        (&HAPROXY.replace("GET /a?b=1 HTTP/1.1", "<BADREQ>"), SkipError::Path),
        (&HAPROXY.replace("0/0/1/4/1500", "0/0/1500"), SkipError::Connection),
        (&CLASSIC_BALANCER.replace(request, "- - - "), SkipError::Connection),
        (&CLASSIC_BALANCER.replace(request, "GET http://shop.test:80- -"), SkipError::Path),
        (
            "tls 2.0 2023-10-10T11:55:36 net/shop/01 02 192.0.2.1:4 10.0.0.4:443",
            SkipError::Connection,
        ),
    ] {
        let (entries, stats) = read(&[format!("{line}\n{LINE}").as_bytes()], &[]).unwrap();
        assert_eq!((entries.len(), skipped(&stats)), (1, vec![(reason, 1)]), "{line}");
    }
}

#[test]
fn message_that_mentions_a_route_is_no_request() {
    let line = r#"{"time": 1700000000, "msg": "registered", "method": "GET", "path": "/:id;x"}"#;
    let (entries, stats) = read(&[line.as_bytes()], &[]).unwrap();
    assert_eq!((entries.len(), skipped(&stats)), (0, vec![(SkipError::Diagnostic, 1)]));
    assert_eq!(read(&[line.as_bytes()], &["path=path"]).unwrap().0.len(), 1);
    for start in [r#"{"status": 200, "#, r#"{"ip": "192.0.2.1", "#, r#"{"user": "ann", "#] {
        assert_eq!(&*entry(&line.replace('{', start)).target, "/:id;x");
    }
}

#[test]
fn only_json_gets_the_advice_to_name_fields() {
    let explain = |log: &[u8]| read_all(&[log], &[]).unwrap().1.explain_no_requests();
    assert!(explain(br#"{"verb": "GET"}"#).contains("a.log:1: JSON without a field"));
    assert!(explain(br#"{"verb": "GET"}"#).contains("--field"));
    assert!(!explain(b"GET /").contains("--field"));
    assert_eq!(explain(b"[]\n"), "the log is empty");
}

#[test]
fn array_may_be_longer_than_a_line() {
    let object = json!({"time": 1_700_000_000, "request": "GET /", "pad": "é".repeat(5_000)});
    let mut objects = vec![object; 3 * lines::LINE_BYTES_MAX / 10_000];
    // After this one, all others are out of order, with one time and in one line.
    objects[0]["time"] = json!(1_700_000_001);
    let text = json!(objects).to_string();
    let (entries, stats) = read(&[text.as_bytes()], &[]).unwrap();
    assert_eq!((entries.len(), skipped(&stats)), (objects.len(), vec![]));
    let (entries, stats) = read(&[&text.as_bytes()[..text.len() - 9]], &[]).unwrap();
    assert_eq!((entries.len(), skipped(&stats)), (objects.len() - 1, vec![(SkipError::Json, 1)]));
    let error = read(&[format!("{:#}", json!({"entries": objects})).as_bytes()], &[]).unwrap_err();
    assert!(error.place == "a.log:1" && error.message.contains("`jq`"), "{error}");
}

#[test]
fn broken_object_swallows_no_request() {
    for broken in ["{", "{\n  \"a\": {\n", "{\"a\": \"b", "[{\"a\": [1,"] {
        let text = format!("{broken}\n{LINE}\n{broken}\n{}", at(0));
        let (entries, stats) = read(&[text.as_bytes()], &[]).unwrap();
        assert_eq!((entries.len(), stats.skipped[&SkipError::Json].0), (2, 2), "{broken}");
    }
}

proptest! {
    #[test]
    fn layout_of_json_changes_no_request(notes in prop::collection::vec(r#"[\[\]{}",\\ a\n]{0,8}"#, 0..6)) {
        let object = |(index, note): (usize, &String)| {
            let request = format!("GET /{index}");
            json!({"time": 1_700_000_000, "request": request, "notes": [{"a": note}]})
        };
        let objects: Vec<Value> = notes.iter().enumerate().map(object).collect();
        let lines = Vec::from_iter(objects.iter().map(Value::to_string));
        let expected = read(&[lines.join("\n").as_bytes()], &[]).unwrap().0;
        prop_assert_eq!(expected.len(), notes.len());
        for text in [
            format!("[{}]", lines.join(",")),
            format!("[\n{}\n]", lines.join(", ")),
            format!("[{}]", lines.join(",\n")),
            format!("\u{feff}{:#}\n", json!(objects)).replace('\n', "\r\n"),
            Vec::from_iter(objects.iter().map(|object| format!("{object:#}"))).join("\n"),
        ] {
            let (entries, stats) = read(&[text.as_bytes()], &[]).unwrap();
            prop_assert_eq!(&entries, &expected, "{}", text);
            prop_assert_eq!(skipped(&stats), [], "{}", text);
        }
    }
}
