//! Handshakes over memory, and files that change under a listener.

use std::fs;
use std::path::Path;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConnection};
use tollgate_core::time::ManualClock;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::*;
use crate::budget::MemoryBudget;
use crate::tls::Protocol;
use crate::tls::pem::provider;
use crate::tls::test_certs::TestCerts;
use crate::tls::{ClientAuth, ClientCertPolicy, KeyPairFiles, PeerCertificate, San, TlsAcceptor};

fn budget() -> MemoryBudget {
    MemoryBudget::new(1 << 20)
}

fn clock() -> Arc<dyn Clock> {
    Arc::new(ManualClock::default())
}

impl TestCerts {
    fn tls(&self, auth: Option<ClientAuth>, names: &[&str]) -> Tls {
        let names = names.iter().map(|name| San::parse(name).unwrap()).collect();
        let clients =
            auth.map(|auth| ClientCertPolicy { ca: self.path("ca.pem"), crl: None, auth, names });
        Tls::new(self.pair("node"), clients)
    }

    fn reloader(&self) -> CertReloader {
        TlsAcceptor::tls("decide", &self.tls(None, &[]), Protocol::H2, budget(), clock()).unwrap().1
    }

    /// A client that trusts the CA and presents the certificate `file`, if given.
    fn client(&self, file: Option<&str>, alpn: &[&[u8]]) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add(self.ca.der().clone()).unwrap();
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let mut config = match file {
            None => builder.with_no_client_auth(),
            Some(file) => {
                let KeyPairFiles { cert, key } = self.pair(file);
                let cert = CertificateDer::from_pem_file(cert).unwrap();
                let key = PrivateKeyDer::from_pem_file(key).unwrap();
                builder.with_client_auth_cert(vec![cert], key).unwrap()
            }
        };
        config.alpn_protocols = alpn.iter().map(|one| one.to_vec()).collect();
        config
    }
}

/// Runs a handshake in memory; returns the server side and its certificate.
fn handshake(
    server: Arc<rustls::ServerConfig>,
    client: ClientConfig,
    server_name: &str,
) -> Result<(ServerConnection, Vec<u8>), rustls::Error> {
    let mut server = ServerConnection::new(server)?;
    let name = ServerName::try_from(server_name.to_owned()).unwrap();
    let mut client = ClientConnection::new(Arc::new(client), name)?;
    for _ in 0..10 {
        let mut bytes = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut bytes).unwrap();
        }
        let mut sent = &bytes[..];
        while !sent.is_empty() {
            server.read_tls(&mut sent).unwrap();
            server.process_new_packets()?;
        }
        let mut bytes = Vec::new();
        while server.wants_write() {
            server.write_tls(&mut bytes).unwrap();
        }
        let mut sent = &bytes[..];
        while !sent.is_empty() {
            client.read_tls(&mut sent).unwrap();
            client.process_new_packets()?;
        }
    }
    assert!(!server.is_handshaking() && !client.is_handshaking());
    let presented = client.peer_certificates().unwrap()[0].to_vec();
    Ok((server, presented))
}

fn served_cert(reloader: &CertReloader, files: &TestCerts, server_name: &str) -> Vec<u8> {
    let served = reloader.acceptor.current.load_full();
    handshake(Arc::clone(&served.config), files.client(None, &[]), server_name).unwrap().1
}

fn der(path: &Path) -> Vec<u8> {
    CertificateDer::from_pem_file(path).unwrap().to_vec()
}

#[test]
fn serves_certificate_regardless_of_sni_alpn() {
    let files = TestCerts::new();
    let served = files.tls(None, &[]).load(Protocol::H2).unwrap();
    for (sni, alpn, negotiated) in [
        (true, &[][..], None),
        (false, &[][..], None),
        (false, &[&b"h2"[..]][..], Some(&b"h2"[..])),
        (true, &[&b"http/1.1"[..], b"h2"], Some(b"h2")),
    ] {
        let mut client = files.client(None, alpn);
        client.enable_sni = sni;
        let (server, presented) =
            handshake(Arc::clone(&served.config), client, "node.test").unwrap();
        assert_eq!(server.alpn_protocol(), negotiated);
        assert_eq!(presented, der(&files.path("node.crt")));
    }
    // Only the client minds that the name is not the certificate's.
    let other = handshake(served.config, files.client(None, &[]), "other.test").unwrap_err();
    assert!(matches!(other, rustls::Error::InvalidCertificate(_)), "{other:?}");
}

