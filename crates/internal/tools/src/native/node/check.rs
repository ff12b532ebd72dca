//! `ottla node check`: requests a health check from a node's operations port.
//!
//! The port serves these checks over plain HTTP and without credentials, on secured nodes too.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use ottla_cli::stdio::without_controls;
use ottla_client::fetch_http;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// With `--wait`, the shortest time between two reports of why the check still fails.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The condition to check.
    check: Check,
    /// The node's operations port (ottla.ops.listener).
    #[arg(long, env = "OTTLA_OPS_URL", default_value = "http://127.0.0.1:8781", value_parser = authority)]
    url: String,
    /// Retry for up to this many seconds until the check passes.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Check {
    /// The process responds.
    Live,
    /// The node serves requests.
    Ready,
    /// The node is ready, and its replicas have caught up since it started.
    InSync,
    /// Stopping the node keeps every partition at min.insync.replicas, and the quorum at a majority.
    OkToStop,
}

impl Check {
    fn path(self) -> &'static str {
        match self {
            Check::Live => "/livez",
            Check::Ready => "/readyz",
            Check::InSync => "/insync",
            Check::OkToStop => "/ok-to-stop",
        }
    }
}

/// Returns the `host:port` of `http://host:port`. The scheme is optional.
fn authority(url: &str) -> Result<String, String> {
    if url.starts_with("https://") {
        return Err("use http://: the same port serves the checks without TLS".to_owned());
    }
    let authority = url.strip_prefix("http://").unwrap_or(url).trim_end_matches('/');
    match authority.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && !host.contains(['/', '@']) && port.parse::<u16>().is_ok() =>
        {
            Ok(authority.to_owned())
        }
        _ => Err("expected http://HOST:PORT without a path, as in http://127.0.0.1:8781".to_owned()),
    }
}

pub(super) async fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let deadline = Instant::now() + Duration::from_secs(arguments.wait.into());
    let mut reported = (Instant::now(), String::new());
    loop {
        let response = request(&arguments.url, arguments.check.path()).await;
        let (Ok((_, text)) | Err(text)) = &response;
        let text = without_controls(text.trim_end()).to_string();
        let has_passed = matches!(response, Ok((true, _)));
        if has_passed || Instant::now() >= deadline {
            response?;
            println!("{text}");
            return Ok(ExitCode::from(u8::from(!has_passed)));
        }
        if reported.0.elapsed() >= REPORT_INTERVAL && reported.1 != text {
            eprintln!("waiting: {text}");
            reported = (Instant::now(), text);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns whether the check passes, and the node's reasons.
async fn request(authority: &str, path: &str) -> Result<(bool, String), String> {
    let unreachable = |why: String| {
        format!(
            "no response from http://{authority}{path}: {why}\n    next: start the node, or give the address of its \
             operations port with --url (the node logs it at startup)"
        )
    };
    let addresses =
        tokio::net::lookup_host(authority).await.map_err(|error| unreachable(error.to_string()))?;
    let mut why = "the host has no address".to_owned();
    for address in addresses {
        match fetch_http(address, path, MAX_RESPONSE_BYTES, REQUEST_TIMEOUT).await {
            Ok((status @ (200 | 503), text)) => return Ok((status == 200, text)),
            Ok((status, _)) => {
                return Err(format!(
                    "http://{authority}{path} responded with HTTP status {status}\n    next: check that --url is the \
                     operations port of an Ottla node, and that its release has this check"
                ));
            }
            Err(error) => why = error.to_string(),
        }
    }
    Err(unreachable(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_must_be_a_host_and_a_port() {
        for (url, expected) in [("http://a:1/", "a:1"), ("a:1", "a:1"), ("http://[::1]:8781", "[::1]:8781")] {
            assert_eq!(authority(url).as_deref(), Ok(expected));
        }
        for url in [
            "",
            "http://a",
            "https://a:1",
            "ftp://a:1",
            "http://a:1/readyz",
            "http://u:p@a:1",
            ":1",
            "a:99999",
        ] {
            assert!(authority(url).is_err(), "{url}");
        }
    }
}
