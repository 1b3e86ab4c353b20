//! oauth2-proxy before the edge, both configured as docs/guides/other-proxies.md says.

use std::fs;
use std::process::Command;

use anyhow::ensure;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::Probe;
use tollgate_tests::{http, tool, wait};

use super::oidc_provider::{Browser, OidcProvider, TIMEOUT};
use super::proxy_configs::doc_example;

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn oauth2_proxy_logs_a_browser_in() -> anyhow::Result<()> {
    let name = "auth::browser_login::oauth2_proxy_logs_a_browser_in";
    let Some(program) = tool::or_skip(name, "TOLLGATE_OAUTH2_PROXY") else { return Ok(()) };
    let (port, upstream) = (HeldPort::any()?, Upstream::start().await?);
    let (address, site) = (port.address()?, format!("http://{}", port.address()?));
    let started = OidcProvider::or_skip(name, &format!("{site}/oauth2/callback")).await?;
    let Some(issuer) = started else { return Ok(()) };
    let (url, behind) = (issuer.url(), upstream.address().to_string());
    let local = "audiences: [app], keys: {private_networks: true, insecure_http: true}";
    let changes = [
        ("https://idp.example.com", &*url),
        ("audiences: [app]", local),
        ("127.0.0.1:3000", &behind),
        ("rate: 100/min", "limit: 2, window: 365d"),
    ];
    let config = doc_example("auth: browsers", &changes)?;
    let sections = &config[config.find("providers:").unwrap_or(0)..];
    let node = Tollgate::builder()
        .edge("trusted_proxies: [127.0.0.1], client_address_from: x_forwarded_for")
        .sections(sections);
    let node = node.start().await?;
    let (edge, listen) = (node.edge_addr()?.to_string(), address.to_string());
    let changes = [
        // First, because another port may begin with these digits.
        ("127.0.0.1:4180", &*listen),
        ("https://idp.example.com", &url),
        ("https://app.example.com", &site),
        ("127.0.0.1:8000", &edge),
    ];
    fs::write(node.dir().join("proxy.cfg"), doc_example("oidc_issuer_url", &changes)?)?;
    let mut command = Command::new(program);
    command.args(["--config", "proxy.cfg", "--cookie-secure=false"]).current_dir(node.dir());
    command.env("OAUTH2_PROXY_CLIENT_SECRET", "secret");
    command.env("OAUTH2_PROXY_COOKIE_SECRET", "0123456789abcdef");
    let proxy = Process::start("oauth2-proxy", &mut command)?;
    let ready = wait::until("oauth2-proxy", TIMEOUT, async || {
        let response = http::get(address, "/ping", &[]).await;
        response.map_or_else(|_| Probe::NotYet(proxy.log_tail()), Probe::Ready)
    });
    ready.await?;
    let mut browser = Browser::default();
    browser.headers = vec![("x-user-id", "root"), ("x-user-email", "root@example.com")];
    for status in [200, 200, 429] {
        let response = browser.visit(&format!("{site}/orders")).await?;
        ensure!(response.status == status, "{response:?}\n{}", proxy.log_tail());
    }
    let head = upstream.take_last()?;
    let identity = ["x-user-id", "x-user-email"].map(|name| &head.headers[name]);
    assert_eq!(identity, ["ann", "ann@example.com"]);
    ensure!(!head.headers.contains_key("authorization"), "{head:?}");
    let direct = http::get(node.edge_addr()?, "/orders", &[("x-forwarded-user", "ann")]).await?;
    assert_eq!(direct.status, 401);
    Ok(())
}
