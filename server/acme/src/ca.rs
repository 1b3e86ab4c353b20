//! The calls to the CA that concern the account and the certificate in use.

use std::time::Duration;

use instant_acme::{
    Account, AccountCredentials, CertificateIdentifier, Error, ExternalAccountKey, NewAccount,
    Problem, RenewalInfo,
};
use rustls::pki_types::CertificateDer;
use tollgate_config::Acme;
use tollgate_proto::records::{AcmeAccount, AcmeCertificate};

use crate::events::{self, log};
use crate::failure::{Failure, error_type, printable};
use crate::schedule::set_renewal;
use crate::sealing::Sealer;
use crate::transport::Transport;

/// Seconds until a CA that gave no renewal information is asked again.
const RECHECK_SECONDS: u64 = 6 * 3_600;

/// The CA, for the length of one step.
pub(crate) struct Ca<'a> {
    pub(crate) acme: &'a Acme,
    pub(crate) sealer: &'a Sealer,
    pub(crate) transport: Transport,
    /// Seconds since the UNIX epoch.
    pub(crate) now: u64,
}

impl Ca<'_> {
    /// Creates an account, or updates the email address of the one at this CA.
    pub(crate) async fn register(
        &self,
        stored: Option<&AcmeAccount>,
    ) -> Result<AcmeAccount, Failure> {
        let email = &self.acme.email;
        if let Some(stored) = stored.filter(|stored| stored.directory == self.acme.directory) {
            let updated = set_email(&self.account(Some(stored)).await?, email).await;
            updated.map_err(|error| Failure::of_step("change the email address", &error))?;
            return Ok(AcmeAccount { email: email.clone(), ..stored.clone() });
        }
        let mut email = &**email;
        let mut created = self.create_account(email).await;
        if let Err(Error::Api(problem)) = &created
            && ["invalidContact", "invalidEmail", "unsupportedContact"]
                .contains(&error_type(problem))
            && !email.is_empty()
        {
            // The certificate comes first. A later step sets the address, and reports its error.
            email = "";
            created = self.create_account(email).await.or(created);
        }
        let (account, credentials) =
            created.map_err(|error| Failure::of_step("create an account", &error))?;
        Ok(AcmeAccount {
            directory: self.acme.directory.clone(),
            url: account.id().to_owned(),
            sealed_key: self.sealer.seal(credentials.private_key().secret_pkcs8_der())?,
            email: email.to_owned(),
        })
    }

    async fn create_account(&self, email: &str) -> Result<(Account, AccountCredentials), Error> {
        let Acme { directory, external_account, .. } = self.acme;
        let address = format!("mailto:{email}");
        let contact = if email.is_empty() { &[][..] } else { &[&*address] };
        let binding = external_account.as_ref();
        let binding =
            binding.map(|it| ExternalAccountKey::new(it.key_id.clone(), it.key.as_bytes()));
        let new =
            NewAccount { contact, terms_of_service_agreed: true, only_return_existing: false };
        let builder = Account::builder_with_http(Box::new(self.transport.clone()));
        builder.create(&new, directory.clone(), binding.as_ref()).await
    }

    /// Whether `problem` is about the account: a request that changes nothing gets it too. The type
    /// alone does not tell, since `unauthorized` also refuses hosts and `replaces`.
    pub(crate) async fn is_account_gone(&self, stored: &AcmeAccount, problem: &Problem) -> bool {
        let Ok(account) = self.account(Some(stored)).await else { return false };
        let Err(Error::Api(again)) = set_email(&account, &stored.email).await else { return false };
        // RFC 8555 §7.3.6 gives a deactivated account 401, and Boulder gives it 403.
        let is_explicit = again.status == Some(401) || error_type(&again) == "accountDoesNotExist";
        again.r#type == problem.r#type && (is_explicit || again.detail == problem.detail)
    }

    /// Reads the CA's directory for a stored account.
    pub(crate) async fn account(&self, stored: Option<&AcmeAccount>) -> Result<Account, Failure> {
        let stored = stored.ok_or_else(|| Failure::local("there is no account"))?;
        let key = self.sealer.unseal(&stored.sealed_key)?.into();
        let builder = Account::builder_with_http(Box::new(self.transport.clone()));
        let account = builder.from_parts(stored.url.clone(), key, stored.directory.clone()).await;
        account.map_err(|error| Failure::of_step("read the CA's directory", &error))
    }

    /// Applies the CA's renewal information (RFC 9773). Without an answer, the earlier time stays.
    pub(crate) async fn check_renewal(
        &self,
        account: Option<&AcmeAccount>,
        certificate: &mut AcmeCertificate,
    ) {
        let (info, check_in) = match self.renewal_info(account, certificate).await {
            Ok(Some((info, delay))) => (Some(info), delay.as_secs()),
            Ok(None) => (None, RECHECK_SECONDS),
            Err(Failure { message: error, .. }) => {
                log!(events::ACME_ADVICE_FAILED, error, "the certificate keeps its renewal time");
                (None, RECHECK_SECONDS / 6)
            }
        };
        let window = info.as_ref().map(|it| [it.suggested_window.start, it.suggested_window.end]);
        let window = window.map(|it| it.map(|it| u64::try_from(it.unix_timestamp()).unwrap_or(0)));
        let earlier = certificate.renew_at;
        set_renewal(certificate, window, check_in, self.now);
        if certificate.renew_at != earlier {
            let explanation =
                printable(&info.and_then(|it| it.explanation_url).unwrap_or_default());
            let renew_at = certificate.renew_at;
            log!(events::ACME_ADVISED, renew_at, explanation, "the CA has set the renewal time");
        }
    }

    /// The information, and the time until it is due again; `None` if the CA offers none.
    async fn renewal_info(
        &self,
        account: Option<&AcmeAccount>,
        certificate: &AcmeCertificate,
    ) -> Result<Option<(RenewalInfo, Duration)>, Failure> {
        let Some(id) = identifier(certificate) else { return Ok(None) };
        match self.account(account).await?.renewal_info(&id).await {
            Ok(info) => Ok(Some(info)),
            Err(Error::Unsupported(_)) => Ok(None),
            Err(error) => Err(Failure::of_step("read the renewal information", &error)),
        }
    }
}

async fn set_email(account: &Account, email: &str) -> Result<(), Error> {
    let address = format!("mailto:{email}");
    let contact = [&*address];
    account.update_contacts(if email.is_empty() { &[] } else { &contact }).await
}

/// The name of a certificate in renewal information and in `replaces`.
pub(crate) fn identifier(certificate: &AcmeCertificate) -> Option<CertificateIdentifier<'static>> {
    let leaf = CertificateDer::from(certificate.chain.first()?.as_slice());
    CertificateIdentifier::try_from(&leaf).ok().map(CertificateIdentifier::into_owned)
}
