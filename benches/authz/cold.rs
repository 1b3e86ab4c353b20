//! What a token costs that was never seen, beside the one thing that cannot be left out: checking its
//! signature.

use std::hint::black_box;

use anyhow::{Context as _, ensure};
use aws_lc_rs::signature::{ParsedPublicKey, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use serde::Serialize;
use tollgate_benches::clock::Stopwatch;
use tollgate_benches::method::code_of;
use tollgate_benches::spread::Spread;
use tollgate_proto::authorization::CheckRequest;
use tollgate_tests::issuer::Issuer;

use super::cases::strangers;
use super::in_process::Judge;

/// The name that `--case` knows it by.
pub(crate) const NAME: &str = "jwt-cold";

/// Tokens in all; signing one takes as long as checking thirty.
const TOKENS: usize = 500;

/// Tokens of a reading: about a millisecond.
const EACH: usize = 50;

/// Readings of both.
const ROUNDS: usize = 300;

/// What a new token may cost: so many times its signature alone.
const GOAL: f64 = 1.5;

/// What was found.
#[derive(Debug, Serialize)]
pub(crate) struct Cold {
    /// Of the quickest reading.
    pub(crate) nanos_per_decision: f64,
    /// The same of the library alone: RS256 with a key of 2048 bits that is parsed already.
    pub(crate) nanos_per_signature: f64,
    /// The first divided by the second, within each round.
    pub(crate) ratio_to_signature: Spread,
    pub(crate) goal_ratio: f64,
}

/// A token's signed bytes and their signature.
struct Signed {
    message: Vec<u8>,
    signature: Vec<u8>,
}

/// Judges tokens that are new each time, and checks the signatures of the same ones.
pub(crate) fn measure(judge: &Judge, issuer: &Issuer) -> anyhow::Result<Cold> {
    let requests = strangers(issuer, TOKENS)?;
    let signed = requests.iter().map(signed).collect::<anyhow::Result<Vec<_>>>()?;
    let key = key(issuer)?;
    let answer = requests.first().and_then(|first| judge.answer(first)).context("an answer")?;
    ensure!(code_of(&answer) == Code::Ok, "{answer:?}");
    ensure!(signed.iter().all(|one| is_right(&key, one)), "a signature is wrong");
    let (mut whole, mut raw) = (Vec::new(), Vec::new());
    for (requests, signed) in requests.chunks(EACH).zip(signed.chunks(EACH)).cycle().take(ROUNDS) {
        judge.forget()?;
        whole.push(nanos(requests, |request| judge.answer(request)));
        raw.push(nanos(signed, |signed| is_right(&key, signed)));
    }
    let least = |all: &[f64]| all.iter().copied().fold(f64::INFINITY, f64::min);
    Ok(Cold {
        nanos_per_decision: least(&whole),
        nanos_per_signature: least(&raw),
        ratio_to_signature: Spread::of(whole.iter().zip(&raw).map(|(whole, raw)| whole / raw)),
        goal_ratio: GOAL,
    })
}

fn nanos<T, R>(all: &[T], each: impl Fn(&T) -> R) -> f64 {
    let begun = Stopwatch::start();
    for one in all {
        black_box(each(one));
    }
    begun.passed().as_secs_f64() * 1e9 / all.len() as f64
}

fn is_right(key: &ParsedPublicKey, signed: &Signed) -> bool {
    key.verify_sig(&signed.message, &signed.signature).is_ok()
}

fn signed(request: &CheckRequest) -> anyhow::Result<Signed> {
    let http = request.attributes.as_ref().and_then(|all| all.request.as_ref()?.http.as_ref());
    let credential = http.and_then(|http| http.headers.get("authorization")).context("a token")?;
    let token = credential.trim_start_matches("Bearer ");
    let (message, signature) = token.rsplit_once('.').context("a signature")?;
    Ok(Signed { message: message.into(), signature: URL_SAFE_NO_PAD.decode(signature)? })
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
