//! The operations port: health checks, metrics, the console's API, and requests that it must reject.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::LIMIT;
use super::batch::{self, Batch, record};
use super::batches::of_zeros;
use super::cluster::nodes::{Nodes, Shape, Voters};
use crate::retry::retry;
use crate::server::{Server, Site, System, private_mib};
use crate::tally::Tally;
use crate::{frame, process};

/// A value that the console must display as text and never interpret as HTML.
const MARKUP: &str = "<script>alert(1)</script>";

/// Starts a node with four records in the topic `letters`, and returns it with its operations port.
pub fn node_with_records(name: &str) -> Result<(Server, u16)> {
    let site =
        Site::fresh(name)?.with("ottla.ops.listener", "127.0.0.1:0").with("ottla.audit.enable", "false");
    let server = Server::start(System::Ottla, &site)?;
    let port = logged_port(&server.log()).context("the log does not contain the operations port")?;
    let at = server.site.port;
    batch::create_topic(at, "letters", 1)?;
    batch::produce(at, "letters", &Batch::plain(3).bytes())?;
    batch::produce(at, "letters", &Batch::of(record(0, MARKUP.as_bytes()), 1).bytes())?;
    Ok((server, port))
}

pub fn run(tally: &mut Tally) -> Result<()> {
    let (server, port) = node_with_records("it-ops")?;
    let at = server.site.port;
    tally.check("/livez and /readyz of a running node", || health(port));
    tally.check("/metrics has the standard metric names and correct values", || metrics(port));
    tally.check("the API returns topics, partitions and records; HTML stays text", || api(port));
    tally.check("/api/watch streams the cluster state and then its changes", || watched(at, port));
    tally.check("the console is one page that loads nothing from elsewhere", || page(port));
    tally.check("foreign Host headers, cross-origin requests and writes are rejected", || strangers(port));
    tally.check("endless headers are rejected, and 40 idle connections block no other client", || {
        idlers(port)
    });
    tally.check("the record browser does not decompress a compression bomb", || bomb(&server, port));
    tally.check("/readyz reports a quorum that has not formed, and one that was lost", waiting);
    Ok(())
}

/// Returns the last operations port that the node logged.
pub fn logged_port(log: &str) -> Option<u16> {
    let line =
        log.lines().rev().find_map(|line| Some(line.split_once("metrics and health at http://")?.1))?;
    line.split_once('/')?.0.rsplit_once(':')?.1.parse().ok()
}

/// An HTTP response.
pub struct HttpResponse {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl HttpResponse {
    pub fn ok(self) -> Result<HttpResponse> {
        ensure!(self.status == 200, "{}: {}", self.status, self.body);
        Ok(self)
    }

