//! Tests of the builder's validation.

use super::*;

fn refused(builder: Builder) -> bool {
    matches!(builder.build(), Err(Error::Misconfigured { .. }))
}

#[tokio::test]
async fn invalid_settings_fail_at_build() {
    let valid = || Client::builder().endpoint("http://127.0.0.1:1");
    assert!(valid().build().is_ok());
    assert!(Client::builder().endpoint("unix:/nowhere").build().is_ok());
    assert!(refused(Client::builder()));
    for address in ["", "127.0.0.1:1", "ftp://x", "http://", "http://a b"] {
        assert!(refused(Client::builder().endpoint(address)), "{address}");
    }
    let many = (0..65).fold(Client::builder(), |builder, _| builder.endpoint("http://h:1"));
    assert!(refused(many));
    assert!(refused(valid().token("a\nb")) && refused(valid().token("")));
    assert!(refused(valid().in_flight_max(0)) && refused(valid().attempts_max(0)));
    assert!(refused(valid().timeout(Duration::ZERO)));
    assert!(refused(valid().timeout(Duration::MAX)));
    assert!(refused(Client::builder().endpoint("https://localhost:1")));
}

#[test]
fn client_builds_without_a_runtime() {
    assert!(Client::of("http://127.0.0.1:1").is_ok());
}

#[test]
fn debug_output_redacts_the_token() {
    assert!(!format!("{:?}", Token("secret".into()).bearer().unwrap()).contains("secret"));
}
