//! Proxies of the environment, and mock ones on this machine.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::fetcher_tests::{Server, client_config, get, head, ok, resolve_to};
use super::*;

/// Variables of an environment.
fn proxies(set: &[(&str, &str)]) -> Proxies {
    Proxies::from_env(|name| {
        let found = set.iter().find(|(key, _)| *key == name);
        found.map(|(_, value)| (*value).to_owned())
    })
}

/// Whether a server is reached through a proxy.
fn is_proxied(no_proxy: &str, host: &str, port: u16) -> bool {
    proxies(&[("HTTPS_PROXY", "proxy:3128"), ("NO_PROXY", no_proxy)])
        .find(true, host, port)
        .is_some()
}

#[test]
fn no_proxy_hosts_bypass_proxy() {
    for (no_proxy, host) in [
        ("*", "idp.test"),
        ("idp.test", "idp.test"),
        ("idp.test", "IDP.test."),
        ("test", "a.idp.test"),
        (".idp.test", "a.idp.test"),
        (".idp.test", "idp.test"),
        ("*.idp.test", "a.idp.test"),
        ("other, idp.test", "idp.test"),
        ("other idp.test:443", "idp.test"),
        ("10.0.0.0/8", "10.1.2.3"),
        ("10.1.2.3", "10.1.2.3"),
        ("10.1.2.3:443", "10.1.2.3"),
        ("fd00::/8", "fd00::1"),
        ("::1", "::1"),
        ("[::1]:443", "::1"),
    ] {
        assert!(!is_proxied(no_proxy, host, 443), "{no_proxy} {host}");
    }
    for (no_proxy, host) in [
        ("", "idp.test"),
        (",", "idp.test"),
        ("idp.test", "notidp.test"),
        ("a.idp.test", "idp.test"),
        ("idp.test:8443", "idp.test"),
        ("idp.test:x", "idp.test"),
        ("10.0.0.0/8", "11.0.0.1"),
        ("10.0.0.0/8", "10.example"),
    ] {
        assert!(is_proxied(no_proxy, host, 443), "{no_proxy} {host}");
    }
}

#[test]
fn common_proxy_url_forms_parse() {
    let found = |text| proxies(&[("HTTPS_PROXY", text)]).find(true, "idp.test", 443).cloned();
    for (text, expected) in [
        ("proxy.test:3128", "http://proxy.test:3128"),
        ("http://proxy.test", "http://proxy.test:80"),
        ("HTTPS://proxy.test/", "https://proxy.test:443"),
        ("http://[::1]:3128", "http://[::1]:3128"),
        (" http://ann:p%40ss@proxy.test:3128 ", "http://proxy.test:3128"),
    ] {
        assert_eq!(found(text).unwrap().proxy.unwrap().origin.to_string(), expected);
    }
    for invalid in ["socks5://proxy.test:1080", "http://", "http://proxy.test:port", "http://a b:1"]
    {
        assert!(found(invalid).unwrap().proxy.is_err(), "{invalid}");
    }
    let proxy = found("http://ann:p%40ss@proxy.test").unwrap();
    assert!(!["ss@", "YW5u"].iter().any(|it| format!("{proxy:?}").contains(it)), "{proxy:?}");
    assert_eq!(proxy.proxy.unwrap().credentials.unwrap(), "Basic YW5uOnBAc3M=");

    assert!(found("").is_none() && found(" ").is_none());
    assert!(proxies(&[("HTTPS_PROXY", "a")]).find(false, "idp.test", 80).is_none());
    assert!(proxies(&[("http_proxy", "a")]).find(false, "idp.test", 80).is_some());
    let both = proxies(&[("https_proxy", "a"), ("HTTPS_PROXY", "b")]);
    assert_eq!(&*both.find(true, "idp.test", 443).unwrap().proxy.clone().unwrap().origin.host, "a");
}

/// A proxy on this machine that leads everybody to one server.
struct MockProxy {
    address: SocketAddr,
    heads: Arc<Mutex<Vec<String>>>,
    _tasks: JoinSet<()>,
}

