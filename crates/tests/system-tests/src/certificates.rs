//! Generates key stores and certificates with keytool and OpenSSL, as users do.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::{machine, process};

/// Generous, because a JVM is slow on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);

/// Creates an OpenSSL CA, two server key stores (one from keytool, one with an ECDSA key) and client
/// certificates. Of these, one is expired, one is from another CA, and one has an unusual subject and (before
/// OpenSSL 3.2) is X.509 v1.
pub fn certificates(dir: &Path) -> Result<()> {
    let script = r#"
set -e
keytool() { "$JDK/bin/keytool" "$@" 2>/dev/null; }
openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -days 30 -subj "/CN=Authority" 2>/dev/null
keytool -genkeypair -keystore server.p12 -storepass store-secret -alias server -keyalg RSA -keysize 2048 -dname "CN=server"
keytool -certreq -keystore server.p12 -storepass store-secret -alias server -file server.csr
echo "subjectAltName=DNS:localhost,IP:127.0.0.1" > san
openssl x509 -req -in server.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out server.pem -days 30 -extfile san 2>/dev/null
keytool -importcert -noprompt -keystore server.p12 -storepass store-secret -alias ca -file ca.pem
keytool -importcert -noprompt -keystore server.p12 -storepass store-secret -alias server -file server.pem
keytool -importcert -noprompt -keystore trust.jks -storetype JKS -storepass store-secret -alias ca -file ca.pem
openssl req -newkey rsa:2048 -nodes -keyout client.key -out client.csr -subj "/O=Acme/CN=Alice" 2>/dev/null
openssl x509 -req -in client.csr -CA ca.pem -CAkey ca.key -out client.pem -days 30 -extfile /dev/stdin 2>/dev/null <<< "extendedKeyUsage=clientAuth"
cat client.key client.pem > client-store.pem
curve="-newkey ec -pkeyopt ec_paramgen_curve:prime256v1"
openssl req $curve -nodes -keyout curve.key -out curve.csr -subj "/CN=server" 2>/dev/null
openssl x509 -req -in curve.csr -CA ca.pem -CAkey ca.key -out curve.pem -days 30 -extfile san 2>/dev/null
openssl pkcs12 -export -inkey curve.key -in curve.pem -certfile ca.pem -name server -out curve.p12 -passout pass:store-secret
openssl req $curve -nodes -keyout nobody.key -out nobody.csr -subj "/CN=Nobody" 2>/dev/null
openssl x509 -req -in nobody.csr -CA ca.pem -CAkey ca.key -out nobody.pem -days 30 2>/dev/null
cat nobody.key nobody.pem > nobody-store.pem
openssl req -x509 $curve -nodes -keyout foreign.key -out foreign.pem -days 30 -subj "/O=Acme/CN=Alice" 2>/dev/null
openssl pkcs12 -export -inkey ca.key -in ca.pem -name ca -out ca.p12 -passout pass:store-secret
keytool -genkeypair -keystore late.p12 -storepass store-secret -alias late -keyalg RSA -keysize 2048 -dname "CN=late"
keytool -certreq -keystore late.p12 -storepass store-secret -alias late -file late.csr
keytool -gencert -keystore ca.p12 -storepass store-secret -alias ca -infile late.csr -outfile late.pem -rfc -startdate -10d -validity 1
openssl pkcs12 -in late.p12 -passin pass:store-secret -nocerts -nodes -out late.key 2>/dev/null
"#;
    let jdk = machine::jdk().context("a JDK")?;
    let mut shell = Command::new("bash");
    process::checked(shell.args(["-c", script]).env("JDK", jdk).current_dir(dir), LIMIT).map(drop)
}
