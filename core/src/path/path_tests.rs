//! Tests that paths normalize to one form and ambiguous ones are refused.

use proptest::prelude::*;

use super::*;

fn normalize_strict(target: &str) -> Result<(String, bool), PathError> {
    normalize(target, PathOptions::default())
        .map(|normalized| (normalized.path.into_owned(), normalized.segments_changed))
}

#[test]
fn ordinary_path_is_borrowed_unchanged() {
    for target in ["/", "/a", "/a/b/", "/a.b/~c_d-e", "/a%20b", "/caf%C3%A9", "/a:b@c,d=e+f", "*"] {
        let normalized = normalize(target, PathOptions::default()).unwrap();
        assert!(matches!(normalized.path, Cow::Borrowed(path) if path == target), "{target}");
        assert!(!normalized.segments_changed);
    }
}

#[test]
fn query_is_split_off_unchanged() {
    let normalized = normalize("/a?b=/../c&d=%2F", PathOptions::default()).unwrap();
    assert_eq!((&*normalized.path, normalized.query), ("/a", Some("b=/../c&d=%2F")));
}

/// E5: known bypasses of an /admin rule in other systems.
#[test]
fn bypass_attempts_are_normalized_or_refused() {
    for (target, path) in [
        ("/pub/../admin", "/admin"),
        ("/pub/%2e%2e/admin", "/admin"),
        ("/pub/%2E./admin", "/admin"),
        ("/./admin", "/admin"),
        ("//admin", "/admin"),
        ("/admin/.", "/admin/"),
        ("/admin/x/..", "/admin/"),
        ("/../../admin", "/admin"),
    ] {
        assert_eq!(normalize_strict(target), Ok((path.to_owned(), true)), "{target}");
    }
    for spelled in ["/%61dmin", "/adm%69n", "/%61%64%6D%69%6e"] {
        assert_eq!(normalize_strict(spelled), Ok(("/admin".to_owned(), false)), "{spelled}");
    }
    // Characters that need encoding may arrive unencoded.
    for (target, path) in
        [("/{a}|\"<b>^`[c]", "/%7Ba%7D%7C%22%3Cb%3E%5E%60%5Bc%5D"), ("/%7ba%7d", "/%7Ba%7D")]
    {
        assert_eq!(normalize_strict(target), Ok((path.to_owned(), false)), "{target}");
    }
    for (target, why) in [
        ("/pub/..;/admin", PathError::Semicolon),
        ("/admin;x=1", PathError::Semicolon),
        ("/admin%3bx=1", PathError::Semicolon),
        ("/pub%2fadmin", PathError::EncodedSlash),
        ("/pub%5c..%5cadmin", PathError::EncodedSlash),
        ("/pub\\..\\admin", PathError::Backslash),
        ("/admin%00", PathError::Control),
        ("/admin%0d%0a", PathError::Control),
        ("/admin\t", PathError::Control),
        ("/ad min", PathError::Control),
        ("/pub%252fadmin", PathError::EncodedTwice),
        ("/%2561dmin", PathError::EncodedTwice),
        ("/%25%36%31dmin", PathError::EncodedTwice),
        ("/admin#x", PathError::Fragment),
        ("/a?b#c", PathError::Fragment),
        ("/%", PathError::Encoding),
        ("/%4", PathError::Encoding),
        ("/%zz", PathError::Encoding),
        ("/%+4", PathError::Encoding),
        ("/é", PathError::Unencoded),
        ("http://other/admin", PathError::NotAPath),
        ("admin", PathError::NotAPath),
        ("", PathError::NotAPath),
    ] {
        assert_eq!(normalize_strict(target), Err(why), "{target}");
    }
}

/// Amazon S3 reads `+` as a space, and `%2B` as itself.
#[test]
fn reserved_characters_are_forwarded_unchanged() {
    for (target, path, matched) in [
        ("/apt/libstdc%2B%2b6.deb", "/apt/libstdc%2B%2B6.deb", "/apt/libstdc++6.deb"),
        ("/a%3Db%26c", "/a%3Db%26c", "/a=b&c"),
        ("/users%3adelete", "/users%3Adelete", "/users:delete"),
        ("/a+b%20%41", "/a+b%20A", "/a+b%20A"),
        ("/a/../b%2C/%2e", "/b%2C/", "/b,/"),
    ] {
        let normalized = normalize(target, PathOptions::default()).unwrap();
        assert_eq!((&*normalized.path, normalized.matched()), (path, matched), "{target}");
    }
    let normalized = normalize("/%2B/x%3D%20y", PathOptions::default()).unwrap();
    let part = |text: &str| {
        let start = normalized.matched().find(text).unwrap();
        normalized.forwarded_slice(start..start + text.len())
    };
    assert_eq!(
        [part("+"), part("x="), part("=%2"), part("/x=%20y")],
        ["%2B", "x%3D", "%3D%2", "/x%3D%20y"]
    );
}

#[test]
fn tolerated_forms_are_forwarded_unchanged() {
    for (target, path) in [
        ("/a%2fb", "/a%2Fb"),
        ("/a%5cb", "/a%5Cb"),
        ("/a;v=1/b", "/a;v=1/b"),
        ("/a%3bv=1/b", "/a%3Bv=1/b"),
        ("/feature%252Flogin", "/feature%252Flogin"),
        ("/50%25de%20descuento", "/50%25de%20descuento"),
        ("/web//a//", "/web//a//"),
        ("//a/./b", "//a/b"),
    ] {
        let normalized = normalize(target, PathOptions::ALL).unwrap();
        assert_eq!(normalized.path, path);
        assert_eq!(normalized.segments_changed, target.contains("/./"), "{target}");
    }
    // For some, this is `/b`, and for others `/a/b`.
    assert_eq!(normalize("/a//../b", PathOptions::ALL), Err(PathError::EmptySegment));
}

