//! Tests of lookalikes, rivals, priorities and parameters within a segment.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

const SUFFIXES: Spellings =
    Spellings { is_case_sensitive: false, path_suffixes: true, form_methods: false };

fn path(text: &str) -> Match {
    Match { path: PathPattern::parse(text).unwrap(), ..Match::default() }
}

fn table(all: impl IntoIterator<Item = Match>) -> Routes<usize> {
    Routes::new(all.into_iter().zip(0..).collect()).unwrap()
}

/// The other routes that a target resembles.
fn others(routes: &Routes<usize>, spellings: Spellings, target: &str) -> Option<Vec<usize>> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let request = RouteRequest { query, ..RouteRequest::new("x", path, "GET") };
    let (matcher, own) = routes.find(&request).unwrap();
    let found = Lookalikes::new(routes, spellings).find(&request, matcher)?;
    Some(found.iter().map(|it| it.route).filter(|route| route != own).collect())
}

#[test]
fn other_spellings_resemble_a_route() {
    for (pattern, resembling, unlike) in [
        (
            "/admin/*",
            "/ADMIN/x /adm%C4%B1n /admin.json /admin;a/x /admin%20/x",
            "/admins /admin.a/x",
        ),
        ("/Café", "/caf%C3%A9 /CAF%C3%89.a.b/", "/cafe"),
        ("/u/:id(int)", "/u/+7 /u/7-a /u/7.0 /U/0x1F /u/00000000000000000007", "/u/a7 /u/inf"),
        ("/u/:id(uuid)", "/u/%7B0123456789abcdef0123456789ABCDEF%7D", "/u/0123"),
        ("/c/{id}.json", "/c/Ab.JSON", "/c/Ab.xml"),
        ("~/getAll/[0-9]+", "/GETALL/7 /getAll/7/ /getall/7.xml", "/getAll/x"),
        ("~/admin/.*", "/admin /Admin/x", "/admins"),
        ("~.*[A-Z].*", "", "/lower"),
        ("~.*/", "", "/file"),
    ] {
        let routes = table([path("/*"), path(pattern)]);
        for target in resembling.split_whitespace() {
            assert_eq!(others(&routes, SUFFIXES, target), Some(vec![1]), "{target}");
        }
        for target in unlike.split(' ') {
            assert_eq!(others(&routes, SUFFIXES, target), Some(vec![]), "{target}");
        }
    }
}

#[test]
fn settings_say_what_upstreams_ignore() {
    let routes = table(["/*", "/Admin", "/admin", "/admin.js"].map(path));
    let exact = Spellings { is_case_sensitive: true, ..Spellings::default() };
    assert_eq!(others(&routes, Spellings::default(), "/Admin"), Some(vec![2]));
    assert_eq!(others(&routes, exact, "/Admin"), Some(vec![]));
    assert_eq!(others(&routes, Spellings::default(), "/admin.json"), Some(vec![]));
    assert_eq!(others(&routes, SUFFIXES, "/admin.js"), Some(vec![]));
}

#[test]
fn each_repeated_value_has_its_route() {
    let query = vec![Condition { name: "do".into(), value: ValueMatch::parse("drop").unwrap() }];
    let conditional = Match { query, ..Match::default() };
    let routes = table([path("/*"), conditional.clone()]);
    for target in ["/?do=list&do=drop", "/?DO=Drop", "/?do[]=drop", "/?a=1;do=drop"] {
        assert_eq!(others(&routes, SUFFIXES, target), Some(vec![1]), "{target}");
    }
    assert_eq!(others(&routes, SUFFIXES, "/?do=drop&do=list"), Some(vec![0]));
    assert_eq!(others(&routes, SUFFIXES, "/?do=drop&do=drop&a=1&a=2"), Some(vec![]));
    assert_eq!(others(&table([conditional]), SUFFIXES, "/?do=drop&do=list"), None);
}

/// The routes that take all `GET` requests of the last one; none if it keeps some.
fn winners(all: &[Match]) -> Vec<usize> {
    let lookalikes = Lookalikes::new(&table(all.to_vec()), SUFFIXES);
    let mut rivals = lookalikes.rivals();
    let entry = rivals.ranks().find(|it| rivals.route(*it) == all.len() - 1).unwrap();
    let reach = Reach { entry, method: "GET" };
    match rivals.shared(reach, reach, &rivals.neighbours(entry)) {
        Shared::TakenBy(entries) => entries.iter().map(|it| rivals.route(*it)).collect(),
        Shared::Request(_) => Vec::new(),
    }
}

