//! Tests of importing into a file again.

use super::tests::{column, document, try_import};
use super::{Imported, Options};

const LIMITED: &str = "limits: [plan]    # agreed with sales\n    auth:";

fn operation(path: &str, id: &str, security: &str) -> String {
    format!("{path}: {{get: {{operationId: {id}, security: {security}}}}}")
}

fn import_with(paths: &str, into: &str, options: &Options) -> Imported {
    let text = document(paths) + "servers: [{url: 'https://a.example'}]";
    let imported = try_import(text.as_bytes(), into, options).unwrap();
    let again = try_import(text.as_bytes(), &imported.routes, &Options::default()).unwrap();
    assert_eq!(again.routes, imported.routes);
    imported
}

fn import(paths: &str, into: &str) -> Imported {
    import_with(paths, into, &Options::default())
}

/// Imports `old`, replaces `from` with `to` in the file, and imports `new`.
fn edited(old: &str, from: &str, to: &str, new: &str) -> Imported {
    let first = import(old, "").routes;
    assert!(first.contains(from), "{first}");
    import(new, &first.replace(from, to))
}

#[test]
fn unchanged_document_leaves_every_byte() {
    let paths = operation("/a", "a", "[{key: []}]");
    let file = import(&paths, "").routes.replace("auth:", LIMITED)
        + "  # Ours.\n  - {id: rest, auth: deny}\nlimits:\n  plan: {by: [ip], rate: 5/s}\n";
    for file in [file.replace('\n', "\r\n"), file] {
        assert_eq!(import(&paths, &file).routes, file);
    }
}

#[test]
fn limits_follow_a_changed_operation() {
    let old = operation("/a/{id}", "a", "[{key: []}]");
    for (path, id, pattern) in
        [("/a/{id}", "renamed", "/a/:id"), ("/a/{name}", "b", "/a/:id"), ("/b?c=d", "a", "/b")]
    {
        let found = edited(&old, "auth:", LIMITED, &operation(path, id, "[{oauth: [x]}]"));
        let keys = ["id", "match.path", "limits", "auth", "scopes"];
        let values = keys.map(|key| column(&found, key).concat());
        assert_eq!(values, ["api.a", pattern, "[plan]", "api.oauth", "[x]"]);
        assert!(found.routes.contains("# agreed with sales"));
    }
}

#[test]
fn vanished_operation_keeps_only_edited_routes() {
    let (old, new) = (operation("/a", "a", "[]"), operation("/b", "b", "[]"));
    let found = edited(&old, "auth:", LIMITED, &new);
    assert_eq!(column(&found, "limits"), ["[plan]", "-"]);
    assert!(found.notes.iter().any(|note| note.contains("`api.a`") && note.contains("`limits`")));
    let found = edited(&old, "auth:", "auth:", &new);
    assert_eq!(column(&found, "id"), ["api.b"]);
    assert!(found.notes.iter().any(|note| note.contains("removed route `api.a`")));
}

#[test]
fn open_route_cannot_hide_gained_security() {
    let (open, secured) = (operation("/a", "a", "[]"), operation("/a", "a", "[{key: []}]"));
    assert_eq!(column(&edited(&open, "auth: deny", "auth: none", &open), "auth"), ["none"]);
    for edit in ["auth: none", "inherit: true"] {
        assert_eq!(column(&edited(&open, "auth: deny", edit, &secured), "auth"), ["api.key"]);
    }
    for flag in ["none", "api.key"] {
        let options = Options { unsecured: Some(flag.to_owned()), ..Options::default() };
        let file = import_with(&open, "", &options).routes.replace("auth: api.key", "auth: none");
        assert_eq!(column(&import(&secured, &file), "auth"), ["api.key"]);
        let more = format!("{open}\n  {}", operation("/b", "b", "[]"));
        assert_eq!(column(&import(&more, &file), "auth"), ["none", "deny"]);
    }
    let by_hand =
        "routes:\n- {id: own, match: {path: /a, methods: [GET]}, auth: none, limits: [x]}";
    let found = import(&secured, by_hand);
    assert_eq!([column(&found, "auth"), column(&found, "limits")], [["api.key"], ["[x]"]]);
    assert_eq!(edited(&secured, "auth: api.key", "auth: none", &secured).open.len(), 1);
}