#[test]
fn client_certificates_control_access() {
    let files = TestCerts::new();
    files.issue("envoy", "envoy.infra");
    files.issue("other", "other.infra");
    // From an untrusted CA.
    let untrusted = TestCerts::new();
    untrusted.issue("envoy", "envoy.infra");
    files.copy(&untrusted, "envoy", "stranger");
    let named = &["envoy.infra"][..];
    for (auth, names, client, expected) in [
        (ClientAuth::Request, &[][..], None, true),
        (ClientAuth::Request, &[], Some("other"), true),
        (ClientAuth::Request, &[], Some("stranger"), false),
        (ClientAuth::Request, named, None, true),
        (ClientAuth::Request, named, Some("other"), false),
        (ClientAuth::Require, &[], None, false),
        (ClientAuth::Require, &[], Some("other"), true),
        (ClientAuth::Require, named, Some("envoy"), true),
        (ClientAuth::Require, named, Some("other"), false),
        (ClientAuth::Require, named, Some("stranger"), false),
    ] {
        let served = files.tls(Some(auth), names).load(Protocol::H2).unwrap();
        let result = handshake(served.config, files.client(client, &[]), "node.test");
        assert_eq!(result.is_ok(), expected, "{auth:?} {names:?} {client:?}: {result:?}");
        if let Ok((server, _)) = result {
            assert_eq!(server.peer_certificates().is_some(), client.is_some());
        }
    }
}

#[test]
fn new_connections_get_renewed_certificate() {
    let files = TestCerts::new();
    let mut reloader = files.reloader();
    let first = served_cert(&reloader, &files, "node.test");
    reloader.poll();
    assert_eq!(served_cert(&reloader, &files, "node.test"), first);
    files.issue("node", "node.test");
    reloader.poll();
    let second = served_cert(&reloader, &files, "node.test");
    assert_eq!(second, der(&files.path("node.crt")));
    assert_ne!(second, first);
}

#[test]
fn invalid_pair_keeps_old_certificate() {
    let files = TestCerts::new();
    let mut reloader = files.reloader();
    let first = served_cert(&reloader, &files, "node.test");
    let [cert, key] = ["node.crt", "node.key"].map(|name| fs::read(files.path(name)).unwrap());
    // The certificate without its key, half a file, no file.
    files.issue("next", "node.test");
    fs::copy(files.path("next.crt"), files.path("node.crt")).unwrap();
    reloader.poll();
    assert_eq!((reloader.suspect.is_some(), reloader.refused), (true, None));
    reloader.poll();
    assert_eq!(reloader.refused, reloader.suspect);
    let why = reloader.status().snapshot().refused.unwrap();
    assert!(why.contains("node.key") && why.contains("node.crt"), "{why}");
    fs::write(files.path("node.crt"), &cert[..cert.len() / 2]).unwrap();
    reloader.poll();
    fs::remove_file(files.path("node.crt")).unwrap();
    reloader.poll();
    assert_eq!(served_cert(&reloader, &files, "node.test"), first);
    // Restoring the served files clears the error.
    fs::write(files.path("node.crt"), cert).unwrap();
    fs::write(files.path("node.key"), key).unwrap();
    reloader.poll();
    assert_eq!((reloader.suspect, reloader.refused), (None, None));
    assert_eq!(reloader.status().snapshot().refused, None);
    // A pair that is written one file after the other is taken over when it is whole.
    fs::copy(files.path("next.key"), files.path("node.key")).unwrap();
    reloader.poll();
    fs::copy(files.path("next.crt"), files.path("node.crt")).unwrap();
    reloader.poll();
    assert_eq!(reloader.refused, None);
    assert_eq!(served_cert(&reloader, &files, "node.test"), der(&files.path("next.crt")));
}