#[test]
fn covered_routes_are_found() {
    for (first, priority, second, expected) in [
        ("/api/*", 0, "~/api/.*/admin", true),
        ("/api/*", 0, "~(?i)^/api/admin/.*$", true),
        ("/api/:id", 0, r"~/api/(a|\d+)", true),
        ("~/api/.*", 0, "~/api/admin/.*", true),
        ("~/api/.*", 1, "/api/admin/*", true),
        ("/*", 1, "/", true),
        ("/*", 0, "~/api/.*", false),
        ("/api/*", 0, "~/api.*", false),
        ("/api/*", 0, "~/API/.*", false),
        ("/api/:id(int)", 0, "~/api/[0-9a-f]+", false),
        ("/api/*", -1, "~/api/.*/admin", false),
    ] {
        let found = winners(&[Match { priority, ..path(first) }, path(second)]);
        assert_eq!(found == [0], expected, "{first} {second}");
    }
    assert_eq!(winners(&["/v1/*", "/v2/*", "~/v[12]/admin"].map(path)), [0, 1]);
    let condition = |text| Condition { name: "do".into(), value: ValueMatch::parse(text).unwrap() };
    let query = |text| Match { query: vec![condition(text)], ..path("/") };
    assert_eq!(winners(&["*", "drop"].map(query)), [0]);
    assert!(winners(&["list", "drop"].map(query)).is_empty());
    assert!(path(r"~\.php$").path.is_impossible() && !path("~.*a.{30}").path.is_impossible());
}

#[test]
fn parameters_stand_within_a_segment() {
    let pattern = PathPattern::parse("/v{n}/{name}.{ext}:get").unwrap();
    assert_eq!(pattern.to_string(), "/v{n}/{name}.{ext}:get");
    let found = ["n", "name", "ext"].map(|name| pattern.capture(name, "/v2/a.tar.gz:get").unwrap());
    assert_eq!(found, ["2", "a.tar", "gz"]);
    for other in ["/v/a.b:get", "/v2/.b:get", "/v2/a.:get", "/v2/a.b"] {
        assert!(!pattern.matches(other), "{other}");
    }
    assert!(!path("/{id}0").path.matches("/a%20"));
    assert_eq!(path("/{id}"), path("/:id"));
    for invalid in ["/{a}{b}", "/${HOME}", "/{a}.{a}", "/{a", "/{{a}}", "/{a+}", "/a{2}"] {
        assert!(PathPattern::parse(invalid).is_err(), "{invalid}");
    }
    let routes = table(["/c/:id", "/c/{id}.{format}", "/c/{id}.json", "/c/all.json"].map(path));
    let find = |path| *routes.find(&RouteRequest::new("x", path, "GET")).unwrap().1;
    assert_eq!(["/c/7", "/c/7.xml", "/c/7.json", "/c/all.json"].map(find), [0, 1, 2, 3]);
}

proptest! {
    /// The model tries every short path.
    #[test]
    fn rivals_find_each_shared_path(
        patterns in proptest::sample::subsequence(
            &["/a", "/a/*", "/:x", "/:x/b", "/a/:y", "/:x/b/*", "/b/a/*", "~.*/b", "~/[ab]/a.*", "/*"][..],
            2..6,
        ),
    ) {
        let routes = table(patterns.iter().map(|it| path(it)));
        let lookalikes = Lookalikes::new(&routes, SUFFIXES);
        let mut rivals = lookalikes.rivals();
        let steps = ["", "/a", "/b", "/c"];
        for at in 1..64 {
            let sent = [steps[at / 16], steps[at / 4 % 4], steps[at % 4]].concat();
            let is_match = |it: &usize| rivals.matcher(*it).path.matches(&sent);
            let matching: Vec<_> = rivals.ranks().filter(is_match).collect();
            for later in matching.iter().skip(1) {
                let mut among = rivals.neighbours(*later);
                prop_assert!(among.contains(&matching[0]));
                among.retain(|it| *it < matching[0]);
                let [one, other] = [matching[0], *later].map(|entry| Reach { entry, method: "GET" });
                prop_assert!(matches!(rivals.shared(one, other, &among), Shared::Request(_)));
            }
        }
    }

    /// The model is a router that ignores case. The search must also not be skipped.
    #[test]
    fn lookalikes_include_the_upstreams_choice(
        patterns in vec((vec(select(&["a", "b", "a.b", ":"][..]), 1..3), any::<bool>(), 0..2_i64), 1..6),
        segments in vec(select(&["a", "A", "b", "B", "A.b", "c"][..]), 1..4),
    ) {
        let matcher = |(parts, is_prefix, priority): &(Vec<&str>, bool, i64)| {
            let parts = parts.iter().enumerate().map(|(at, it)| it.replace(':', &format!(":p{at}")));
            let end = if *is_prefix { "/*" } else { "" };
            Match { priority: *priority, ..path(&format!("/{}{end}", Vec::from_iter(parts).join("/"))) }
        };
        let all = patterns.iter().map(matcher).chain([path("/*")]).zip(0..).collect();
        let Ok(routes) = Routes::new(all) else { return Ok(()) };
        let sent = format!("/{}", segments.join("/"));
        let find = |path: &str| *routes.find(&RouteRequest::new("x", path, "GET")).unwrap().1;
        let own = find(&sent);
        let meant = find(&sent.to_lowercase());
        let found = others(&routes, SUFFIXES, &sent).unwrap();
        prop_assert!(own == meant || found.contains(&meant));
        for strict in found {
            let overlaps = Lookalikes::new(&routes, SUFFIXES).overlaps(6, &|one, _| one == strict);
            prop_assert!(overlaps[own].by_spelling);
        }
    }
}
