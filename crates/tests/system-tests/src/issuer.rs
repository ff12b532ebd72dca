//! A local OAuth token issuer that signs with OpenSSL.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::process;

/// How long OpenSSL may take on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);

/// The lifetime of the tokens from `/token/brief`.
pub const BRIEF_SECONDS: u64 = 20;
/// The file, in the issuer's directory, with the key that signs valid assertions. The test creates it.
pub const ASSERTION_KEY: &str = "assertion.pem";

pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs())
}

/// A key that signs tokens.
pub struct Key(PathBuf);

impl Key {
    pub fn new(file: PathBuf) -> Result<Key> {
        let mut make = Command::new("openssl");
        make.args(["genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out"]).arg(&file);
        process::checked(&mut make, LIMIT)?;
        Ok(Key(file))
    }

    /// Returns the JWKS with this key.
    fn shown(&self) -> Result<String> {
        let mut tell = Command::new("openssl");
        let text = process::checked(tell.args(["rsa", "-noout", "-modulus", "-in"]).arg(&self.0), LIMIT)?;
        let hex = text.trim().strip_prefix("Modulus=").context("a modulus")?;
        let bytes: Result<Vec<u8>, _> =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16)).collect();
        let key = json!({"kty": "RSA", "use": "sig", "alg": "RS256", "kid": "judge", "n": URL_SAFE_NO_PAD.encode(bytes?), "e": "AQAB"});
        Ok(json!({ "keys": [key] }).to_string())
    }

    /// Signs a token with valid default claims, overridden by `claims`.
    pub fn token(&self, head: &Value, claims: &Value) -> Result<String> {
        let mut all =
            json!({"sub": "alice", "iss": "judge", "aud": "kafka", "iat": now(), "exp": now() + 300});
        for (name, value) in claims.as_object().into_iter().flatten() {
            all[name] = value.clone();
        }
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        self.sign(&format!("{}.{}", part(head), part(&all)))
    }

    /// Appends the RS256 signature to `text`.
    fn sign(&self, text: &str) -> Result<String> {
        let mut sign = Command::new("bash");
        let script = format!("openssl dgst -sha256 -sign '{}' | od -An -v -tx1", self.0.display());
        let signed = process::fed(sign.args(["-c", &script]), text, LIMIT)?;
        ensure!(signed.status.success(), "openssl:{}", signed.tail());
        let bytes: Result<Vec<u8>, _> =
            signed.stdout.split_whitespace().map(|byte| u8::from_str_radix(byte, 16)).collect();
        Ok(format!("{text}.{}", URL_SAFE_NO_PAD.encode(bytes?)))
    }
}

/// Serves the JWKS at `/keys`, and tokens at `/token` for clients that know the secret or send a valid assertion, until
/// the process exits. `/token/expired` and `/token/foreign` return tokens that a broker must reject, `/token/brief` short-lived
/// ones, and `/token/keycloak` ones with a type, a scope and groups.
pub fn serve(dir: &Path) -> Result<(u16, Key)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    let (key, own) = (Key::new(dir.join("issuer.pem"))?, Key(dir.join("issuer.pem")));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            if let Err(error) = answer(stream, &own) {
                eprintln!("the issuer: {error:#}");
            }
        }
    });
    Ok((port, key))
}

/// Whether a form has a current assertion (RFC 7523) for this issuer, signed with `key`.
fn has_valid_assertion(form: &str, key: &Key) -> Result<bool> {
    let form = form.replace("%3A", ":");
    let field = |name: &str| form.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    let assertion = match (field("grant_type"), field("client_assertion_type")) {
        (Some("urn:ietf:params:oauth:grant-type:jwt-bearer"), None) => field("assertion"),
        (Some("client_credentials"), Some("urn:ietf:params:oauth:client-assertion-type:jwt-bearer")) => {
            field("client_assertion")
        }
        _ => None,
    };
    let Some(assertion) = assertion else { return Ok(false) };
    let (text, _) = assertion.rsplit_once('.').context("a signature")?;
    let (_, claims) = text.split_once('.').context("claims")?;
    let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims)?)?;
    let is_current = claims["nbf"].as_u64() <= Some(now()) && Some(now()) < claims["exp"].as_u64();
    let is_for_us = claims["iss"] == "judge" && claims["sub"] == "alice" && claims["aud"] == "issuer";
    // An RS256 signature is deterministic.
    Ok(is_current && is_for_us && key.sign(text)? == assertion)
}

fn answer(stream: TcpStream, key: &Key) -> Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    let (mut head, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line)? == 0 || line == "\r\n" {
            break;
        }
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
        head.push_str(&line);
    }
    let mut form = vec![0; length];
    reader.read_exact(&mut form)?;
    let secret = format!("Basic {}", STANDARD.encode(b"judge:issuer-secret"));
    let (status, body) = if head.starts_with("GET /keys") {
        ("200 OK", key.shown()?)
    } else if head.starts_with("POST /token")
        && ((head.contains(&secret) && form.starts_with(b"grant_type=client_credentials"))
            || has_valid_assertion(
                &String::from_utf8_lossy(&form),
                &Key(key.0.with_file_name(ASSERTION_KEY)),
            )?)
    {
        let (path, issued) = (head.split(' ').nth(1), now());
        let lifetime = if path == Some("/token/brief") { BRIEF_SECONDS } else { 300 };
        let claims = match path {
            Some("/token/expired") => json!({"iat": now() - 600, "exp": now() - 300}),
            Some("/token/foreign") => json!({"aud": "others", "typ": "Bearer"}),
            Some("/token/keycloak") => {
                json!({"typ": "Bearer", "scope": "orders", "realm": {"groups": ["dev"]}, "iat": issued, "exp": issued + lifetime})
            }
            _ => json!({"exp": issued + lifetime}),
        };
        let token = key.token(&json!({"alg": "RS256", "kid": "judge"}), &claims)?;
        ("200 OK", json!({"access_token": token, "token_type": "Bearer", "expires_in": lifetime}).to_string())
    } else {
        ("401 Unauthorized", "{}".to_owned())
    };
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
    );
    (&stream).write_all(format!("{head}{body}").as_bytes())?;
    Ok(())
}