    pub fn json(self) -> Result<Value> {
        let answer = self.ok()?;
        ensure!(answer.head.contains("content-type: application/json"), "{}", answer.head);
        serde_json::from_str(&answer.body).with_context(|| answer.body.clone())
    }
}

pub fn send(port: u16, request: &str) -> Result<HttpResponse> {
    let mut stream = frame::connect(port, LIMIT)?;
    stream.write_all(request.as_bytes())?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    let text = String::from_utf8(bytes)?;
    let (head, body) = text.split_once("\r\n\r\n").context("no end of the head")?;
    let status = head.split(' ').nth(1).context("no status")?.parse()?;
    Ok(HttpResponse { status, head: head.to_lowercase(), body: body.to_owned() })
}

pub fn get(port: u16, target: &str) -> Result<HttpResponse> {
    send(port, &format!("GET {target} HTTP/1.1\r\nHost: localhost:{port}\r\nConnection: close\r\n\r\n"))
}

fn health(port: u16) -> Result<()> {
    ensure!(get(port, "/livez")?.ok()?.body == "ok: node 1 RUNNING\n");
    let ready = get(port, "/readyz")?.ok()?.body;
    ensure!(ready.starts_with("ready\n"), "{ready}");
    ensure!(ready.contains("1 controller: no fault tolerance for metadata"), "{ready}");
    ensure!(get(port, "/v1/broker-state")?.ok()?.body == "3\n");
    let told = get(port, "/healthz?verbose")?.json()?;
    ensure!(told["is_ready"] == true && told["quorum"]["leader"] == 1, "{told}");
    Ok(())
}

/// Sums the series that have at least the labels in `selector`, such as `name{topic="t"}`. Without labels, it
/// selects only the series that has none.
pub fn metric(text: &str, selector: &str) -> Result<f64> {
    fn parts(series: &str) -> (&str, Vec<&str>) {
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        (name, labels.trim_end_matches('}').split_terminator(',').collect())
    }
    let (name, wanted) = parts(selector);
    let mut sum = None;
    for (series, value) in text.lines().filter_map(|line| line.rsplit_once(' ')) {
        let (found, labels) = parts(series);
        if found == name
            && labels.is_empty() == wanted.is_empty()
            && wanted.iter().all(|it| labels.contains(it))
        {
            *sum.get_or_insert(0.0) += value.parse::<f64>().with_context(|| series.to_owned())?;
        }
    }
    sum.with_context(|| format!("no {selector} in\n{text}"))
}

fn metrics(port: u16) -> Result<()> {
    let answer = get(port, "/metrics")?.ok()?;
    ensure!(answer.head.contains("text/plain; version=0.0.4"), "{}", answer.head);
    let text = answer.body;
    for (name, value) in [
        ("kafka_server_brokertopicmetrics_messagesin_total{topic=\"letters\"}", 4.0),
        ("kafka_server_replicamanager_leadercount", 1.0),
        ("kafka_server_replicamanager_underreplicatedpartitions", 0.0),
        ("kafka_controller_kafkacontroller_activecontrollercount", 1.0),
        ("kafka_controller_kafkacontroller_globaltopiccount", 1.0),
        ("kafka_server_raftmetrics_current_state{current_state=\"leader\"}", 1.0),
        ("kafka_log_log_logendoffset{topic=\"letters\",partition=\"0\"}", 4.0),
        ("kafka_topic_partition_current_offset{topic=\"letters\",partition=\"0\"}", 4.0),
        ("kafka_cluster_partition_insyncreplicascount{topic=\"letters\",partition=\"0\"}", 1.0),
        ("kafka_brokers", 1.0),
    ] {
        let found = metric(&text, name)?;
        ensure!(found == value, "{name} is {found}, not {value}");
    }
    // Creating the topic sends one or more empty Produce requests too.
    let produced =
        metric(&text, "kafka_server_brokertopicmetrics_totalproducerequests_total{topic=\"letters\"}")?;
    ensure!(produced >= 3.0, "{produced}");
    ensure!(metric(&text, "kafka_network_requestmetrics_requests_total{request=\"Produce\"}")? >= produced);
    ensure!(metric(&text, "process_resident_memory_bytes")? > 1e6);
    // Each metric family is declared only once.
    let mut families: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
    let all = families.len();
    families.sort_unstable();
    families.dedup();
    ensure!(families.len() == all && all > 40, "{all} families, {} of them different", families.len());
    Ok(())
}

fn api(port: u16) -> Result<()> {
    let topics = get(port, "/api/topics")?.json()?;
    ensure!(topics["topics"][0]["name"] == "letters" && topics["topics"][0]["records"] == 4, "{topics}");
    let topic = get(port, "/api/topics/letters")?.json()?;
    let first = &topic["partitions"][0];
    ensure!(first["leader"] == 1 && first["in_sync"] == serde_json::json!([1]), "{topic}");
    ensure!(first["first_offset"] == 0 && first["next_offset"] == 4, "{topic}");
    let seen = get(port, "/api/topics/letters/messages?limit=2&from=earliest")?.json()?;
    ensure!(seen["messages"].as_array().is_some_and(|all| all.len() == 2), "{seen}");
    let seen = get(port, "/api/topics/letters/messages?contains=alert")?.json()?;
    ensure!(seen["scanned"] == 4 && seen["matched"] == 1, "{seen}");
    ensure!(seen["messages"][0]["value"]["text"] == MARKUP && seen["messages"][0]["offset"] == 3, "{seen}");
    let configs = get(port, "/api/nodes/1/configs")?.json()?;
    ensure!(configs.as_array().is_some_and(|all| all.len() > 100), "{configs}");
    let overview = get(port, "/api/overview")?.json()?;
    ensure!(
        overview["cluster"]["health"] == "healthy" && overview["traffic"]["messages_in"] == 4,
        "{overview}"
    );
    ensure!(get(port, "/api/topics/none")?.status == 404);
    ensure!(get(port, "/api/topics/letters/messages?partition=7")?.status == 404);
    let wrong = get(port, "/api/topics/letters/messages?from=yesterday")?;
    ensure!(
        wrong.status == 400 && wrong.body.contains("invalid from=yesterday: use latest"),
        "{}",
        wrong.body
    );
    Ok(())
}

fn watched(at: u16, port: u16) -> Result<()> {
    let mut stream = frame::connect(port, LIMIT)?;
    stream.write_all(format!("GET /api/watch HTTP/1.1\r\nHost: localhost:{port}\r\n\r\n").as_bytes())?;
    let mut lines = BufReader::new(stream).lines();
    let mut told = |topic: &str| -> Result<()> {
        let word = format!("\"name\":\"{topic}\",\"partitions\":[{{\"index\":0,\"leader_id\":1,");
        while !lines.next().context("nothing more is told")??.contains(&word) {}
        Ok(())
    };
    told("letters")?;
    batch::create_topic(at, "later", 1)?;
    told("later")
}

/// The addresses in the console's files: XML namespaces, and the example of a schema registry's setting.
const NOT_LOADED: [&str; 4] = [
    "http://www.w3.org/2000/svg",
    "http://www.w3.org/1999/xhtml",
    "http://www.w3.org/1998/Math/MathML",
    "registry.url=http://localhost:8081",
];

/// Returns whether any file below `path` uses `innerHTML` or Preact's `dangerouslySetInnerHTML`.
fn sets_markup(path: &std::path::Path) -> Result<bool> {
    if path.is_file() {
        return Ok(std::fs::read_to_string(path)?.to_lowercase().contains("innerhtml"));
    }
    std::fs::read_dir(path)?.try_fold(false, |found, entry| Ok(found || sets_markup(&entry?.path())?))
}

fn page(port: u16) -> Result<()> {
    let page = get(port, "/")?.ok()?;
    ensure!(page.head.contains("text/html") && page.body.contains("<html"), "{}", page.head);
    ensure!(page.head.contains("default-src 'none'") && page.head.contains("nosniff"), "{}", page.head);
    for part in page.body.split(['"', '\'']).filter(|part| part.contains('/') && !part.contains(' ')) {
        if part.starts_with('/') && part.contains('.') {
            let loaded = get(port, part)?.ok()?;
            let text = NOT_LOADED.iter().fold(loaded.body, |text, address| text.replace(address, ""));
            ensure!(!text.contains("http://") && !text.contains("https://"), "{part} names another place");
            ensure!(!text.contains("eval("), "{part} runs text as code");
        }
    }
    // Preact itself can set markup, so the bundle cannot be searched for that. The sources can.
    ensure!(!sets_markup(&process::root().join("console/src"))?, "the console turns text into markup");
    ensure!(!page.body.contains("//"), "the page names another place");
    Ok(())
}

fn strangers(port: u16) -> Result<()> {
    let ask = |line: &str, headers: &str| {
        send(port, &format!("{line} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n"))
    };
    ensure!(
        ask("GET /api/topics", "Host: evil.example")?.status == 421,
        "a name that was made to point here"
    );
    ensure!(ask("GET /", &format!("Host: evil.example:{port}"))?.status == 421);
    let origin = format!("Host: localhost:{port}\r\nOrigin: http://evil.example");
    ensure!(ask("GET /api/topics", &origin)?.status == 403, "a page of another origin");
    ensure!(ask("POST /api/topics", &format!("Host: localhost:{port}"))?.status == 405);
    ensure!(ask("GET /metrics", "Host: node-1.monitoring")?.status == 200, "a scraper's name for it");
    ensure!(ask("GET /readyz", "Host: node-1.monitoring")?.status == 200);
    ensure!(ask("GET /metrics", "Host: evil.example\r\nAccept-Language: en")?.status == 421, "DNS rebinding");
    Ok(())
}

fn idlers(port: u16) -> Result<()> {
    let mut held: Vec<TcpStream> = Vec::new();
    for _ in 0..40 {
        held.push(frame::connect(port, LIMIT)?);
    }
    let mut endless = frame::connect(port, LIMIT)?;
    let line = format!("X-Long: {}\r\n", "x".repeat(1000));
    endless.write_all(b"GET /livez HTTP/1.1\r\n")?;
    let start = Instant::now();
    loop {
        // The server may reject the request during the write or after it.
        if endless.write_all(line.as_bytes()).is_err() {
            break;
        }
        endless.set_read_timeout(Some(Duration::from_millis(5)))?;
        match endless.read(&mut [0; 256]) {
            Ok(_) => break,
            Err(error)
                if matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut) => {}
            Err(_) => break,
        }
        ensure!(start.elapsed() < LIMIT, "a head without end is read on and on");
    }
    get(port, "/livez")?.ok()?;
    drop(held);
    Ok(())
}

