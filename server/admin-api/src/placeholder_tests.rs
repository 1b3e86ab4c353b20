//! Tests that tell placeholders from real keys.

use proptest::prelude::*;

use super::*;

fn detect(text: &str) -> Option<String> {
    Placeholder::in_key(text).map(|found| found.excerpt.unwrap_or("?".into()).into_owned())
}

#[test]
fn common_template_forms_are_detected() {
    for (text, excerpt) in [
        ("$BACKEND_API_KEY", "$BACKEND_API_KEY"),
        ("$backend_key", "$backend_key"),
        ("${KEY}", "${KEY}"),
        ("sk-${KEY}-1", "${KEY}"),
        ("sk-$API_KEY-1", "$API_KEY"),
        ("${KEY:-hunter22}", "${KEY…"),
        ("${KEY-hunter}", "${KEY…"),
        (r#"${{ env "DECK_KEY" }}"#, r#"${{ env "DECK_KEY" }}"#),
        (r#"{{ env "KEY" | default "hunter" }}"#, r#"{{ env "KEY"…"#),
        ("{{.Values.key}}", "{{.Values.key}}"),
        ("$(API_KEY)", "$(API_KEY)"),
        ("<%= ENV['KEY'] %>", "<%…"),
        ("#{api_key}", "#{api_key}"),
        ("@@API_KEY@@", "@@API_KEY@@"),
        ("((api-key))", "((api-key))"),
        ("<your-key>", "<your-key>"),
        ("[API KEY]", "[API KEY]"),
        ("__API_KEY__", "__API_KEY__"),
        ("%API_KEY%", "%API_KEY%"),
        ("{vault://env/my-key}", "{vault://env/my-key}"),
        ("op://vault/item/key", "op://vault/item/key"),
        ("changeme", "changeme"),
        ("ChangeMe123", "ChangeMe123"),
        ("********", "?"),
        ("00000000", "?"),
        ("$a8f3kd93jd83kd", "?"),
    ] {
        assert_eq!(detect(text).as_deref(), Some(excerpt), "{text}");
    }
}

#[test]
fn filler_words_and_markers_are_detected() {
    let texts = "CHANGE_ME_PLEASE your-api-key-here YOUR_API_KEY replace-with-your-key \
        xxxxxxxx-xxxx placeholder undefined changeme-acme CHANGE_ME_ACME_KEY acme-ChangeMe your-acme-api-key yourStripeKey \
        YOUR_STRIPE_API_KEY YOUR_K8S_TOKEN_2 REPLACE_WITH_PARTNER_KEY insert-acme-key \
        acme-token-here sk_live_your_key_here sk_test_xxxxxxxxxxxx *****masked***** \
        <path:secret/data/acme#apikey> <acme-key#1> <<API_KEY>> $env:API_KEY sk-$env:key-1 \
        @API_KEY@ @api.key@ #API_KEY# ~API_KEY~ |API_KEY| __API_KEY ${API_KEY {{API_KEY} \
        sk-@API_KEY@-1 sk-%API_KEY%-1 sk-__API_KEY__-1 acme$TOKEN live$STRIPE_ACCOUNT-1 \
        ENV[API_KEY] %env(API_KEY)% process.env.apiKey $[variables.apiKey] STRIPE_API_KEY \
        vault:secret/data/acme#apikey arn:aws:secretsmanager:eu-west-1:1:secret:acme \
        {cipher}AQB3x7Kp2mL9 @Microsoft.KeyVault(SecretUri=https://acme.vault.azure.net/1) \
        /run/secrets/acme PASTE_HERE";
    for text in texts.split_whitespace() {
        assert!(detect(text).is_some(), "{text}");
    }
}

#[test]
fn lookalike_keys_are_accepted() {
    let texts = "k-0123456789abcdefghijklmnop $2b$12$KIXIDq0J0pTq3Xh9y2nJxe pa$$w0rd-a8Zf \
        cost$5-each-a8 a{b}c-82jd83jd 100%ab%20 <3-you-and-me-9 my-secret-key-1 \
        acme-production-key exchange-key-8f3a 2f1d6c1e-9b7a-4c43-8a0e-0d1a2b3c4d5e \
        eyJhbGciOiJIUzI1NiJ9.e30.abc example.org-9f8e7d6c5b4a Kx7$ABCD-f93kd P@ss$WORD#9981 \
        AB12$CD34EF a8f3$KD93JD83 pa$$W0RD9-xyz $2y$10$ABCDEFGH $apr1$abcdef$xyz123 \
        a8[[b]]c0d9e8f7 Qm((xY))12ab34 {a9f8a7b6-5d4e-4c3b-a2b1-000011112222} [ab12cd34] \
        ACME_KEY-9f8a7b6c5d4e LIVE_KEY_9F8A7B6C5D4E changeme-9f8a7b6c5d4e putty-key \
        exchange-metrics-key AKIAIOSFODNN7EXAMPLE";
    for text in texts.split_whitespace() {
        assert_eq!(detect(text), None, "{text}");
    }
}

proptest! {
    #[test]
    fn random_keys_are_keys(text in "[A-Za-z0-9_+/=.~-]{20,64}") {
        prop_assert_eq!(detect(&text), None);
    }

    #[test]
    fn random_keys_with_dollar_are_accepted(
        text in "[A-Za-z0-9#!&*-]{1,12}[A-Za-z0-9]\\$[A-Z0-9]{1,12}[#!&*-]?[A-Za-z0-9]{6,12}",
    ) {
        prop_assert_eq!(detect(&text), None);
    }

    #[test]
    fn generated_secrets_are_never_displayed(
        secret in "[g-z][0-9][a-z0-9]{10,20}",
        form in prop::sample::select(vec!["$S", "${K:-S}", "${S}", "<S>", "{{ S }}", "%S%", "v://S"]),
    ) {
        let text = form.replace('S', &secret);
        let excerpt = detect(&text);
        prop_assert!(excerpt.as_ref().is_some_and(|excerpt| !excerpt.contains(&secret)), "{:?}", excerpt);
    }

    #[test]
    fn arbitrary_text_never_panics(text in ".{0,40}") {
        detect(&text);
    }
}
