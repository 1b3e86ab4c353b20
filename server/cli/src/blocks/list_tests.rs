//! Block lists in their published formats, and with accidents.

use super::*;

/// The targets, and the number of warnings.
fn read(text: &str) -> (String, usize) {
    let list = BlockList::parse(text, AllowedNetworks::default()).unwrap();
    let targets: Vec<_> = list.targets.into_iter().map(|target| target.text).collect();
    (targets.join(" "), list.warnings.len())
}

#[test]
fn published_formats_are_read() {
    for (text, expected) in [
        ("\u{feff}; list\r\n192.0.2.0/24 ; SBL1\r\n\r\n; EOF", "192.0.2.0/24"),
        ("  ::1#x\ruser:a#b # note\n# end", "::1/128 user:a#b"),
        ("# IP\tnumber\n192.0.2.1\t10\n", "192.0.2.1/32"),
        ("{\"cidr\":\"2001:db8::\\/32\"}\n{\"type\":\"metadata\",\"a\":\"#\"}", "2001:db8::/32"),
        ("Start\tEnd\tNetmask\n192.000.002.000\t192.000.002.255\t24\t9\tA-B\n", "192.0.2.0/24"),
        ("192.0.2.1 - 192.0.2.4", "192.0.2.1/32 192.0.2.2/31 192.0.2.4/32"),
        ("A-B, Inc: x:192.0.2.0-192.0.2.255", "192.0.2.0/24"),
        ("2001:db8::-2001:db8::ff", "2001:db8::/120"),
        ("192.0.2.0/255.255.255.0", "192.0.2.0/24"),
    ] {
        assert_eq!(read(text), (expected.to_owned(), 0));
    }
}

#[test]
fn unclear_entries_are_left_to_the_node() {
    for text in [
        "192.0.2.1 192.0.2.9",
        "192.0.2.9-192.0.2.1",
        "192.0.2.1-2001:db8::",
        "0.0.0.0 example.com",
        "010.0.2.1-010.0.2.2",
        "{\"cidr\":\"192.0.2.0/2",
        "{\"asn\":64500}",
    ] {
        assert_eq!(read(text), (text.to_owned(), 0));
    }
}

#[test]
fn accidents_are_skipped_with_a_warning() {
    for last in [
        "10.0.0.6\n",
        "127.0.0.0/8",
        "::ffff:172.16.0.0/108",
        "fd00::/64",
        "9.255.255.0-10.0.0.9\n",
        "0.0.0.0-255.255.255.255\n",
        "::-ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff\n",
        "203.0.113.0/2",
        "2001:db8::1/12",
        "203.0.113.4",
        "user:NULL",
        "client: \\N",
        "NULL",
    ] {
        assert_eq!(read(&format!("192.0.2.1\t3\n{last}")), ("192.0.2.1/32".into(), 1), "{last}");
    }
    assert_eq!(read("192.0.2.1\n192.0.2.2"), ("192.0.2.1/32 192.0.2.2/32".into(), 1));
}

#[test]
fn intended_networks_are_blocked() {
    assert_eq!(read("10.1.0.0/16\nuser:ann\n"), ("10.1.0.0/16 user:ann".into(), 0));
    let allowed = AllowedNetworks { allow_private: true, allow_large: true };
    let list = BlockList::parse("192.0.2.1\n\n10.0.0.0/8\n0.0.0.0/0\n", allowed).unwrap();
    assert_eq!(list.targets.iter().map(|it| it.line).collect::<Vec<_>>(), [1, 3, 4]);
}
