//! Handshakes between holders of the same secret, of others, and of a public key alone.

use super::*;

const OLD: &[u8] = b"the old secret of a cluster";
const NEW: &[u8] = b"the new secret of a cluster";

/// The results of the client and of the server.
async fn handshake(client: &SecretTls, server: &SecretTls) -> (io::Result<()>, io::Result<()>) {
    let (near, far) = tokio::io::duplex(1 << 16);
    let (connected, accepted) = tokio::join!(client.connect(near), server.accept(far));
    (connected.map(drop), accepted.map(drop))
}

/// Presents the public key of `secret`, but signs with another key.
fn forged_identity(secret: &[u8]) -> Arc<CertifiedKey> {
    let public_key = Key::derive(secret).unwrap().identity.cert.clone();
    let signer = Arc::clone(&Key::derive(b"a guess").unwrap().identity.key);
    Arc::new(CertifiedKey::new(public_key, signer))
}

#[tokio::test]
async fn neighbouring_steps_of_a_rotation_connect() {
    let steps = [(OLD, None), (OLD, Some(NEW)), (NEW, Some(OLD)), (NEW, None)];
    let steps = steps.map(|(first, second)| SecretTls::new(first, second).unwrap());
    for pair in steps.windows(2) {
        for (client, server) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
            let (connected, accepted) = handshake(client, server).await;
            connected.unwrap();
            accepted.unwrap();
        }
    }
}

#[tokio::test]
async fn another_secret_fails_on_both_sides() {
    let client = SecretTls::new(OLD, None).unwrap();
    let server = SecretTls::new(NEW, None).unwrap();
    let (connected, accepted) = handshake(&client, &server).await;
    let denied = Error::AlertReceived(rustls::AlertDescription::AccessDenied);
    assert_eq!(crate::tls::find_tls_error(&connected.unwrap_err()), Some(&denied));
    assert_eq!(accepted.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
}

/// Whoever has seen a handshake knows the name, and can fetch the public key with it.
#[tokio::test]
async fn name_and_public_key_admit_nobody() {
    let member = SecretTls::new(OLD, None).unwrap();
    for identity in [forged_identity(OLD), Key::derive(NEW).unwrap().identity] {
        let mut config = ClientConfig::clone(&member.client);
        config.client_auth_cert_resolver =
            Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&identity)));
        let client = SecretTls { client: Arc::new(config), ..member.clone() };
        handshake(&client, &member).await.1.unwrap_err();

        let mut config = ServerConfig::clone(&member.server);
        let name = Key::derive(OLD).unwrap().name;
        config.cert_resolver = Arc::new(Keys(vec![Key { name, identity }]));
        let server = SecretTls { server: Arc::new(config), ..member.clone() };
        handshake(&member, &server).await.0.unwrap_err();
    }
}

/// Members of different releases must derive the same values. The expected one is HKDF-SHA256.
#[test]
fn derived_name_never_changes() {
    assert_eq!(Key::derive(OLD).unwrap().name, "695b704fb1a56d9978a0064d494bebcd.tollgate.invalid");
}
