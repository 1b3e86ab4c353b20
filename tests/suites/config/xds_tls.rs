//! The xDS server in TLS 1.3 with client certificates, as Envoy Gateway has it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::RootCertStore;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use tempfile::TempDir;
use tollgate_tests::ads::FakeAds;
use tollgate_tests::startup::events;
use tollgate_tests::wait::{self, Probe};

use crate::config::xds_node::{TIMEOUT, XdsNode, domain, text};

/// A CA with one certificate for the server and one for the client, in files.
pub(crate) struct Certificates {
    dir: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Certificates {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // Use a distinct name, or issued certificates would look self-signed.
        params.distinguished_name.push(DnType::CommonName, "authority");
        let issuer = CertifiedIssuer::self_signed(
            params,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        )?;
        let dir = tempfile::tempdir()?;
        let certificates = Self { dir, issuer };
        fs::write(certificates.path("ca.crt"), certificates.issuer.pem())?;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let client = CertificateParams::new(vec!["*.envoy-gateway-system".to_owned()])?;
        fs::write(
            certificates.path("tls.crt"),
            client.signed_by(&key, &certificates.issuer)?.pem(),
        )?;
        fs::write(certificates.path("tls.key"), key.serialize_pem())?;
        Ok(certificates)
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A server configuration for these names: TLS 1.3 only, HTTP/2, and client certificates from
    /// this CA.
    pub(crate) fn server(&self, names: &[&str]) -> anyhow::Result<ServerConfig> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let certificate = CertificateParams::new(names)?.signed_by(&key, &self.issuer)?;
        let mut roots = RootCertStore::empty();
        roots.add(self.issuer.der().clone())?;
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(verifier.build()?)
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der())),
            )?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }
}

/// Starts a node that speaks TLS with the files of `certificates`.
async fn start(
    ads: &FakeAds,
    certificates: &Certificates,
    more: &[(&str, &str)],
) -> anyhow::Result<XdsNode> {
    let [ca, cert, key] = ["ca.crt", "tls.crt", "tls.key"].map(|name| certificates.path(name));
    let url = format!("localhost:{}", ads.address().port());
    let mut variables = vec![
        ("CONFIG_GRPC_XDS_SERVER_URL", &*url),
        ("CONFIG_GRPC_XDS_SERVER_USE_TLS", "true"),
        ("CONFIG_GRPC_XDS_SERVER_TLS_CACERT", text(&ca)),
        ("CONFIG_GRPC_XDS_CLIENT_TLS_CERT", text(&cert)),
        ("CONFIG_GRPC_XDS_CLIENT_TLS_KEY", text(&key)),
        ("FORCE_START_WITHOUT_INITIAL_CONFIG", "true"),
    ];
    variables.extend(more);
    XdsNode::start_with_env(&variables).await
}

/// Waits for a connection failure and returns its reason.
async fn wait_failure(node: &XdsNode) -> anyhow::Result<String> {
    wait::until("a failed connection", TIMEOUT, async || {
        match events(&node.process, "xds_disconnected").first() {
            Some(event) => Probe::Ready(event["error"].as_str().unwrap_or_default().to_owned()),
            None => Probe::NotYet("none".into()),
        }
    })
    .await
}

#[tokio::test]
async fn mutual_tls_1_3_connects() -> anyhow::Result<()> {
    let certificates = Certificates::new()?;
    let tls = certificates.server(&["localhost"])?;
    let ads = FakeAds::start("1", vec![domain("d", 5, true)], Some(tls))?;
    let node = start(&ads, &certificates, &[]).await?;
    node.expect("d", 5).await?;
    node.stop().await
}

#[tokio::test]
async fn san_setting_overrides_the_url_host() -> anyhow::Result<()> {
    let certificates = Certificates::new()?;
    let tls = || certificates.server(&["envoy-gateway"]);
    let ads = FakeAds::start("1", vec![domain("d", 5, true)], Some(tls()?))?;
    let node = start(&ads, &certificates, &[]).await?;
    let reason = wait_failure(&node).await?;
    ensure!(reason.contains("is not valid for"), "{reason}");
    node.stop().await?;
    let san = ("CONFIG_GRPC_XDS_SERVER_TLS_SAN", "envoy-gateway");
    let node = start(&ads, &certificates, &[san]).await?;
    node.expect("d", 5).await?;
    node.stop().await
}

#[tokio::test]
async fn untrusted_server_fails_until_files_change() -> anyhow::Result<()> {
    let (ours, theirs) = (Certificates::new()?, Certificates::new()?);
    let tls = theirs.server(&["localhost"])?;
    let ads = FakeAds::start("1", vec![domain("d", 5, true)], Some(tls))?;
    let node = start(&ads, &ours, &[]).await?;
    let reason = wait_failure(&node).await?;
    ensure!(reason.contains("invalid peer certificate"), "{reason}");
    ensure!(ads.recorded().is_empty());
    let refused = node.check("d", &[("k", "v")]).await?.err().context("an answer")?;
    ensure!(refused.message() == "no rate limit configuration loaded", "{refused:?}");
    for name in ["tls.key", "tls.crt", "ca.crt"] {
        fs::copy(theirs.path(name), ours.path(name))?;
    }
    node.expect("d", 5).await?;
    node.stop().await
}
