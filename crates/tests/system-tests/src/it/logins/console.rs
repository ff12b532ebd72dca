//! Console authentication over HTTP, as browsers and scripts use it, and over gRPC.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::LIMIT;
use crate::it::grpc;
use crate::it::ops::{HttpResponse, send};
use crate::process;
use crate::server::System;

fn ask(port: u16, what: &str, headers: &[&str]) -> Result<HttpResponse> {
    let more: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let head = format!("{what} HTTP/1.1\r\nHost: localhost:{port}\r\nConnection: close\r\n{more}\r\n");
    send(port, &head)
}

/// Checks that only an authorized user can reset a group's offsets.
fn moved(console: u16, port: u16, admin: &str, [boss, alice, session]: [&str; 3]) -> Result<()> {
    let mut make = System::Ottla.program("group")?;
    make.args(["reset", "payers", "--to", "latest", "-t", "payroll", "-t", "greetings"]);
    make.args(["-b", &format!("localhost:{port}"), "--command-config", admin]);
    process::checked(&mut make, LIMIT)?;
    let path = "POST /api/groups/payers/offsets?to=earliest";
    let own = "X-Ottla-Console: 1";
    for (more, headers, status) in [
        ("", &[own][..], 401),
        ("", &[boss], 403),
        ("", &[boss, own, "Origin: http://evil.example"], 403),
        // Alice must not learn that the topic exists.
        ("&topic=payroll", &[session, own], 404),
        ("&topic=payroll", &[alice, own], 404),
    ] {
        let answer = ask(console, &format!("{path}{more}"), headers)?;
        ensure!(answer.status == status, "{headers:?}: {} {}", answer.status, answer.body);
    }
    let standing = || ask(console, "GET /api/groups/payers", &[boss]).map(|answer| answer.body);
    let (before, would) = (standing()?, ask(console, &format!("{path}&dry_run=yes"), &[boss, own])?);
    ensure!(would.status == 200 && would.body.contains("\"done\":false"), "{}", would.body);
    ensure!(
        standing()? == before && would.body.contains("payroll"),
        "a dry run moves nothing: {}",
        would.body
    );
    let done = ask(console, path, &[session, own])?;
    ensure!(done.status == 200 && done.body.contains("\"done\":true"), "{}", done.body);
    ensure!(!done.body.contains("payroll") && standing()? != before, "{}", done.body);
    Ok(())
}

/// Creates a topic that alice cannot access, and returns the console's port.
fn prepare(screen: &str, data: &Path, port: u16) -> Result<u16> {
    let line = screen.lines().find(|line| line.trim_start().starts_with("console")).context("no console")?;
    let console: u16 = line.trim().trim_end_matches('/').rsplit_once(':').context("its port")?.1.parse()?;
    let admin = data.join("secrets/admin.properties").display().to_string();
    let mut create = System::Ottla.program("kafka-topics")?;
    create.args(["--bootstrap-server", &format!("localhost:{port}"), "--command-config", &admin]);
    process::checked(create.args(["--create", "--topic", "payroll"]), LIMIT)?;
    Ok(console)
}

pub(super) fn run(screen: &str, data: &Path, port: u16) -> Result<()> {
    let console = prepare(screen, data, port)?;
    let admin = data.join("secrets/admin.properties").display().to_string();
    let passwords = std::fs::read_to_string(data.join("secrets/users.properties"))?;
    let login = |user: &str| -> Result<String> {
        let known = passwords.lines().find_map(|line| line.strip_prefix(&format!("{user}=")));
        Ok(format!("{user}:{}", known.context("a user")?))
    };
    let basic = |user: &str| -> Result<String> {
        Ok(format!("Authorization: Basic {}", STANDARD.encode(login(user)?)))
    };
    let wrong = format!("Authorization: Basic {}", STANDARD.encode(b"alice:guess"));

    // An unauthenticated client gets the login page and no cluster data.
    ensure!(ask(console, "GET /", &[])?.status == 200);
    for path in ["/api/topics", "/api/overview", "/api/watch", "/metrics", "/api/topics/greetings/messages"] {
        let answer = ask(console, &format!("GET {path}"), &[])?;
        ensure!(
            answer.status == 401 && answer.head.contains("www-authenticate: basic"),
            "{path}: {}",
            answer.status
        );
        ensure!(!answer.body.contains("greetings"), "{path}: {}", answer.body);
    }
    ensure!(ask(console, "GET /readyz", &[])?.status == 200, "probes have no password");
    ensure!(ask(console, "POST /login", &[&wrong])?.status == 401);
    let alice = basic("alice")?;
    let foreign = ask(console, "POST /login", &[&alice, "Origin: http://evil.example"])?;
    ensure!(foreign.status == 403, "a page from elsewhere logs in: {}", foreign.status);
    let origin = format!("Origin: http://localhost:{console}");
    let entered = ask(console, "POST /login", &[&alice, &origin, "X-Ottla-Console: 1"])?;
    ensure!(entered.status == 204, "{}: {}", entered.status, entered.body);
    let cookie =
        entered.head.lines().find_map(|line| line.strip_prefix("set-cookie: ")).context("no cookie")?;
    ensure!(cookie.contains("; httponly") && cookie.contains("; samesite=strict"), "{cookie}");
    let session = format!("Cookie: {}", cookie.split(';').next().unwrap_or_default());

    // Alice sees her own topics and no sign of the others.
    for who in [&session, &alice] {
        let topics = ask(console, "GET /api/topics", &[who])?;
        ensure!(topics.body.contains("greetings") && !topics.body.contains("payroll"), "{}", topics.body);
        let hidden = ask(console, "GET /api/topics/payroll/messages", &[who])?;
        ensure!([403, 404].contains(&hidden.status), "{}: {}", hidden.status, hidden.body);
        let seen = ask(console, "GET /api/topics/greetings/messages", &[who])?;
        ensure!(seen.status == 200 && seen.body.contains("hello from"), "{}", seen.body);
        let figures = ask(console, "GET /metrics", &[who])?;
        ensure!(
            figures.body.contains("topic=\"greetings\"") && !figures.body.contains("payroll"),
            "{}",
            figures.body
        );
        let overview = ask(console, "GET /api/overview", &[who])?;
        ensure!(
            overview.body.contains("\"user\":\"alice\"") && !overview.body.contains("payroll"),
            "{}",
            overview.body
        );
    }
    let all = ask(console, "GET /api/topics", &[&basic("admin")?])?;
    ensure!(all.body.contains("payroll"), "{}", all.body);
    moved(console, port, &admin, [&basic("admin")?, &alice, &session])?;
    ensure!(ask(console, "POST /logout", &[&session])?.status == 204);
    ensure!(
        ask(console, "GET /api/topics", &[&session])?.status == 401,
        "the session is still valid after logout"
    );

    let ca = data.join("secrets/ca.pem");
    let topics = ("greetings", "payroll");
    grpc::secured(console, &ca, [&login("alice")?, &login("admin")?], topics).context("gRPC")?;

    // Repeated failed logins are rate limited. The delay doubles, so it soon exceeds any pause between two guesses.
    let mut guesses = (0..20).map(|_| ask(console, "POST /login", &[&wrong]).map(|answer| answer.status));
    ensure!(guesses.any(|status| matches!(status, Ok(429))), "twenty guesses in a row");
    Ok(())
}