#[test]
fn lost_security_opens_nothing() {
    let secured = operation("/a", "a", "[{oauth: [x]}]");
    let found = edited(&secured, "auth:", "auth:", &operation("/a", "a", "[]"));
    assert_eq!([column(&found, "auth"), column(&found, "scopes")], [["api.oauth"], ["[x]"]]);
    assert_eq!(found.unsecured.len(), 1);
}

#[test]
fn conflicting_auth_is_refused() {
    let old = operation("/a", "a", "[{key: []}]");
    let file = import(&old, "").routes.replace("auth: api.key", "auth: staff");
    assert_eq!(column(&import(&old, &file), "auth"), ["staff"]);
    let new = document(&operation("/a", "a", "[{oauth: []}]"));
    let report = try_import(new.as_bytes(), &file, &Options::default()).unwrap_err();
    let line = file.lines().position(|line| line.contains("staff")).unwrap() + 1;
    assert_eq!(report.issues()[0].line as usize, line);
}

#[test]
fn own_policy_and_scopes_stay() {
    let with = |security| operation("/a", "a", security);
    let own = "scopes:\n      - x\n      - own # ours\n    allow: a || b\n";
    let found = edited(
        &with("[{oauth: [x]}]"),
        "scopes: [x]\n",
        own,
        &with("[{oauth: [y]}, {oauth: [z]}]"),
    );
    let both = "('y' in identity.scopes || 'z' in identity.scopes) && (a || b)";
    assert_eq!([column(&found, "scopes"), column(&found, "allow")], [["[own]"], [both]]);
    assert!(found.routes.contains("# ours"));
    assert_eq!(column(&import(&with("[{oauth: []}]"), &found.routes), "allow"), ["(a || b)"]);
}

#[test]
fn flags_are_remembered_and_replaced() {
    let paths = operation("/a", "a", "[{key: []}]");
    let options = Options {
        upstream: "http://127.0.0.1:3000".parse().ok(),
        base_path: Some("/v2".to_owned()),
        providers: [("key".to_owned(), "keys".to_owned())].into(),
        unsecured: None,
    };
    let file = import(&paths, "").routes.replace("host:", "timeout: 5s, host:");
    let found = import_with(&paths, &file, &options);
    assert_eq!([column(&found, "auth"), column(&found, "match.path")], [["keys"], ["/v2/a"]]);
    let upstream = "api: {endpoints: [http://127.0.0.1:3000], timeout: 5s}";
    assert!(found.routes.contains(upstream), "{}", found.routes);
}

#[test]
fn any_layout_gets_new_routes() {
    for file in [
        "# Nothing yet.",
        "---\nroutes: []\nupstreams: {}\n",
        "upstreams:\nroutes:\n",
        "routes:\nupstreams:\n",
        "routes:\n-\n  id: api.a\n  auth: deny\n\n# Limits\nlimits: {}",
        "routes:\n    - {id: own,\n       auth: deny}\nupstreams:\n own:\n  endpoints: [a:1]",
        "x-own: &own {auth: deny}\nroutes:\n- <<: *own\n  id: own\n  allow: |\n    true\n",
    ] {
        let found = import(&operation("/a", "a", "[]"), file);
        assert_eq!(column(&found, "match.path").last().unwrap(), "/a", "{file}");
    }
}

#[test]
fn unsafe_edits_are_refused() {
    let old = operation("/a", "a", "[{key: []}]");
    let anchored = import(&old, "").routes.replace("auth: api.key", "auth: &shared api.key")
        + "  - {id: own, auth: *shared}\n";
    let new = document(&operation("/a", "a", "[{oauth: []}]"));
    for file in [&anchored, "listeners: {}", "routes: [{id: a}]", "routes:\n- id: [", &new] {
        assert!(try_import(new.as_bytes(), file, &Options::default()).is_err(), "{file}");
    }
}

fn providers(pairs: &[(&str, &str)]) -> Options {
    let providers = pairs.iter().map(|(scheme, name)| ((*scheme).to_owned(), (*name).to_owned()));
    Options { providers: providers.collect(), ..Options::default() }
}

