//! `CONNECT` tunnels through a proxy to a TLS server (RFC 9110 §9.3.6).

use http::HeaderValue;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tollgate_runtime::connect::Io;

/// Maximum size of the proxy's response head.
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// Asks a proxy for a connection to `authority`, a host and its port. From then on the stream is
/// the server's.
///
/// # Errors
/// A description of the proxy's failure.
pub(super) async fn open(
    stream: &mut impl Io,
    authority: &str,
    credentials: Option<&HeaderValue>,
) -> Result<(), String> {
    let mut request = format!("CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n").into_bytes();
    if let Some(credentials) = credentials {
        request.extend_from_slice(b"Proxy-Authorization: ");
        request.extend_from_slice(credentials.as_bytes());
        request.extend_from_slice(b"\r\n");
    }
    request.extend_from_slice(b"\r\n");
    let failed = |error: std::io::Error| format!("the proxy closed the connection: {error}");
    stream.write_all(&request).await.map_err(failed)?;
    stream.flush().await.map_err(failed)?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && !head.ends_with(b"\n\n") {
        if head.len() >= HEAD_BYTES_MAX {
            return Err(format!("the proxy's response headers exceed {HEAD_BYTES_MAX} bytes"));
        }
        // A server that speaks TLS waits for the client: until then nothing follows the head, and
        // what would is not read.
        head.push(stream.read_u8().await.map_err(failed)?);
    }
    check_status(&head)
}

/// Checks that the status line opens the tunnel.
fn check_status(head: &[u8]) -> Result<(), String> {
    let line = head.split(|byte| *byte == b'\r' || *byte == b'\n').next().unwrap_or_default();
    let mut words = line.splitn(3, |byte| *byte == b' ');
    let is_http = words.next().is_some_and(|version| version.starts_with(b"HTTP/1."));
    let status = words.next().and_then(|status| std::str::from_utf8(status).ok()?.parse().ok());
    match status.filter(|_| is_http) {
        Some(200..=299_u16) => Ok(()),
        Some(407) => Err("the proxy requires authentication (status 407); write its URL as \
             `http://NAME:PASSWORD@HOST:PORT`"
            .to_owned()),
        Some(status) => Err(format!(
            "the proxy responded with status {status}; to bypass the proxy, add the host to \
             `NO_PROXY`"
        )),
        None => Err("the proxy's response is not valid HTTP/1".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    async fn open_with_response(response: &[u8]) -> Result<(), String> {
        let (mut ours, mut theirs) = duplex(64 * 1024);
        theirs.write_all(response).await.unwrap();
        let opened = open(&mut ours, "idp.test:443", None).await;
        drop(ours);
        let mut request = String::new();
        theirs.read_to_string(&mut request).await.unwrap();
        assert_eq!(request, "CONNECT idp.test:443 HTTP/1.1\r\nHost: idp.test:443\r\n\r\n");
        opened
    }

    #[tokio::test]
    async fn only_2xx_opens_a_tunnel() {
        for good in [
            "HTTP/1.1 200 Connection established\r\n\r\n",
            "HTTP/1.0 200 OK\r\nVia: 1.0 proxy\r\n\r\n",
            "HTTP/1.1 204\r\n\r\n",
            "HTTP/1.1 200\n\n",
        ] {
            assert_eq!(open_with_response(good.as_bytes()).await, Ok(()), "{good}");
        }
        for (bad, words) in [
            ("HTTP/1.1 407 Proxy Authentication Required\r\n\r\n", "NAME:PASSWORD@"),
            ("HTTP/1.1 403 Forbidden\r\n\r\n", "NO_PROXY"),
            ("SSH-2.0-OpenSSH\r\n\r\n", "HTTP/1"),
            ("HTTP/2 200\r\n\r\n", "HTTP/1"),
            ("\r\n\r\n", "HTTP/1"),
            (&format!("HTTP/1.1 200 OK\r\n{}", "a: b\r\n".repeat(4_000)), "16384"),
        ] {
            let reason = open_with_response(bad.as_bytes()).await.unwrap_err();
            assert!(reason.contains(words), "{reason}");
        }
    }
}
