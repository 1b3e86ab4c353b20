//! The cost of an uncached token, compared with the signature check alone.

use std::hint::black_box;

use anyhow::{Context as _, ensure};
use aws_lc_rs::signature::{ParsedPublicKey, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use prost::Message;
use serde::Serialize;
use tollgate_benches::clock::Stopwatch;
use tollgate_benches::method::code_of;
use tollgate_benches::spread::Spread;
use tollgate_proto::authorization::CheckRequest;
use tollgate_tests::issuer::Issuer;

use super::cases::unique_requests;
use super::in_process::AuthzFixture;

/// Its name for `--case`.
pub(crate) const NAME: &str = "jwt-cold";

/// Tokens in all; signing one takes as long as checking thirty.
const TOKENS: usize = 500;

/// Tokens of a reading: about a millisecond.
const TOKENS_PER_SAMPLE: usize = 50;

/// Readings of both.
const ROUNDS: usize = 300;

/// The target cost, as a multiple of the signature check.
const GOAL: f64 = 1.5;

/// The measured result.
#[derive(Debug, Serialize)]
pub(crate) struct ColdJwtResult {
    /// Of the quickest reading.
    pub(crate) nanos_per_decision: f64,
    /// The same of the library alone: RS256 with a key of 2048 bits that is parsed already.
    pub(crate) nanos_per_signature: f64,
    /// The first divided by the second, within each round.
    pub(crate) ratio_to_signature: Spread,
    pub(crate) goal_ratio: f64,
}

/// A token's signed bytes and their signature.
struct SignedMessage {
    message: Vec<u8>,
    signature: Vec<u8>,
}

/// Times the verification of uncached tokens, and of their signatures alone.
pub(crate) fn measure(service: &AuthzFixture, issuer: &Issuer) -> anyhow::Result<ColdJwtResult> {
    let requests = unique_requests(issuer, TOKENS)?;
    let signed = requests.iter().map(signed).collect::<anyhow::Result<Vec<_>>>()?;
    let key = key(issuer)?;
    let requests: Vec<_> = requests.iter().map(Message::encode_to_vec).collect();
    let response = service.response(requests.first().context("a request")?)?;
    ensure!(code_of(&response) == Code::Ok, "{response:?}");
    ensure!(signed.iter().all(|one| verify(&key, one)), "a signature is wrong");
    let (mut whole, mut raw) = (Vec::new(), Vec::new());
    for (requests, signed) in requests
        .chunks(TOKENS_PER_SAMPLE)
        .zip(signed.chunks(TOKENS_PER_SAMPLE))
        .cycle()
        .take(ROUNDS)
    {
        service.reload()?;
        whole.push(nanos(requests, |request| service.check(request)));
        raw.push(nanos(signed, |signed| verify(&key, signed)));
    }
    let least = |all: &[f64]| all.iter().copied().fold(f64::INFINITY, f64::min);
    Ok(ColdJwtResult {
        nanos_per_decision: least(&whole),
        nanos_per_signature: least(&raw),
        ratio_to_signature: Spread::from_values(
            whole.iter().zip(&raw).map(|(whole, raw)| whole / raw),
        ),
        goal_ratio: GOAL,
    })
}

fn nanos<T, R>(all: &[T], each: impl Fn(&T) -> R) -> f64 {
    let stopwatch = Stopwatch::start();
    for one in all {
        black_box(each(one));
    }
    stopwatch.elapsed().as_secs_f64() * 1e9 / all.len() as f64
}

fn verify(key: &ParsedPublicKey, signed: &SignedMessage) -> bool {
    key.verify_sig(&signed.message, &signed.signature).is_ok()
}

fn signed(request: &CheckRequest) -> anyhow::Result<SignedMessage> {
    let http = request.attributes.as_ref().and_then(|all| all.request.as_ref()?.http.as_ref());
    let credential = http.and_then(|http| http.headers.get("authorization")).context("a token")?;
    let token = credential.trim_start_matches("Bearer ");
    let (message, signature) = token.rsplit_once('.').context("a signature")?;
    Ok(SignedMessage { message: message.into(), signature: URL_SAFE_NO_PAD.decode(signature)? })
}

fn key(issuer: &Issuer) -> anyhow::Result<ParsedPublicKey> {
    let keys = issuer.keys()?;
    let part = |name: &str| {
        let text = keys["keys"][0][name].as_str().with_context(|| format!("no {name}"))?;
        anyhow::Ok(URL_SAFE_NO_PAD.decode(text)?)
    };
    let key = RsaPublicKeyComponents { n: part("n")?, e: part("e")? };
    Ok(key.to_parsed_public_key(&RSA_PKCS1_2048_8192_SHA256)?)
}
