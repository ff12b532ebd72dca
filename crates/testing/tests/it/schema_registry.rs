//! The schema registry of a test cluster.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use ottla_testing::Cluster;

const HANG_GUARD: Duration = Duration::from_secs(60);

fn connect(url: &str) -> std::io::Result<TcpStream> {
    TcpStream::connect(url.strip_prefix("http://").unwrap())
}

/// Returns the response, after retrying while the registry is unavailable.
fn call(url: &str, request: &str, body: &str) -> String {
    let started = Instant::now();
    loop {
        let (mut stream, mut response) = (connect(url).unwrap(), String::new());
        stream.set_read_timeout(Some(HANG_GUARD)).unwrap();
        let headers = "Host: localhost\r\nConnection: close\r\nContent-Type: application/json";
        let text = format!("{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(text.as_bytes()).unwrap();
        stream.read_to_string(&mut response).unwrap();
        if !response.starts_with("HTTP/1.1 5") || started.elapsed() > HANG_GUARD {
            return response;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn every_node_serves_the_schemas_and_its_port_ends_with_it() {
    assert_eq!(Cluster::start(1).unwrap().schema_registry_url(), None);
    let cluster = Cluster::builder().nodes(3).schema_registry().start().unwrap();
    let all = cluster.schema_registry_url().unwrap();
    let urls: Vec<&str> = all.split(',').collect();
    assert_eq!(cluster.node(2).unwrap().schema_registry_url().as_deref(), Some(urls[1]));
    let registered = call(urls[0], "POST /subjects/orders-value/versions", r#"{"schema":"\"long\""}"#);
    assert!(registered.contains(r#""id":1"#), "{registered}");

    cluster.kill(1).unwrap();
    assert!(connect(urls[0]).is_err(), "the port is still open");
    cluster.restart(1).unwrap();
    for url in &urls {
        let fetched = call(url, "GET /schemas/ids/1", "");
        assert!(fetched.starts_with("HTTP/1.1 200") && fetched.contains("long"), "{fetched}");
    }

    cluster.pause(3).unwrap();
    let mut waiting = connect(urls[2]).unwrap();
    waiting.write_all(b"GET /schemas/types HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    waiting.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    assert!(waiting.read(&mut [0]).is_err(), "a paused node has responded");
    cluster.resume(3).unwrap();
    waiting.set_read_timeout(Some(HANG_GUARD)).unwrap();
    assert_eq!(waiting.read(&mut [0]).unwrap(), 1);
}
