//! Providers, and what each says of a request.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_core::time::Wall;

use crate::api_key::Looked;
use crate::jwt::{self, Token};
use crate::{ApiKeys, Asked, Certificates, Invalid, Judged, Place, Shown, Tried, Voucher};

/// Somebody who vouches for clients.
pub struct Provider {
    /// Its name in the configuration.
    pub name: Arc<str>,
    /// How it knows them.
    pub by: By,
}

/// How a provider knows clients.
#[expect(clippy::large_enum_variant, reason = "there are a few of them, and none moves")]
pub enum By {
    /// By a token that they show.
    Token {
        /// Where it may stand.
        places: Vec<Place>,
        /// Whether the upstream gets it, too.
        is_forwarded: bool,
        /// Who judges it.
        verifier: jwt::Provider,
    },
    /// By a key that they were given.
    ApiKey {
        /// Where it may stand.
        places: Vec<Place>,
        /// Whether the upstream gets it, too.
        is_forwarded: bool,
        /// Who knows the keys.
        keys: ApiKeys,
    },
    /// By their certificates.
    Certificate {
        /// Who judges them.
        certificates: Certificates,
        /// Proxies that may tell of them in headers.
        vouchers: Vec<Voucher>,
    },
}

/// What one provider says.
pub(super) struct Said<'a> {
    pub(super) judged: Judged,
    /// The credential that it looked at.
    shown: Option<Cow<'a, str>>,
    /// That one is somebody else's, as far as this provider knows.
    is_foreign: bool,
    /// It was judged as an API key and does not count, even if another provider's verdict on it
    /// prevails.
    pub(super) is_wrong_key: bool,
    /// What carried the credential.
    carrier: Option<Shown<'a>>,
    /// Whether the upstream gets that, too.
    is_forwarded: bool,
}

impl<'a> Said<'a> {
    /// The same of a provider that is gone: what it looked at counts no more.
    pub(super) fn refused(mut self) -> Self {
        if self.judged.tried != Tried::Missing {
            self.judged.tried = Tried::Invalid(Invalid::Refused("provider_gone"));
        }
        self
    }

    fn new(tried: Tried) -> Self {
        let is_wrong_key = matches!(tried, Tried::Invalid(Invalid::Key(_)));
        let judged = Judged { tried, is_ambient: false };
        Self {
            judged,
            shown: None,
            is_foreign: false,
            is_wrong_key,
            carrier: None,
            is_forwarded: false,
        }
    }

    fn of(found: Found<'a>, tried: Tried, is_foreign: bool) -> Self {
        let (text, carrier) = found;
        Self { shown: Some(text), is_foreign, carrier, ..Self::new(tried) }
    }
}

impl Provider {
    /// What it says of a request.
    pub(super) async fn say<'a>(&'a self, asked: &Asked<'a>, now: Wall) -> Said<'a> {
        match &self.by {
            By::Certificate { certificates, vouchers } => {
                let is_believed = !certificates.is_in_header()
                    || vouchers.iter().any(|voucher| voucher.has_sent(asked));
                // What others write into the header is no certificate, and not the upstream's matter either.
                let tried = if is_believed { certificates.identify(asked) } else { Tried::Missing };
                Said {
                    judged: Judged { tried, is_ambient: true },
                    carrier: certificates.header().map(Shown::Header),
                    is_forwarded: is_believed && certificates.is_forwarded(),
                    ..Said::new(Tried::Missing)
                }
            }
            By::Token { places, is_forwarded, verifier } => match find(places, asked) {
                Ok(found) => {
                    let (tried, is_foreign) = verify(verifier, &found.0, now).await;
                    Said { is_forwarded: *is_forwarded, ..Said::of(found, tried, is_foreign) }
                }
                Err(tried) => Said::new(tried),
            },
            By::ApiKey { places, is_forwarded, keys } => match find(places, asked) {
                Ok(found) => {
                    let Looked { tried, is_foreign } = keys.identify(&found.0, now);
                    Said { is_forwarded: *is_forwarded, ..Said::of(found, tried, is_foreign) }
                }
                Err(tried) => Said::new(tried),
            },
        }
    }

