//! Tests the cache headers of composed responses.

use super::*;

/// The page's headers. Each leg is its `Cache-Control`, and further header lines after `|`.
fn merged(legs: &[&str], is_authenticated: bool) -> HeaderMap {
    let mut caching = CacheHeaders::new(is_authenticated);
    for leg in legs {
        let lines = format!("cache-control: {leg}");
        let lines = lines.split('|').filter_map(|line| line.split_once(": "));
        let headers = lines.map(|(name, text)| (name.parse::<HeaderName>().unwrap(), value(text)));
        caching.merge(&headers.collect(), Wall::from_nanos(0));
    }
    let mut headers = HeaderMap::new();
    caching.write(&mut headers);
    headers
}

fn assert_control(cases: &[(&str, &str, &str)], is_authenticated: bool) {
    for (one, other, expected) in cases {
        for legs in [[*one, *other], [*other, *one]] {
            let headers = merged(&legs, is_authenticated);
            let control = headers.get(CACHE_CONTROL).map_or("", |it| it.to_str().unwrap());
            assert_eq!(control, *expected, "{legs:?}");
        }
    }
}

#[test]
fn strictest_cache_directive_wins() {
    let cases = [
        ("max-age=60, must-revalidate", "max-age=10", "max-age=10, must-revalidate"),
        ("max-age=9, proxy-revalidate", "max-age=9", "max-age=9, proxy-revalidate"),
        ("public, max-age=60", "no-store, no-transform", "no-store, no-transform"),
        ("Private, max-age=5", "no-cache=\"x\"", "private, no-cache"),
        ("private, max-age=5", "public, max-age=9, s-maxage=9", "private, max-age=5"),
        ("public, max-age=5, immutable", "public, max-age=9", "public, max-age=5"),
        ("public, max-age=5, immutable", "immutable, max-age=9", "max-age=5, immutable"),
        ("max-age=60, s-maxage=600", "max-age=30", "max-age=30, s-maxage=30"),
        ("max-age=60, s-maxage=5", "max-age=30", "max-age=30, s-maxage=5"),
        ("s-maxage=60", "max-age=30", "s-maxage=30"),
        (
            "max-age=9, stale-if-error=5",
            "max-age=9, stale-if-error=7",
            "max-age=9, stale-if-error=5",
        ),
        ("max-age=9, stale-while-revalidate=5", "max-age=9", "max-age=9"),
        ("max-age=60|cdn-cache-control: no-store", "max-age=60", "max-age=60, s-maxage=0"),
        ("max-age=60|surrogate-control: max-age=90", "max-age=60", "max-age=60"),
        ("public, max-age=60", "", ""),
        ("max-age=0", "", "max-age=0"),
    ];
    assert_control(&cases, false);
}

#[test]
fn lifetimes_are_read_as_caches_do() {
    let dated = "|date: Thu, 01 Jan 2026 00:00:00 GMT|expires: Thu, 01 Jan 2026 00:00:20 GMT";
    let cases = [
        ("MAX-AGE=\"7\"", "max-age=60", "max-age=7"),
        ("max-age=50|cache-control: max-age=7", "max-age=60", "max-age=7"),
        ("max-age=-1", "max-age=60", "max-age=0"),
        ("max-age=99999999999999999999", "max-age=99999999999", "max-age=2147483648"),
        (r#"x="a\", no-store", max-age=7"#, "max-age=60", "max-age=7"),
        ("no-store, x=ä", "max-age=60", "no-store"),
        ("max-age=60|age: 55", "max-age=10", "max-age=5"),
        ("max-age=9, stale-if-error=5|age: 11", "stale-if-error=9", "max-age=0, stale-if-error=3"),
        (dated, "max-age=60", "max-age=20"),
        ("|expires: Thu, 01 Jan 1970 00:00:30 GMT", "max-age=60", "max-age=30"),
        ("|expires: 0", "max-age=60", "max-age=0"),
        ("max-age=30|expires: 0", "max-age=60", "max-age=30"),
    ];
    assert_control(&cases, false);
}

#[test]
fn one_leg_cannot_share_anothers_data() {
    let cases = [
        ("s-maxage=60, max-age=60", "max-age=30", "private, max-age=30"),
        ("must-revalidate", "", "private, must-revalidate"),
        ("s-maxage=60", "public, max-age=30", "s-maxage=30"),
    ];
    assert_control(&cases, true);
}

#[test]
fn vary_names_each_header_once() {
    let vary = |legs: &[&str]| merged(legs, false)[VARY].clone();
    assert_eq!(vary(&["|vary: Accept", "|vary: Cookie, accept"]), "Accept, Cookie");
    assert_eq!(vary(&["|vary: Accept", "|vary: *"]), "*");
    assert_eq!(vary(&["|content-encoding: gzip"]), "accept-encoding");
}
