//! Forms as browsers and libraries send them, and forms that servers read differently.

use super::*;

const MULTIPART: &str = "multipart/form-data; boundary=b";

fn emails(content_type: &str, body: &str) -> Option<String> {
    let fields = FormType::parse(content_type)?.fields(body)?;
    Some(fields.values("email").collect::<Option<Vec<_>>>()?.join(" "))
}

#[test]
fn urlencoded_fields_have_every_reading() {
    let form = "application/x-www-form-urlencoded";
    for (parameters, body, expected) in [
        ("; charset=UTF-8", "email=a%40b&x=1", Some("a@b")),
        ("", "email=a&%45mail[]=b&x=1;email=c", Some("a b c")),
        ("", "x=1", Some("")),
        ("", "[0].x=1&email=a", Some("a")),
        ("", r#"[{"email":"a","x":"&email=b&"}]"#, None),
        ("; charset=iso-8859-1", "email=%E9", None),
        ("; charset=utf-7", "email=a", None),
        (",application/json", "email=a", None),
        ("", r#" {"email":"a","x":"&email=b&"}"#, None),
    ] {
        let found = emails(&format!("{form}{parameters}"), body);
        assert_eq!(found.as_deref(), expected, "{parameters} {body}");
    }
}

#[test]
fn only_plain_parts_are_read() {
    for (head, expected) in [
        ("name=\"email\"", Some("a")),
        ("name=email\r\nContent-Type: text/plain; charset=utf-8", Some("a")),
        ("name=\"file\"; filename=\"email\"; filename*=utf-8''email", Some("")),
        ("name=\"x\"; name=\"email\"", None),
        ("name=\"x\"; filename=\"; name=email\"", None),
        ("name=\"x\"; name*=utf-8''email", None),
        ("name='email'", None),
        ("name=\"e\\mail\"", None),
        ("name=\"x\"\r\n ; name=email", None),
        ("name=\"x\"\nContent-Disposition: form-data; name=email", None),
        ("name=email\r\nContent-Transfer-Encoding: quoted-printable", None),
        ("name=email\r\nContent-Type: text/plain; charset=utf-16", None),
    ] {
        let body = format!("--b\r\nContent-Disposition: form-data; {head}\r\n\r\na\r\n--b--");
        assert_eq!(emails(MULTIPART, &body).as_deref(), expected, "{head}");
    }
}

#[test]
fn unusual_delimiters_are_refused() {
    let part = "Content-Disposition: form-data; name=email\r\n\r\na";
    let twice = format!("--b\r\n{part}\r\n--b\r\n{part}\r\n--b--\r\n");
    assert_eq!(emails(MULTIPART, &twice).unwrap(), "a a");
    for body in [
        format!("--b\r\n{part}"),
        format!("x--b\r\n{part}\r\n--b--"),
        format!("{part}\r\n--b\r\n{part}\r\n--b--"),
        format!("--b\r\n{part}\r\n--b--\r\n{part}"),
        format!("--b \r\n{part}\r\n--b--"),
        format!("--b\r\n\r\n--b\r\n{part}\r\n--b--"),
        format!("--b\r\n{part}\n--b\r\n{part}\r\n--b--"),
        format!("--b\r\n{part}\r\n--b--\r\n--b\r\n{part}\r\n--b--"),
    ] {
        assert_eq!(emails(MULTIPART, &body), None, "{body}");
    }
    assert_eq!(emails(&format!("{MULTIPART}; boundary=c"), &twice), None);
}

/// A form with `email=a`, and then a part with this head.
fn with_part(head: &str) -> String {
    format!(
        "--b\r\nContent-Disposition: form-data; name=\"email\"\r\n\r\na\r\n\
         --b\r\nContent-Disposition: form-data{head}\r\n\r\nother\r\n--b--\r\n"
    )
}

#[test]
fn other_parts_may_have_any_head_that_senders_write() {
    for (sender, head) in [
        ("Chromium", r#"; name="Contact's email""#),
        ("Chromium", r#"; name="a=b""#),
        ("Chromium", r#"; name="semi;colon""#),
        ("Chromium", r#"; name="end\""#),
        ("Chromium", r#"; name="q%22uote%0D%0A""#),
        ("Chromium", r#"; name="""#),
        ("Chromium", r#"; name="f"; filename="a; name=b.txt""#),
        ("Chromium", "; name=\"f\"; filename=\"a.mht\"\r\nContent-Type: multipart/related"),
        ("Go", r#"; name="q\"uote back\\slash""#),
        ("aiohttp", r#"; name="spa\ ce""#),
        ("aiohttp", "; name*=utf-8''gr%C3%B6%C3%9Fe"),
        ("curl", ""),
        ("curl", "; name=\"f\"\r\nContent-ID: <a>\r\nX-Checksum: 1"),
        ("requests", "; name=\"f\"\r\nContent-Type: image/png; name=a.png"),
        ("OkHttp", "; name=\"f\"; filename=\"größe\"\r\nContent-Length: 5"),
        (".NET", "; name=f; filename=\"=?utf-8?B?w7Y=?=\"; filename*=utf-8''%C3%B6"),
        (".NET", r#"; name="=?utf-8?B?Z3LDtsOfZQ==?=""#),
    ] {
        assert_eq!(emails(MULTIPART, &with_part(head)).as_deref(), Some("a"), "{sender}: {head}");
    }
}

#[test]
fn part_that_some_server_takes_for_the_field_is_refused() {
    for head in [
        r#"; name="email;x""#,
        r#"; name="email=x""#,
        r#"; name="x\"; name=\"email""#,
        r#"; name="x'%00"; name="%\65mail""#,
        r#"; name="=?utf-8?B?ZW1haWw=?=""#,
        r#"; name="=?utf-8?B?ZW0=?= =?UTF-8?b?YWls?=""#,
        r#"; name="=?utf-8?Q?=65mail?=""#,
        r#"; name=""; filename="email""#,
        r#"; filename="a"; NAME = "Email[]""#,
        "; name*=utf-8'en'%65mail",
        "; name*=utf-7''+AGU-mail",
        "; name*0=em; name*1=ail",
        "; name=(x)email",
        "; name=email?",
        "; name=emailé",
        "\r\nContent-ID: email",
        "; name=x\r\nContent-Type: text/plain; name=email",
        "; name=x\r\nX-Content-Disposition: form-data; name=email",
        "; name=x\r\nContent-Type: multipart/mixed; boundary=c",
        "; name=email\r\nContent-Encoding: gzip",
        "; name='_charset_'",
    ] {
        assert_eq!(emails(MULTIPART, &with_part(head)), None, "{head}");
    }
}

#[test]
fn valid_framing_is_read() {
    let form = with_part("; name=x");
    let remark = "This is a multi-part message in MIME format.\r\n";
    let charset = with_part("; name=\"_charset_\"").replace("other", "windows-1252");
    for (body, expected) in [
        (format!("\r\n{form}\r\n"), "a"),
        (format!("{remark}{form}{remark}"), "a"),
        (charset, "a"),
        // Go's form without fields, and that of .NET.
        ("\r\n--b--\r\n".to_owned(), ""),
        ("--b\r\n\r\n--b--\r\n".to_owned(), ""),
    ] {
        assert_eq!(emails(MULTIPART, &body).as_deref(), Some(expected), "{body}");
    }
}

#[test]
fn boundary_has_one_reading() {
    for (value, expected) in [
        // One in about 70,000 of a browser's random boundaries spells `json`.
        ("----WebKitFormBoundary7MAjSoNkTrZu0gW1", Some("a")),
        ("\"3f2504e0-4f89-11d3-9a0c-0305e82c3301\"", Some("a")),
        ("\"(a) 'b':c?\"", Some("a")),
        ("a:b", None),
        ("\"a,b\"", None),
        ("\"a \"", None),
        ("\"=?utf-8?B?YQ==?=\"", None),
    ] {
        let body = with_part("; name=x").replace("--b", &format!("--{}", unquote(value)));
        let found = emails(&format!("multipart/form-data; boundary={value}"), &body);
        assert_eq!(found.as_deref(), expected, "{value}");
    }
}
