//! Issues test certificates and inspects the one a server presents.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
pub use rcgen::SanType;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use rustls::client::WantsClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::issuer;

/// The timeout for a connection and its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A certificate authority.
pub struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// A certificate and its key, in PEM.
#[derive(Debug, Clone)]
pub struct IssuedCert {
    /// The certificate.
    pub cert: String,
    /// The private key.
    pub key: String,
    der: CertificateDer<'static>,
    serial: rcgen::SerialNumber,
}

impl TestCa {
    /// A new one.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn new() -> anyhow::Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // With the same name as what it issues, that would look as if it had issued itself.
        params.distinguished_name.push(DnType::CommonName, "authority");
        Ok(Self {
            issuer: CertifiedIssuer::self_signed(
                params,
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
            )?,
        })
    }

    /// The CA's certificate, in PEM.
    #[must_use]
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// A certificate with this name.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn issue(&self, name: &str) -> anyhow::Result<IssuedCert> {
        self.issue_as(&[SanType::DnsName(name.try_into()?)], "*", false)
    }

    /// A certificate with these SANs and this CN, optionally expired.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn issue_as(
        &self,
        names: &[SanType],
        common: &str,
        is_expired: bool,
    ) -> anyhow::Result<IssuedCert> {
        let mut params = CertificateParams::default();
        params.subject_alt_names = names.to_vec();
        params.distinguished_name.push(DnType::CommonName, common);
        if is_expired {
            params.not_after = date_time_ymd(2001, 1, 1);
            params.not_before = date_time_ymd(2000, 1, 1);
        }
        self.sign(&params)
    }

    /// A certificate with this name that expires after this time.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn issue_for(&self, name: &str, lifetime: Duration) -> anyhow::Result<IssuedCert> {
        let mut params = CertificateParams::new([name.to_owned()])?;
        params.not_after =
            date_time_ymd(1970, 1, 1) + Duration::from_secs(issuer::now()) + lifetime;
        self.sign(&params)
    }

    /// A CRL in PEM that revokes these certificates, and is past its next update.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn crl(&self, revoked: &[&IssuedCert]) -> anyhow::Result<String> {
        let entries = revoked.iter().map(|certificate| rcgen::RevokedCertParams {
            serial_number: certificate.serial.clone(),
            revocation_time: date_time_ymd(2000, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let params = rcgen::CertificateRevocationListParams {
            this_update: date_time_ymd(2000, 1, 1),
            next_update: date_time_ymd(2001, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: entries.collect(),
            key_identifier_method: rcgen::KeyIdMethod::Sha256,
        };
        Ok(params.signed_by(&self.issuer)?.pem()?)
    }

    fn sign(&self, params: &CertificateParams) -> anyhow::Result<IssuedCert> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let serial = rcgen::SerialNumber::from_slice(&key.public_key_raw()[..16]);
        let mut params = params.clone();
        params.serial_number = Some(serial.clone());
        let cert = params.signed_by(&key, &self.issuer)?;
        let der = cert.der().clone();
        Ok(IssuedCert { cert: cert.pem(), key: key.serialize_pem(), der, serial })
    }

    /// The certificate that the server at `address` presents without SNI.
    ///
    /// # Errors
    /// When the handshake fails, or the certificate is not this authority's for `name`.
    pub async fn server_cert(&self, address: SocketAddr, name: &str) -> anyhow::Result<Vec<u8>> {
        let stream = self.connect(address, name).await?;
        let presented = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        Ok(presented.context("no certificate")?.to_vec())
    }

    /// Connects to `address` without SNI.
    ///
    /// # Errors
    /// When the handshake fails, or the certificate is not this authority's for `name`.
    pub async fn connect(
        &self,
        address: SocketAddr,
        name: &str,
    ) -> anyhow::Result<TlsStream<TcpStream>> {
        self.connect_as(address, name, None, &[]).await
    }

    /// As [`TestCa::connect`], with a client certificate, and naming protocols (ALPN).
    ///
    /// # Errors
    /// As there.
    pub async fn connect_as(
        &self,
        address: SocketAddr,
        name: &str,
        client: Option<&IssuedCert>,
        protocols: &[&[u8]],
    ) -> anyhow::Result<TlsStream<TcpStream>> {
        let builder = client_trusting(self.issuer.der().clone())?;
        let mut config = match client {
            None => builder.with_no_client_auth(),
            Some(client) => {
                let key = PrivateKeyDer::from_pem_slice(client.key.as_bytes())?;
                builder.with_client_auth_cert(vec![client.der.clone()], key)?
            }
        };
        config.enable_sni = false;
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        handshake(config, address, name).await
    }
}

/// Connects with SNI to a server whose certificate comes from the PEM `root`.
///
/// # Errors
/// When there is no handshake in time, or the certificate is not valid for `name`.
pub async fn connect_trusting(
    root: &str,
    address: SocketAddr,
    name: &str,
) -> anyhow::Result<TlsStream<TcpStream>> {
    let builder = client_trusting(CertificateDer::from_pem_slice(root.as_bytes())?)?;
    handshake(builder.with_no_client_auth(), address, name).await
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

fn client_trusting(
    root: CertificateDer<'_>,
) -> anyhow::Result<ConfigBuilder<ClientConfig, WantsClientCert>> {
    let mut roots = RootCertStore::empty();
    roots.add(root)?;
    let builder = ClientConfig::builder_with_provider(provider());
    Ok(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots))
}

async fn handshake(
    config: ClientConfig,
    address: SocketAddr,
    name: &str,
) -> anyhow::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(name.to_owned())?;
    let handshake = async {
        let stream = TcpStream::connect(address).await?;
        TlsConnector::from(Arc::new(config)).connect(name, stream).await
    };
    let handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
    Ok(handshake.context("no handshake in time")??)
}

impl IssuedCert {
    /// Accepts connections with this certificate.
    pub(crate) fn acceptor(&self) -> anyhow::Result<TlsAcceptor> {
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes())?;
        let builder = ServerConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
        Ok(Arc::new(builder.with_single_cert(vec![self.der.clone()], key)?).into())
    }

    /// Whether this is the presented certificate.
    #[must_use]
    pub fn matches_der(&self, presented: &[u8]) -> bool {
        *self.der == *presented
    }

    /// Writes both files as Kubernetes does: into a folder of their own, to which the link `..data`
    /// is swapped. `folder/NAME.crt` and `folder/NAME.key` lead there.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn mount(&self, dir: &Path, name: &str, version: &str) -> anyhow::Result<()> {
        use std::os::unix::fs::symlink;

        let target = format!("..{version}");
        fs::create_dir(dir.join(&target))?;
        for (kind, text) in [("crt", &self.cert), ("key", &self.key)] {
            let file = format!("{name}.{kind}");
            fs::write(dir.join(&target).join(&file), text)?;
            if !dir.join(&file).is_symlink() {
                symlink(format!("..data/{file}"), dir.join(&file))?;
            }
        }
        let next = dir.join("..data_tmp");
        symlink(&target, &next)?;
        fs::rename(&next, dir.join("..data"))?;
        ensure!(dir.join(format!("{name}.crt")).is_file(), "the mount leads nowhere");
        Ok(())
    }
}
