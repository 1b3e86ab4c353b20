//! The cost of an uncached token, compared with the signature check alone.

use anyhow::{Context as _, ensure};
use aws_lc_rs::signature::{ParsedPublicKey, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use prost::Message;
use tollgate_proto::authorization::CheckRequest;
use tollgate_tests::issuer::Issuer;

use super::cases::unique_requests;
use super::in_process::AuthzFixture;
use crate::load::method::code_of;
use crate::load::report::{Report, Summary};
use crate::load::runner::mean_nanos;

/// The name for `--case`.
pub(crate) const NAME: &str = "jwt-cold";

/// Tokens in all; signing one takes as long as checking thirty.
const TOKENS: usize = 500;

/// Tokens of a reading: about a millisecond.
const TOKENS_PER_SAMPLE: usize = 50;

/// Readings of both.
const ROUNDS: usize = 300;

/// The target cost, as a multiple of the signature check.
const GOAL: f64 = 1.5;

/// A token's signed bytes and their signature.
struct SignedMessage {
    message: Vec<u8>,
    signature: Vec<u8>,
}

/// Times the verification of uncached tokens, and of their signatures alone: RS256 with a parsed
/// key of 2048 bits.
pub(crate) fn measure(
    service: &AuthzFixture,
    issuer: &Issuer,
    report: &mut Report,
) -> anyhow::Result<()> {
    let requests = unique_requests(issuer, TOKENS)?;
    let signed = requests.iter().map(signed).collect::<anyhow::Result<Vec<_>>>()?;
    let key = key(issuer)?;
    let requests: Vec<_> = requests.iter().map(Message::encode_to_vec).collect();
    let response = service.response(requests.first().context("a request")?)?;
    ensure!(code_of(&response) == Code::Ok, "{response:?}");
    ensure!(signed.iter().all(|one| verify(&key, one)), "a signature is wrong");
    let chunks = requests.chunks(TOKENS_PER_SAMPLE).zip(signed.chunks(TOKENS_PER_SAMPLE));
    for (requests, signed) in chunks.cycle().take(ROUNDS) {
        service.reload()?;
        let whole = mean_nanos(requests.iter(), |request| service.check(request));
        let raw = mean_nanos(signed.iter(), |signed| verify(&key, signed));
        report
            .row(NAME, &[])
            .add("ns/decision", whole, Summary::Min)
            .add("ns/signature alone", raw, Summary::Min)
            .add("÷ signature", whole / raw, Summary::AtMost(GOAL));
    }
    Ok(())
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
