//! Tests of token creation, lookup, expiry and revocation.

use tollgate_admin_api::tokens::NAME_BYTES_MAX;

use super::*;

fn token_spec(name: &str) -> TokenSpec {
    let ttl = Some(Duration::from_secs(10));
    TokenSpec {
        name: name.to_owned(),
        role: Some(Role::Viewer),
        permissions: PermissionSet::NONE,
        ttl,
    }
}

fn memory() -> TokenStore {
    TokenStore::open(None).unwrap()
}

#[test]
fn token_is_valid_until_expiry() {
    let tokens = memory();
    let (token, record) = tokens.create(&token_spec("a"), 100).unwrap();
    let text = token.reveal().as_bytes();
    assert_eq!(tokens.find(text, 100).unwrap().id, record.id);
    assert_eq!(tokens.find(text, 109).unwrap().id, record.id);
    assert_eq!(tokens.find(text, 110).unwrap_err(), AuthnError::Expired);
    let (token, _) = tokens.create(&TokenSpec { ttl: None, ..token_spec("b") }, 100).unwrap();
    assert!(tokens.find(token.reveal().as_bytes(), u64::MAX).is_ok());
}

#[test]
fn revoked_token_looks_unknown() {
    let tokens = memory();
    let (token, record) = tokens.create(&token_spec("a"), 0).unwrap();
    tokens.revoke(&record.id, 0).unwrap();
    let stranger = Token::generate().unwrap();
    for text in [token.reveal(), stranger.reveal()] {
        assert_eq!(tokens.find(text.as_bytes(), 0).unwrap_err(), AuthnError::Unknown);
    }
    assert!(matches!(tokens.revoke(&record.id, 0), Err(TokenChangeError::Unknown(_))));
    assert_eq!(tokens.find(b"tollgate_", 0).unwrap_err(), AuthnError::Malformed);
}

#[test]
fn wrong_secret_never_reveals_expiry() {
    let tokens = memory();
    let (token, record) = tokens.create(&token_spec("a"), 0).unwrap();
    let other = Token::generate().unwrap();
    let mut set = TokenSet::clone(&tokens.local.load());
    let swapped = TokenRecord { digest: other.digest(), ..record };
    set.tokens.insert(Arc::clone(&swapped.id), swapped);
    tokens.local.store(Arc::new(set));
    for now in [0, 1_000] {
        let found = tokens.find(token.reveal().as_bytes(), now);
        assert_eq!(found.unwrap_err(), AuthnError::Unknown, "at {now}");
    }
}

#[test]
fn a_plan_changes_nothing() {
    let tokens = memory();
    let (token, _) = tokens.plan(&token_spec("a"), 0).unwrap();
    assert_eq!(tokens.find(token.reveal().as_bytes(), 0).unwrap_err(), AuthnError::Unknown);
    assert!(tokens.list(0).is_empty());
}

#[test]
fn revoking_frees_token_capacity() {
    let tokens = memory();
    for number in 0..TOKENS_MAX {
        tokens.create(&token_spec("a"), number as u64).unwrap();
    }
    assert!(matches!(tokens.create(&token_spec("a"), 0), Err(TokenChangeError::Full)));
    let listed = tokens.list(0);
    assert!(listed.is_sorted_by_key(|record| record.created));
    tokens.revoke(&listed[0].id, 0).unwrap();
    tokens.create(&token_spec("a"), 0).unwrap();
}

#[test]
fn invalid_names_and_ttls_are_refused() {
    let tokens = memory();
    for name in ["", "a b", "a\n", "ä", "\u{1b}[31m", &"a".repeat(NAME_BYTES_MAX + 1)] {
        assert!(
            matches!(tokens.create(&token_spec(name), 0), Err(TokenChangeError::Name)),
            "{name:?}"
        );
    }
    for ttl in [Duration::ZERO, TTL_MAX + Duration::from_secs(1), Duration::MAX] {
        let spec = TokenSpec { ttl: Some(ttl), ..token_spec("a") };
        assert!(matches!(tokens.create(&spec, 0), Err(TokenChangeError::Ttl)), "{ttl:?}");
    }
    tokens.create(&token_spec("ops@example.com/ci:1_a-b"), 0).unwrap();
}

#[test]
fn unpersisted_change_has_no_effect() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tokens.json");
    let tokens = TokenStore::open(Some(TokensFile::new(path.clone()))).unwrap();
    let (retained, record) = tokens.create(&token_spec("a"), 0).unwrap();
    std::fs::create_dir(dir.path().join("tokens.json.new")).unwrap();
    assert!(matches!(tokens.create(&token_spec("b"), 0), Err(TokenChangeError::File(_))));
    assert!(matches!(tokens.revoke(&record.id, 0), Err(TokenChangeError::File(_))));
    assert_eq!(tokens.list(0).len(), 1);
    assert!(tokens.find(retained.reveal().as_bytes(), 0).is_ok());
    let again = TokenStore::open(Some(TokensFile::new(path))).unwrap();
    assert!(again.find(retained.reveal().as_bytes(), 0).is_ok());
}