/// Upstreams that cut segments at `;`, or decode `%2F`, would take these for `/admin`.
#[test]
fn hidden_dot_segments_are_always_refused() {
    for (target, reason) in [
        ("/pub/..;/admin", "semicolon"),
        ("/pub/..;a=b/admin", "semicolon"),
        ("/pub/..%3Ba=b/admin", "semicolon"),
        ("/pub/%2e%3b/admin", "semicolon"),
        ("/pub/%2e%2E;/admin", "semicolon"),
        ("/pub/..%2Fadmin", "encoded_slash"),
        ("/pub/..%5cadmin", "encoded_slash"),
        ("/pub%2f..%2Fadmin", "encoded_slash"),
        ("/pub/a%2F..;b/admin", "semicolon"),
    ] {
        let refused = normalize(target, PathOptions::ALL).map_err(PathError::reason);
        assert_eq!(refused.unwrap_err(), reason, "{target}");
    }
    for target in ["/a;..", "/a..;b/c", "/..a%2Fb", "/a%2F...%2Fb"] {
        assert!(normalize(target, PathOptions::ALL).is_ok(), "{target}");
    }
}

#[test]
fn tolerated_path_lists_its_alternatives() {
    for (target, readings) in [
        ("/a%2Fb;c", Ok(&[][..])),
        ("/a%252Fb%252b", Ok(&["/a/b+", "/a%2Fb+"])),
        ("/%2561dmin", Ok(&["/admin", "/admin"])),
        ("/a//b/", Ok(&["/a/b/"])),
        ("/a//%2541", Ok(&["/a/%2541", "/a//A", "/a/A", "/a//A", "/a/A"])),
        ("/a/%252e%252E/b", Err(PathError::OtherRoute)),
        ("/a%252F..%255Cb", Err(PathError::OtherRoute)),
        ("/a%2500", Err(PathError::Control)),
        ("/a%25252F", Ok(&["/a%252F", "/a%252F", "/a/", "/a%2F", "/a/", "/a%2F"])),
        ("/a/%25252e./b", Err(PathError::OtherRoute)),
        ("/a%2525252F", Err(PathError::EncodedTwice)),
    ] {
        let normalized = normalize(target, PathOptions::ALL).unwrap();
        let found = normalized.alternatives();
        let readings = readings.map(|all| all.iter().map(|one| (*one).to_owned()).collect());
        assert_eq!(found, readings, "{target}");
    }
    let strict = PathOptions { semicolon: false, ..PathOptions::ALL };
    let normalized = normalize("/admin%253Bx", strict).unwrap();
    assert_eq!(normalized.alternatives(), Err(PathError::Semicolon));
}

/// Each byte as it is, or encoded in upper or lower case, where it may be.
fn encoded_as(path: &str, how: &[u8]) -> String {
    let encoded = path.bytes().zip(how).map(|(byte, how)| match how % 3 {
        _ if byte == b'/' => "/".to_owned(),
        0 if !matches!(byte, b' ' | b'#' | b'%' | b'?') => char::from(byte).to_string(),
        1 => format!("%{byte:02x}"),
        _ => format!("%{byte:02X}"),
    });
    encoded.collect()
}

proptest! {
    #[test]
    fn fast_path_agrees_with_full_normalization(path in r"/[a-c./;%2eE:^\\]{0,8}") {
        if is_simple(&path) {
            let normal = normalize_encoding(&path, PathOptions::default()).unwrap();
            prop_assert!(!normal.has_reserved && !normal.has_percent);
            prop_assert_eq!(normal.path, path.as_str());
            prop_assert_eq!(remove_dot_segments(&path, PathOptions::default()), Ok(path));
        }
    }

    /// E5: a rule for a path covers all its equivalent encodings.
    #[test]
    fn all_encodings_match_alike(
        path in "(/[ -\\[\\]-~&&[^/;]]{1,6}){1,3}",
        one in proptest::collection::vec(any::<u8>(), 32),
        other in proptest::collection::vec(any::<u8>(), 32),
    ) {
        let matched = |how: Vec<u8>| {
            let target = encoded_as(&path, &how);
            let found = normalize(&target, PathOptions::default())?;
            Ok::<_, PathError>((found.matched().to_owned(), found.segments_changed))
        };
        let [one, other] = [one, other].map(matched);
        // Some could be decoded twice, and are refused.
        if let (Ok(one), Ok(other)) = (one, other) {
            prop_assert_eq!(one, other);
        }
    }

    #[test]
    fn path_normalization_is_idempotent(target in "[/.%;a2eEfF5cC?#\\\\ ]{0,24}") {
        if let Ok(first) = normalize(&target, PathOptions::default()) {
            for path in [&*first.path, first.matched()] {
                let again = normalize(path, PathOptions::default()).unwrap();
                prop_assert!(!again.segments_changed);
                prop_assert_eq!((&*again.path, again.matched()), (path, first.matched()));
            }
        }
    }
}
