//! Tests of caller authentication.

use std::time::Duration;

use tollgate_core::time::{ManualClock, Wall};

use tollgate_admin_api::role::{PermissionSet, Role};

use super::*;

const LISTENER: ListenerPermissions =
    ListenerPermissions { listener: "http", public: PermissionSet::NONE };

fn access(roles: &[(&str, Role)]) -> (Arc<ManualClock>, AccessControl) {
    let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_000 * NANOS_PER_SECOND)));
    let rule =
        |(san, role): &(&str, Role)| CertificateRole { san: San::parse(san).unwrap(), role: *role };
    let roles = roles.iter().map(rule).collect();
    let access = AccessControl::open(None, roles, Arc::clone(&clock) as Arc<dyn Clock>).unwrap();
    (clock, access)
}

fn bearer_header(
    access: &AccessControl,
    role: Option<Role>,
    permissions: &[Permission],
) -> HeaderValue {
    let permissions = permissions.iter().copied().collect();
    let ttl = Some(Duration::from_secs(10));
    let spec = TokenSpec { name: "t".into(), role, permissions, ttl };
    let (token, _) = access.create_token(&spec).unwrap();
    HeaderValue::from_bytes(format!("Bearer {}", token.reveal()).as_bytes()).unwrap()
}

fn names(all: &[&str]) -> PeerIdentity {
    PeerIdentity::Names(all.iter().map(|name| San::Dns((*name).to_owned())).collect())
}

fn headers(all: &[&HeaderValue]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for value in all {
        headers.append(AUTHORIZATION, (*value).clone());
    }
    headers
}

#[test]
fn invalid_header_is_not_anonymous() {
    let (clock, access) = access(&[]);
    let refund: PermissionSet = [Permission::Refund].into_iter().collect();
    let open = ListenerPermissions { listener: "decide", public: refund };
    let anonymous = access.authenticate(None, open).unwrap();
    assert_eq!((anonymous.actor, anonymous.permissions), (Actor::Anonymous, refund));
    let valid = bearer_header(&access, None, &[Permission::Reset]);
    let caller = access.authenticate(Some(&valid), open).unwrap();
    assert!(
        caller.require(Permission::Refund).is_ok() && caller.require(Permission::Reset).is_ok()
    );
    assert_eq!(
        caller.require(Permission::InlineLimits),
        Err(ForbiddenError::Permission(Permission::InlineLimits))
    );
    // An authenticated caller is forbidden; an anonymous one may retry with credentials.
    let inline = |presented| access.authorize(Permission::InlineLimits, presented, open);
    let forbidden = ForbiddenError::Permission(Permission::InlineLimits);
    assert_eq!(inline(Some(&valid)), Err(forbidden.into()));
    assert_eq!(inline(None), Err(AuthnError::MissingFor(Permission::InlineLimits).into()));
    assert_eq!(access.authorize(Permission::Refund, None, open).unwrap().actor, Actor::Anonymous);
    let text = valid.to_str().unwrap();
    for invalid in ["", "Bearer", "Bearer ", "Basic YTpi", &text[..text.len() - 1], &text[7..]] {
        let invalid = HeaderValue::from_bytes(invalid.as_bytes()).unwrap();
        assert_eq!(
            access.authenticate(Some(&invalid), open),
            Err(AuthnError::Malformed),
            "{invalid:?}"
        );
    }
    let long = HeaderValue::from_bytes(format!("{text}{}", " x".repeat(200)).as_bytes()).unwrap();
    assert_eq!(access.authenticate(Some(&long), open), Err(AuthnError::Malformed));
    clock.advance(Duration::from_secs(10));
    assert_eq!(access.authenticate(Some(&valid), open), Err(AuthnError::Expired));
}

#[test]
fn bearer_scheme_is_case_insensitive() {
    let (_, access) = access(&[]);
    let valid = bearer_header(&access, Some(Role::Operator), &[]);
    let text = valid.to_str().unwrap().replace("Bearer", "bEARER");
    let caller = access
        .authenticate(Some(&HeaderValue::from_bytes(text.as_bytes()).unwrap()), LISTENER)
        .unwrap();
    assert_eq!(caller.permissions, PermissionSet::ALL);
    assert_eq!(caller.role, Some(Role::Operator));
}

#[test]
fn certificate_gets_highest_non_wildcard_role() {
    let (_, access) = access(&[
        ("view.example.com", Role::Viewer),
        ("ops.example.com", Role::Operator),
        ("*.admins.example.com", Role::Admin),
    ]);
    for (presented, expected) in [
        (&["view.example.com"][..], Some(Role::Viewer)),
        (&["view.example.com", "ops.example.com"], Some(Role::Operator)),
        (&["ops.example.com", "view.example.com"], Some(Role::Operator)),
        (&["a.admins.example.com"], Some(Role::Admin)),
        (&["a.b.admins.example.com"], None),
        (&["*.example.com"], None),
        (&["*.admins.example.com"], None),
        (&["other.example.com"], None),
        (&[], None),
    ] {
        let found = access.authenticate_admin(&HeaderMap::new(), &names(presented));
        assert_eq!(found.as_ref().ok().and_then(|caller| caller.role), expected, "{presented:?}");
        if expected.is_none() {
            assert_eq!(found, Err(AuthnError::Missing));
        }
    }
}

#[test]
fn replaced_roles_apply_immediately() {
    let (_, access) = access(&[("ops.example.com", Role::Operator)]);
    let presented = names(&["ops.example.com"]);
    let role = || {
        access.authenticate_admin(&HeaderMap::new(), &presented).ok().and_then(|caller| caller.role)
    };
    let grant = |name: &str, role| {
        access.replace_roles(&[CertificateRole { san: San::parse(name).unwrap(), role }]);
    };
    assert_eq!(role(), Some(Role::Operator));
    grant("ops.example.com", Role::Viewer);
    assert_eq!(role(), Some(Role::Viewer));
    grant("other.example.com", Role::Admin);
    assert_eq!((role(), access.has_role(&presented)), (None, false));
    grant("*.example.com", Role::Admin);
    assert_eq!(role(), Some(Role::Admin));
}

#[test]
fn expired_certificate_rejects_every_credential() {
    let (_, access) = access(&[("ops.example.com", Role::Operator)]);
    let admin = bearer_header(&access, Some(Role::Admin), &[]);
    for headers in [HeaderMap::new(), headers(&[&admin])] {
        assert_eq!(
            access.authenticate_admin(&headers, &PeerIdentity::Expired),
            Err(AuthnError::CertificateExpired)
        );
        assert!(access.authenticate_admin(&headers, &names(&["ops.example.com"])).is_ok());
    }
}

#[test]
fn token_overrides_connection_identity() {
    let (_, access) = access(&[("ops.example.com", Role::Operator)]);
    let viewer = bearer_header(&access, Some(Role::Viewer), &[]);
    let invalid = HeaderValue::from_static("Bearer nothing");
    for presented in [PeerIdentity::Socket { uid: 7 }, names(&["ops.example.com"])] {
        let own = access.authenticate_admin(&HeaderMap::new(), &presented).unwrap();
        assert!(own.role >= Some(Role::Operator));
        let caller = access.authenticate_admin(&headers(&[&viewer]), &presented).unwrap();
        assert_eq!(caller.role, Some(Role::Viewer));
        for refused in [headers(&[&invalid]), headers(&[&viewer, &viewer])] {
            assert_eq!(access.authenticate_admin(&refused, &presented), Err(AuthnError::Malformed));
        }
    }
}
