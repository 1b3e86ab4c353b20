//! The npm package `oidc-provider` as an issuer, and a browser that logs in there.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::process::Process;
use tollgate_tests::tool;

/// Starting Node or Python included, on a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// The secret of the client `tollgate`.
pub(super) const SECRET: &str = "a+b %2F:c";

/// A redirect URI at which [`Browser`] stops.
pub(super) const NOWHERE: &str = "http://app.example/callback";

/// `app:secret`.
const APP: (&str, &str) = ("authorization", "Basic YXBwOnNlY3JldA==");
const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");

pub(super) struct OidcProvider {
    pub(super) process: Process,
    address: SocketAddr,
}

pub(super) fn program(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("suites/auth/programs").join(name)
}

impl OidcProvider {
    /// Without the package, records the test `name` as skipped.
    pub(super) async fn or_skip(name: &str, redirect_uri: &str) -> anyhow::Result<Option<Self>> {
        let Some(modules) = tool::or_skip(name, "TOLLGATE_NODE_MODULES") else { return Ok(None) };
        let mut node = Command::new("node");
        node.arg(program("issuer.cjs")).arg(redirect_uri).env("NODE_PATH", modules);
        let mut process = Process::start("oidc-provider", &mut node)?;
        Ok(Some(Self { address: process.wait_port(TIMEOUT).await?, process }))
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// A provider's `introspection` for this issuer, whose secret is in the file `idp.secret`.
    pub(super) fn introspection(&self, keys: &str) -> String {
        format!(
            "introspection: {{issuer: '{}', client: {{id: tollgate, secret: '${{file:idp.secret}}'}}, \
             private_networks: true, insecure_http: true, {keys}}}",
            self.url()
        )
    }

    /// Posts a form as the client `app`.
    pub(super) async fn post(&self, path: &str, form: String) -> anyhow::Result<Value> {
        let response = http::post(self.address, path, &[APP, FORM], form).await?;
        ensure!(response.status == 200, "{response:?}\n{}", self.process.log_tail());
        Ok(serde_json::from_slice(&response.body).unwrap_or_default())
    }

    /// An access token of the client `app` itself.
    pub(super) async fn client_token(&self, resource: &str) -> anyhow::Result<String> {
        let form = format!("grant_type=client_credentials&scope=read&resource={resource}");
        let tokens = self.post("/token", form).await?;
        Ok(tokens["access_token"].as_str().context("no token")?.to_owned())
    }

    /// The access, refresh and ID token of the user `ann`.
    pub(super) async fn user_tokens(&self, resource: &str) -> anyhow::Result<[String; 3]> {
        let query =
            format!("client_id=app&response_type=code&scope=openid+read&resource={resource}");
        let start = format!("{}/auth?{query}&redirect_uri={NOWHERE}", self.url());
        let last = Browser::default().visit(&start).await?;
        let code = last.header("location").and_then(|url| url.split(['=', '&']).nth(1));
        let code = code.with_context(|| format!("{last:?}"))?;
        let form = format!("grant_type=authorization_code&code={code}&redirect_uri={NOWHERE}");
        let tokens = self.post("/token", form).await?;
        let token = |name| tokens[name].as_str().map(str::to_owned).context(name);
        Ok([token("access_token")?, token("refresh_token")?, token("id_token")?])
    }

    /// The introspection requests so far.
    pub(super) async fn calls(&self) -> anyhow::Result<u64> {
        Ok(http::get(self.address, "/introspections", &[]).await?.text().parse()?)
    }
}

/// Follows redirects on loopback, with one cookie jar for all ports.
#[derive(Default)]
pub(super) struct Browser {
    cookies: BTreeMap<String, String>,
    /// Further headers of every request.
    pub(super) headers: Vec<(&'static str, &'static str)>,
}

impl Browser {
    /// The first response that is no redirect, or one to [`NOWHERE`].
    pub(super) async fn visit(&mut self, url: &str) -> anyhow::Result<HttpResponse> {
        let mut url = url.to_owned();
        for _ in 0..10 {
            let rest = url.strip_prefix("http://").context("not an HTTP URL")?;
            let (host, path) = rest.split_at(rest.find('/').context("no path")?);
            let jar: Vec<_> =
                self.cookies.iter().map(|(name, it)| format!("{name}={it}")).collect();
            let jar = jar.join("; ");
            let headers = [&[("cookie", &*jar)], &*self.headers].concat();
            let response = http::get(host.parse()?, path, &headers).await?;
            for cookie in response.headers.get_all("set-cookie") {
                let pair = cookie.to_str()?.split(';').next().and_then(|it| it.split_once('='));
                self.cookies.extend(pair.map(|(name, value)| (name.to_owned(), value.to_owned())));
            }
            url = match response.header("location") {
                Some(path) if path.starts_with('/') => format!("http://{host}{path}"),
                Some(next) if !next.starts_with(NOWHERE) => next.to_owned(),
                _ => return Ok(response),
            };
        }
        bail!("too many redirects, the last to {url}")
    }
}