fn bomb(server: &Server, port: u16) -> Result<()> {
    let at = server.site.port;
    batch::create_topic(at, "bombs", 1)?;
    let (code, _) = batch::produce(at, "bombs", &of_zeros(120_000_000))?;
    ensure!(code == 0, "the broker takes what it would take too much to look into, error {code}");
    let seen = get(port, "/api/topics/bombs/messages?from=earliest")?.json()?;
    ensure!(seen["troubles"].as_array().is_some_and(|all| !all.is_empty()), "{seen}");
    // Decompressed, the batch takes 114 MiB. The pages of the binary do not count: they depend on the build profile.
    let used = private_mib(server.pid())?;
    println!("      {used:.0} MiB of private memory");
    ensure!(used < 85.0, "the node holds {used:.0} MiB of private memory after browsing the topic");
    Ok(())
}

fn waiting() -> Result<()> {
    let mut nodes = Nodes::make(System::Ottla, "it-ops-waiting", Shape::Combined(2), Voters::Static)?;
    nodes.configure(1, &[("ottla.ops.listener", "127.0.0.1:0")])?;
    nodes.start(1)?;
    let start = Instant::now();
    let port = retry(LIMIT, 20, || {
        let log = nodes.node(1).log();
        logged_port(&log).with_context(|| format!("no port: {log}"))
    })?;
    let waits = "Waiting for controller quorum: 1 of 2 reachable, need 2. Missing: 2@localhost:";
    loop {
        // Until the port is open, the request fails.
        if let Ok(answer) = get(port, "/readyz") {
            ensure!(answer.status == 503, "ready without a quorum: {}", answer.body);
            if answer.body.contains(waits) {
                ensure!(
                    answer.body.contains("2 controllers tolerate no failure; use 1 or 3"),
                    "{}",
                    answer.body
                );
                break;
            }
        }
        if start.elapsed() > LIMIT {
            bail!("/readyz does not say `{waits}`:\n{}", nodes.node(1).log());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    ensure!(get(port, "/livez")?.ok()?.body.contains("STARTING"));
    ensure!(get(port, "/api/topics")?.status == 503);
    let overview = get(port, "/api/overview")?.json()?;
    ensure!(overview["error"].as_str().is_some_and(|error| error.contains("Waiting for")), "{overview}");
    nodes.start(2)?;
    nodes.ready()?;
    let start = Instant::now();
    loop {
        let answer = get(port, "/readyz")?;
        if answer.status == 200 && !answer.body.contains("Waiting") {
            break;
        }
        ensure!(start.elapsed() < LIMIT, "never ready, or it waits still: {}", answer.body);
        std::thread::sleep(Duration::from_millis(20));
    }
    nodes.kill(2)?;
    let start = Instant::now();
    loop {
        let answer = get(port, "/readyz")?;
        ensure!(answer.status == 200, "a broker serves what it leads: {}", answer.body);
        if answer.body.contains(&format!("note: {waits}")) {
            break;
        }
        ensure!(start.elapsed() < LIMIT, "the lost quorum is not told: {}", answer.body);
        std::thread::sleep(Duration::from_millis(20));
    }
    let overview = get(port, "/api/overview")?.json()?;
    ensure!(overview["cluster"]["health"] != "healthy", "{overview}");
    nodes.no_panic()
}
