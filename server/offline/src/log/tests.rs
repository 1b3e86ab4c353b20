//! Reads logs as servers write them, and as people save them.

use std::io::{Cursor, Write as _};
use std::time::Duration;

use flate2::write::GzEncoder;

use super::*;

const LINE: &str =
    r#"192.0.2.1 - - [10/Oct/2023:13:55:36 +0200] "GET /a?b=1 HTTP/1.1" 200 5 "-" "curl""#;

fn read(logs: &[&[u8]], fields: &[&str]) -> Result<(Vec<Entry>, LogStats), LogError> {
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
    Ok((entries, reader.stats))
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
    let docker = serde_json::json!({"log": format!("{LINE}\n"), "stream": "stdout"}).to_string();
    for line in [
        LINE,
        &docker,
        r#"shop.test:443 192.0.2.1 - - [10/Oct/2023:11:55:36 +0000] "GET /a?b=1 HTTP/1.1" 200 -"#,
        r#"[2023-10-10T11:55:36.000Z] "GET /a?b=1 HTTP/2" 200 - 0 5 3 2 "192.0.2.1" "a "b" c" "id" "shop.test" "10.0.0.1:80""#,
        r#"[2023-10-10T11:55:36.000Z] "GET /a?b=1 HTTP/1.1" 200 - via_upstream - "-" 0 5 3 2 "-" "curl" "id" "shop" "10.0.0.1:80" outbound|80||shop 10.0.0.2:1 10.0.0.3:80 192.0.2.1:4 - default"#,
        r#"{"msec": "1696938937.500", "request_time": "1.5", "remote_addr": "192.0.2.1", "request": "GET /a?b=1 HTTP/1.1", "status": "200"}"#,
        r#"{"StartUTC": "2023-10-10T11:55:36Z", "ClientAddr": "192.0.2.1:9", "RequestMethod": "GET", "RequestPath": "/a?b=1", "DownstreamStatus": 200, "Duration": 1000}"#,
        r#"{"ts": 1696938936.5, "duration": 0.5, "request": {"client_ip": "192.0.2.1", "method": "GET", "uri": "/a?b=1"}, "status": 200}"#,
        r#"{"timestamp": "2023-10-10T11:55:36Z", "httpRequest": {"requestMethod": "GET", "requestUrl": "https://shop.test/a?b=1", "remoteIp": "192.0.2.1", "status": 200}}"#,
    ] {
        let Entry { time, target, peer, status, .. } = entry(line);
        let expected = (1_696_938_936_000_000_000, "/a?b=1", "192.0.2.1".parse().ok(), Some(200));
        assert_eq!((time.as_nanos(), &*target, peer, status), expected, "{line}");
    }
}

#[test]
fn escapes_do_not_end_a_field() {
    for (logged, target) in
        [(r"/a\x22b", "/a\"b"), (r#"/a\" b"#, "/a\"%20b"), (r"/\xC3\xA9\\", "/%C3%A9\\")]
    {
        assert_eq!(&*entry(&LINE.replace("/a?b=1", logged)).target, target);
    }
}

#[test]
fn given_fields_replace_the_usual_ones() {
    let line = br#"{"at": 1700000000000, "verb": "PUT", "path": "/x", "who": {"id": 7}, "ms": 20, "t": "a"}"#;
    let fields =
        ["time=at", "method=verb", "client=who.id", "duration_ms=ms", "header:x-t=t", "ip=no"];
    let (entries, stats) = read(&[line], &fields).unwrap();
    let Entry { method, caller, duration, headers, .. } = &entries[0];
    assert_eq!((method.as_str(), *duration), ("PUT", Some(Duration::from_millis(20))));
    assert_eq!(caller.as_ref().unwrap().client.as_deref(), Some("7"));
    assert_eq!((headers[0].0.as_str(), headers[0].1.as_bytes()), ("x-t", &b"a"[..]));
    assert_eq!(stats.found_fields, [true, true, true, true, true, false]);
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
    let skipped =
        Vec::from_iter(stats.skipped.iter().map(|(reason, (_, first))| (*reason, first.line)));
    assert_eq!(entries.len(), 1);
    assert_eq!(skipped, [(SkipError::Format, 4), (SkipError::Json, 3), (SkipError::Path, 2)]);
    let whole = gzip((0..9_000).map(at).collect::<String>().as_bytes());
    let (entries, stats) = read(&[&whole[..whole.len() / 2]], &[]).unwrap();
    assert_eq!(stats.skipped[&SkipError::Cut].1.line, entries.len() as u64 + 1);
}

#[test]
fn endless_input_is_refused() {
    for (byte, place) in [(b'a', "a.log:1"), (b'\n', "a.log:100000")] {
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
        "web-1  | 192.0.2.1 - -",
        "Jan  4 19:24:14 web nginx[7]: 192.0.2.1 - -",
    ] {
        let line = format!(r#"{start} [04/Jan/2027:19:24:14 +0000] "GET / HTTP/1.1" 200 2"#);
        let entry = super::text::parse(&line).expect(start);
        assert_eq!(entry.peer, "192.0.2.1".parse().ok(), "{start}");
    }
}