impl MockProxy {
    async fn start(response: &'static str, server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let heads = Arc::new(Mutex::new(Vec::new()));
        let (recorded, mut tasks) = (Arc::clone(&heads), JoinSet::new());
        tasks.spawn(async move {
            let mut open = JoinSet::new();
            while let Ok((mut client, _)) = listener.accept().await {
                let recorded = Arc::clone(&recorded);
                open.spawn(async move {
                    let Some(request) = head(&mut client).await else { return };
                    let is_tunnel = request.starts_with("CONNECT ");
                    recorded.lock().push(request.clone());
                    let mut server = TcpStream::connect(server).await.unwrap();
                    if is_tunnel {
                        client.write_all(response.as_bytes()).await.unwrap();
                    } else {
                        server.write_all(request.as_bytes()).await.unwrap();
                    }
                    let _ = copy_bidirectional(&mut client, &mut server).await;
                });
            }
        });
        Self { address, heads, _tasks: tasks }
    }
}

const OPENED: &str = "HTTP/1.1 200 Connection established\r\n\r\n";

#[tokio::test]
async fn fetch_uses_environment_proxy() {
    for (is_tls, url, first) in [
        (true, "https://idp.test/keys", "CONNECT idp.test:443 HTTP/1.1\r\n"),
        (false, "http://idp.test/keys?a=b", "GET http://idp.test/keys?a=b HTTP/1.1\r\n"),
    ] {
        let server = Server::start(ok("", "{}"), is_tls).await;
        let proxy = MockProxy::start(OPENED, server.address).await;
        let named = format!("http://ann:secret@{}", proxy.address);
        let set = [("https_proxy", named.as_str()), ("HTTP_PROXY", named.as_str())];
        // The name need not resolve here; the proxy resolves it.
        let resolver = resolve_to(proxy.address);
        let policy = FetchPolicy { insecure_http: true, private_networks: false };
        let fetcher =
            HttpFetcher::with_resolver(&client_config(Some(&server.certificate)), policy, resolver);
        let fetcher = fetcher.with_proxies(proxies(&set));
        for _ in 0..2 {
            let url = url.parse().unwrap();
            let response = get(&fetcher, &url, 9).await.unwrap();
            assert_eq!(response.body(), "{}");
        }
        let heads = proxy.heads.lock();
        assert_eq!((heads.len(), server.connections()), (1, 1), "the way is kept, too");
        assert!(heads[0].starts_with(first), "{heads:?}");
        let credentials = "proxy-authorization: basic yw5uonnly3jlda==\r\n";
        assert!(heads[0].to_ascii_lowercase().contains(credentials), "{heads:?}");
    }
}

#[tokio::test]
async fn proxy_error_omits_password() {
    let server = Server::start(ok("", "{}"), true).await;
    let refused = "HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n";
    let proxy = MockProxy::start(refused, server.address).await;
    let at = format!("http://ann:secret@{}", proxy.address);
    for (named, words) in [
        (at.as_str(), vec!["HTTPS_PROXY", "403", "NO_PROXY"]),
        ("socks5://ann:secret@127.0.0.1:1", vec!["HTTPS_PROXY", "`http://`"]),
    ] {
        let resolver = resolve_to(proxy.address);
        let fetcher =
            HttpFetcher::with_resolver(&client_config(None), FetchPolicy::default(), resolver);
        let fetcher = fetcher.with_proxies(proxies(&[("HTTPS_PROXY", named)]));
        let url = "https://idp.test/keys".parse().unwrap();
        let error = get(&fetcher, &url, 9).await.unwrap_err();
        let text = error.to_string();
        assert_eq!(error.name(), "proxy");
        assert!(words.iter().all(|word| text.contains(word)) && !text.contains("secret"), "{text}");
    }
    assert_eq!(proxy.heads.lock().len(), 1);
}

/// J16: a proxy is no way around `private_networks`.
#[tokio::test]
async fn proxied_private_addresses_are_refused() {
    let server = Server::start(ok("", "{}"), true).await;
    let proxy = MockProxy::start(OPENED, server.address).await;
    let named = format!("http://{}", proxy.address);
    let resolver = resolve_to(proxy.address);
    let fetcher =
        HttpFetcher::with_resolver(&client_config(None), FetchPolicy::default(), resolver);
    let fetcher = fetcher.with_proxies(proxies(&[("HTTPS_PROXY", &named)]));
    for host in
        ["127.0.0.1", "[::1]", "10.0.0.1", "localhost", "a.localhost.", "127.1", "0x7f000001"]
    {
        let url = format!("https://{host}/keys").parse().unwrap();
        let error = get(&fetcher, &url, 9).await.unwrap_err();
        assert!(["address", "url"].contains(&error.name()), "{host}: {error}");
    }
    assert!(proxy.heads.lock().is_empty());
}