    /// Headers in which it finds credentials, in lower case.
    pub(super) fn headers(&self) -> Vec<&str> {
        match &self.by {
            By::Certificate { certificates, .. } => certificates.header().into_iter().collect(),
            By::Token { places, .. } | By::ApiKey { places, .. } => {
                places.iter().filter_map(Place::header).collect()
            }
        }
    }
}

/// What carried credentials that the upstream is not to see. Where several providers have looked at one, the
/// one that knows it decides.
pub(super) fn hidden<'a>(said: &[Said<'a>]) -> Vec<Shown<'a>> {
    let is_passed_on = |carrier: Shown<'_>| {
        let decides = |one: &Said<'_>| matches!(one.judged.tried, Tried::Known(_));
        said.iter().any(|one| one.is_forwarded && one.carrier == Some(carrier) && decides(one))
    };
    let carriers = said.iter().filter(|one| !one.is_forwarded).filter_map(|one| one.carrier);
    carriers.filter(|carrier| !is_passed_on(*carrier)).collect()
}

/// A credential, and what carries it.
type Found<'a> = (Cow<'a, str>, Option<Shown<'a>>);

/// The one credential that stands in these places, or what it comes to that there is none.
fn find<'a>(places: &'a [Place], asked: &Asked<'a>) -> Result<Found<'a>, Tried> {
    let mut found = None;
    for place in places {
        if let Some(text) = place.find(asked).map_err(Tried::Invalid)? {
            if found.is_some() {
                return Err(Tried::Invalid(Invalid::Malformed("several_credentials")));
            }
            found = Some((text, place.shown(asked)));
        }
    }
    found.ok_or(Tried::Missing)
}

/// What the issuer's provider says of a token, and whether it is another issuer's.
async fn verify(verifier: &jwt::Provider, text: &str, now: Wall) -> (Tried, bool) {
    let token = match Token::new(text.as_bytes()) {
        Ok(token) => token,
        Err(refused) => return (Tried::Invalid(refused.into()), false),
    };
    let tried = match verifier.verify(&token, now).await {
        jwt::Judged::Verified(verified) => Tried::Known(Arc::clone(verified.identity())),
        jwt::Judged::Refused(refused) => Tried::Invalid(refused.into()),
        jwt::Judged::Unavailable(unavailable) => Tried::Unavailable(unavailable),
        jwt::Judged::Foreign => return (Tried::Missing, true),
    };
    (tried, false)
}

/// Several providers may look at one credential, which is only one: the one that knows it speaks for it, or
/// else the one that can say least against it; for the others it was not shown. Whoever takes it for somebody
/// else's has nothing to say, and what all take for that is nobody's, and does not count.
pub(super) fn settle(said: &mut [Said<'_>]) {
    for at in 0..said.len() {
        let Some(own) = said.get(at).filter(|own| own.shown.is_some()) else { continue };
        let mut others =
            said.iter().enumerate().filter(|(other, one)| *other != at && one.shown == own.shown);
        let (rank, is_foreign) = (rank(own), own.is_foreign);
        let is_spoken_for = others.any(|(other, one)| {
            let theirs = self::rank(one);
            theirs > rank || theirs == rank && other < at && !is_foreign
        });
        let Some(own) = said.get_mut(at) else { continue };
        match (is_spoken_for, is_foreign) {
            (true, _) => own.judged.tried = Tried::Missing,
            (false, true) => {
                if matches!(own.judged.tried, Tried::Missing) {
                    own.judged.tried = Tried::Invalid(jwt::Refused::Foreign.into());
                }
                // From here on this one speaks for it.
                own.is_foreign = false;
            }
            (false, false) => {}
        }
    }
}

/// The greater, the more it says for a credential.
const fn rank(said: &Said<'_>) -> u8 {
    match &said.judged.tried {
        _ if said.is_foreign => 0,
        Tried::Missing => 0,
        Tried::Invalid(_) => 1,
        Tried::Unavailable(_) => 2,
        Tried::Known(_) => 3,
    }
}