#[test]
fn expiry_or_ca_change_invalidates_certificate() {
    const NOW: u64 = 1_700_000_000;
    let files = TestCerts::new();
    files.issue("ops", "ops.test");
    let tls = files.tls(Some(ClientAuth::Request), &[]);
    let (_, mut reloader) =
        TlsAcceptor::tls("admin", &tls, Protocol::Either, budget(), clock()).unwrap();
    let chain = [CertificateDer::from(der(&files.path("ops.crt")))];
    let presented = |since| PeerCertificate::new(Arc::clone(&reloader.acceptor), &chain, since);
    let (lasting, expiring) = (presented(NOW), presented(NOW));
    let (_, parsed) = X509Certificate::from_der(&chain[0]).unwrap();
    let end = u64::try_from(parsed.validity().not_after.timestamp()).unwrap();
    assert!(expiring.is_valid(NOW) && expiring.is_valid(end));
    // A clock set back neither invalidates nor revives it.
    assert!(expiring.is_valid(0) && !expiring.is_valid(end + 1) && !expiring.is_valid(NOW));
    assert!(!presented(end + 1).is_valid(NOW), "it was over when it came");
    // Another certificate of the node's own changes nothing for its clients.
    files.issue("node", "node.test");
    reloader.poll();
    assert!(lasting.is_valid(NOW));
    fs::copy(TestCerts::new().path("ca.pem"), files.path("ca.pem")).unwrap();
    reloader.poll();
    assert!(!lasting.is_valid(NOW));
}

#[test]
fn symlink_swap_is_detected() {
    let files = TestCerts::new();
    for (dir, name) in [("1", "a"), ("2", "b")] {
        fs::create_dir(files.path(dir)).unwrap();
        files.issue(name, "node.test");
        for kind in ["crt", "key"] {
            let from = files.path(&format!("{name}.{kind}"));
            fs::rename(from, files.path(&format!("{dir}/tls.{kind}"))).unwrap();
        }
    }
    std::os::unix::fs::symlink("1", files.path("..data")).unwrap();
    let pair =
        KeyPairFiles { cert: files.path("..data/tls.crt"), key: files.path("..data/tls.key") };
    let tls = Tls::new(pair, None);
    let mut reloader = TlsAcceptor::tls("decide", &tls, Protocol::H2, budget(), clock()).unwrap().1;
    assert_eq!(served_cert(&reloader, &files, "node.test"), der(&files.path("1/tls.crt")));
    std::os::unix::fs::symlink("2", files.path("next")).unwrap();
    fs::rename(files.path("next"), files.path("..data")).unwrap();
    reloader.poll();
    assert_eq!(served_cert(&reloader, &files, "node.test"), der(&files.path("2/tls.crt")));
}

#[test]
fn expired_ca_is_noticed() {
    let files = TestCerts::new();
    let tls = files.tls(Some(ClientAuth::Require), &[]);
    let clock = Arc::new(ManualClock::default());
    let built = TlsAcceptor::tls("decide", &tls, Protocol::H2, budget(), Arc::clone(&clock) as _);
    let (_, mut reloader) = built.unwrap();
    let mut params = rcgen::CertificateParams::default();
    params.not_after = rcgen::date_time_ymd(2000, 1, 1);
    let expired = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
    fs::write(files.path("ca.pem"), files.ca.pem() + &expired.pem()).unwrap();
    reloader.poll();
    assert_eq!(reloader.expired_ca, None);
    let before = reloader.acceptor.current.load_full();
    clock.advance(Duration::from_secs(1_000_000_000));
    reloader.poll();
    assert!(!Arc::ptr_eq(&before, &reloader.acceptor.current.load()), "connections check again");
    assert_eq!(reloader.expired_ca, Some(946_684_800));
}