#[test]
fn key_scope_outlives_the_other_kind() {
    let admin = operation("/a", "a", "[{Admin: []}]");
    let both = format!("{admin}\n  {}", operation("/b", "b", "[{key: []}]"));
    let shared = providers(&[("Admin", "keys"), ("key", "keys")]);
    for options in [&Options::default(), &shared] {
        let file = import_with(&both, "", options).routes;
        assert_eq!(column(&import(&admin, &file), "scopes"), ["[api.admin]"]);
        assert_eq!(
            column(&import_with(&both, &file, &shared), "scopes"),
            ["[api.admin]", "[api.key]"]
        );
        let found = import_with(&admin, &file, &providers(&[("Admin", "other")]));
        assert_eq!(column(&found, "scopes"), ["[api.admin]"]);
    }
}

#[test]
fn changed_scheme_stops_the_import() {
    let paths = operation("/a", "a", "[{key: []}]");
    let file = import(&paths, "").routes;
    for (from, to) in [("x-key", "x-other"), ("apiKey, in: header, name: x-key", "mutualTLS")] {
        let new = document(&paths).replace(from, to);
        let run = |file: &str, options: &Options| try_import(new.as_bytes(), file, options);
        assert_eq!(run(&file, &Options::default()).unwrap_err().issues()[0].line, 4);
        run(&file, &providers(&[("key", "other")])).unwrap();
        run(&file.replace("api.key: \"apiKey header x-key\"", ""), &Options::default()).unwrap();
    }
}

#[test]
fn removed_scopes_and_policy_are_reported() {
    for (security, from, to, word) in [
        ("[{oauth: [x, y]}]", "scopes: [x, \"y\"]\n", "scopes: [x]\n", "`y`"),
        ("[{oauth: [x]}, {oauth: [z]}]", "    allow:", "    # allow:", "`allow:"),
    ] {
        let paths = operation("/a", "a", security);
        let is_noted = |it: Imported| it.notes.iter().any(|note| note.contains(word));
        assert!(is_noted(edited(&paths, from, to, &paths)), "{security}");
        assert!(!is_noted(edited(&paths, from, from, &paths)), "{security}");
    }
}

#[test]
fn limits_follow_id_past_reused_path() {
    let get = |path, id| operation(path, id, "[{key: []}]");
    let found =
        edited(&get("/a", "a"), "auth:", LIMITED, &[get("/a2", "a"), get("/a", "n")].join("\n  "));
    assert_eq!(column(&found, "match.path"), ["/a2", "/a"]);
    assert_eq!(column(&found, "limits"), ["[plan]", "-"]);

    // The route of `/b` stays, so a move would duplicate it.
    let old = [get("/a", "a"), get("/b", "b")].join("\n  ");
    let found = edited(&old, "auth:", LIMITED, &[get("/b", "a"), get("/a", "n")].join("\n  "));
    assert_eq!(column(&found, "match.path"), ["/a", "/b"]);
    assert!(found.notes.iter().any(|note| note.contains("`n` instead of `a`")));
}

#[test]
fn flag_never_opens_formerly_secured_routes() {
    let (secured, lost) = (operation("/a", "a", "[{key: []}]"), operation("/a", "a", "[]"));
    let mut file = import(&secured, "").routes;
    for flag in ["none", "api.key", "none"] {
        let options = Options { unsecured: Some(flag.to_owned()), ..Options::default() };
        let found = import_with(&lost, &file, &options);
        assert_eq!(
            [column(&found, "auth"), column(&found, "scopes")],
            [["api.key"], ["[api.key]"]]
        );
        file = found.routes;
    }
    let opened = file.replace("auth: api.key", "auth: none");
    assert_eq!(column(&import(&secured, &opened), "auth"), ["api.key"]);
}

#[test]
fn open_leftover_names_what_it_covers() {
    let secured = operation("/u/{id}", "u", "[{key: []}]");
    let old = format!("{secured}\n  {}", operation("/u/me", "me", "[]"));
    let notes = edited(&old, "auth: deny", "auth: none", &secured).notes;
    assert!(notes.iter().any(|it| it.contains("open") && it.contains("GET /u/:id")), "{notes:?}");
}
