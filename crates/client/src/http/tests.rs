//! Requests to scripted servers on loopback.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::*;

const OK: &str = "200 OK\r\ncontent-length: 2\r\n\r\n{}";

/// Sends one response on each connection, and returns the heads of the requests.
async fn server(responses: &[&str]) -> (SocketAddr, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let responses: Vec<String> = responses.iter().map(|response| format!("HTTP/1.1 {response}")).collect();
    let task = tokio::spawn(async move {
        let mut heads = Vec::new();
        for response in responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            heads.push(String::from_utf8(head).unwrap());
            _ = stream.write_all(response.as_bytes()).await;
            _ = stream.shutdown().await;
            _ = stream.read_to_end(&mut Vec::new()).await;
        }
        heads
    });
    (address, task)
}

fn site(url: &str) -> Result<HttpEndpoint, String> {
    HttpEndpoint::with_proxies(url, &|_| None, Proxies::default())
}

fn moved(to: &str) -> String {
    format!("307 Moved\r\nlocation: {to}\r\ncontent-length: 0\r\n\r\n")
}

#[tokio::test]
async fn errors_do_not_quote_secrets() {
    let (address, server) =
        server(&[OK, "401 No\r\ncontent-length: 6\r\n\r\nsecret", "nonsense\r\n\r\n"]).await;
    let site = site(&format!("http://{address}/token?key=hush")).unwrap();
    assert_eq!(site.fetch().await.as_deref(), Ok("{}"));
    let error = site.post_form("Basic c2VjcmV0", "a=b").await.unwrap_err().to_string();
    assert!(error.contains("401") && !error.contains("secret") && !error.contains("hush"), "{error}");
    let error = site.fetch().await.unwrap_err().to_string();
    assert!(!error.contains("hush"), "{error}");
    let heads = server.await.unwrap();
    assert!(heads[0].starts_with("GET /token?key=hush HTTP/1.1") && heads[1].contains("Basic c2VjcmV0"));
}

#[test]
fn unusable_urls_are_rejected() {
    for url in ["ftp://a/b", "token", "http://", "http://user:pass@host/", "file:///keys.json"] {
        let error = site(url).unwrap_err();
        assert!(!error.contains("pass@"), "{error}");
    }
}

#[tokio::test]
async fn redirects_are_followed_up_to_a_limit() {
    let (other, _) = server(&[OK]).await;
    let (first, server_task) = server(&[&moved("../b"), &moved(&format!("http://{other}/keys"))]).await;
    assert_eq!(site(&format!("http://{first}/x/a")).unwrap().fetch().await.as_deref(), Ok("{}"));
    assert!(server_task.await.unwrap()[1].starts_with("GET /b "));
    let (circle, _) = server(&[moved("/").as_str(); MAX_REDIRECTS + 1]).await;
    let error = site(&format!("http://{circle}/")).unwrap().fetch().await.unwrap_err().to_string();
    assert!(error.contains("more than 20 redirects"), "{error}");
}

#[test]
fn redirects_keep_encryption_and_credentials() {
    let from = Url::parse("https://issuer.test/a").unwrap();
    assert!(redirect(&from, "/b", true).is_ok() && redirect(&from, "https://other.test/", false).is_ok());
    for (location, has_credentials) in [
        ("http://issuer.test/a", false),
        ("file:///keys.json", false),
        ("https://other.test/a", true),
        ("https://issuer.test:8443/a", true),
    ] {
        assert!(redirect(&from, location, has_credentials).is_err(), "{location}");
    }
}

#[tokio::test]
async fn an_oversized_response_is_rejected() {
    let huge = format!("200 OK\r\n\r\n{}", " ".repeat(MAX_RESPONSE_BYTES + 1));
    let chunked = "503 No\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n";
    let (address, _) = server(&[&huge, chunked, chunked]).await;
    let error = site(&format!("http://{address}/")).unwrap().fetch().await.unwrap_err().to_string();
    assert!(error.contains("larger than"), "{error}");
    let deadline = Duration::from_secs(60);
    assert_eq!(fetch_http(address, "/", 3, deadline).await, Ok((503, "abc".to_owned())));
    assert!(fetch_http(address, "/", 2, deadline).await.is_err());
}

#[tokio::test]
async fn requests_go_through_the_proxy() {
    let (proxy, server) = server(&[&moved("http://other.test/keys"), OK, "403 No\r\n\r\n"]).await;
    let options =
        format!("-DproxyHost=127.0.0.1 -DproxyPort={} -DproxyUser=me -DproxyPassword=p@%41", proxy.port());
    let site = |url| {
        let proxies = Proxies::read(&|name| (name == "KAFKA_OPTS").then(|| options.clone())).unwrap();
        HttpEndpoint::with_proxies(url, &|_| None, proxies).unwrap()
    };
    assert_eq!(site("http://issuer.test/keys").fetch().await.as_deref(), Ok("{}"));
    let error = site("https://issuer.test/keys").fetch().await.unwrap_err().to_string();
    assert!(error.contains(&format!("through the proxy http://{proxy}/")), "{error}");
    let heads = server.await.unwrap();
    let starts = ["GET http://issuer.test/keys ", "GET http://other.test/keys ", "CONNECT issuer.test:443 "];
    for (head, start) in heads.iter().zip(starts) {
        assert!(head.starts_with(start) && head.contains(&crate::security::basic("me", "p@%41")), "{head}");
    }
}
