//! Token sources, with a scripted issuer on loopback.

use ottla_security::jaas::OAUTHBEARER_MODULE;
use ottla_security::sasl::oauthbearer::strimzi::Options;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::request::{DEFAULT_LIFETIME, encoded, parse_token_response};
use super::*;

/// A file whose contents serve as an assertion.
const JWT_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../internal/security/tests/stores/alice.jwt");
const SECRET: &str = "clientId=\"me\" clientSecret=\"s\"";
const ASSERTION_TYPE: &str =
    "client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer";

fn entry(options: &str) -> Entry {
    Entry::parse(&format!("{OAUTHBEARER_MODULE} required {options};")).expect("an entry")
}

fn tokens(options: &str, keys: &[(&str, &str)]) -> Result<Tokens, String> {
    Tokens::load(entry(options), &|key| Some(keys.iter().find(|(known, _)| *known == key)?.1.to_owned()))
}

fn of_strimzi(options: &str) -> Result<Tokens, String> {
    strimzi::load(
        &Options::read(Some(&entry(options)), &mut std::iter::empty()).map_err(|error| error.to_string())?,
    )
}

async fn issuer() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    (listener, url)
}

/// Returns the connection, the head and the form of the next request.
async fn receive(issuer: &TcpListener) -> (TcpStream, String, String) {
    let (mut stream, mut head) = (issuer.accept().await.unwrap().0, String::new());
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().into());
    }
    let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")).unwrap();
    let mut form = vec![0; length.parse().unwrap()];
    stream.read_exact(&mut form).await.unwrap();
    (stream, head, String::from_utf8(form).unwrap())
}

async fn respond(mut stream: TcpStream, status: &str, token: &str) {
    let body = format!("{{\"access_token\":\"{token}\",\"expires_in\":3600}}");
    let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes()).await.unwrap();
}

/// Fetches a token, and returns the `Authorization` header and the form of the request.
async fn exchange(issuer: &TcpListener, tokens: &Tokens) -> (Option<String>, String) {
    let serve = async {
        let (stream, head, form) = receive(issuer).await;
        respond(stream, "200 OK", "t").await;
        (head.lines().find_map(|line| line.strip_prefix("Authorization: ")).map(str::to_owned), form)
    };
    let (message, request) = tokio::join!(tokens.message(), serve);
    assert!(message.unwrap().starts_with(b"n,,\x01auth=Bearer t\x01"));
    request
}

#[test]
fn errors_name_the_missing_setting() {
    let error_of =
        |options: &str, keys: &[(&str, &str)]| tokens(options, keys).map(|_| ()).expect_err("refused");
    assert!(error_of("", &[]).contains(ENDPOINT));
    let issuer = (ENDPOINT, "http://localhost:1/token");
    let text = error_of("clientId=\"me\"", &[issuer]);
    assert!(text.contains("client.secret, or clientSecret"), "{text}");
    assert!(tokens(SECRET, &[issuer]).is_ok());
    assert!(error_of(SECRET, &[(ENDPOINT, "ftp://x")]).contains("not an http"));
    // The secret is not a fallback for an assertion that cannot be signed.
    assert!(
        error_of(SECRET, &[issuer, ("sasl.oauthbearer.assertion.claim.iss", "me")]).contains("needs a key")
    );
    let handler = [("sasl.login.callback.handler.class", LOGIN_CLASS)];
    assert!(
        error_of("oauth.client.secert=a", &handler).contains("oauth.client.secert is not a known option")
    );
    let client = "oauth.token.endpoint.uri=\"http://localhost:1/token\" oauth.client.id=me";
    for (options, expected) in [
        ("oauth.client.id=me".to_owned(), "oauth.token.endpoint.uri is not set"),
        (client.to_owned(), "needs credentials"),
        (format!("{client} oauth.password.grant.username=a"), "oauth.password.grant.password is not set"),
        (
            format!("{client} oauth.client.assertion.location=\"/none\""),
            "oauth.client.assertion.location: /none",
        ),
        (format!("{client} oauth.client.secret=s oauth.max.token.expiry.seconds=\"59\""), "at least 60"),
        (
            format!(
                "{} oauth.client.secret=s oauth.ssl.truststore.location=\"/none\"",
                client.replace("http", "https")
            ),
            "oauth.ssl.truststore.location: cannot read /none",
        ),
    ] {
        let error = of_strimzi(&options).map(|_| ()).unwrap_err();
        assert!(error.contains(expected), "{options}: {error}");
    }
}

#[test]
fn answers_of_issuers() {
    assert_eq!(
        parse_token_response("{\"access_token\":\"a.b.c\",\"expires_in\":300}"),
        Some(("a.b.c".into(), Duration::from_secs(300)))
    );
    assert_eq!(
        parse_token_response("{\"access_token\":\"a\",\"expires_in\":\"60\"}"),
        Some(("a".into(), Duration::from_secs(60)))
    );
    for response in ["{\"id_token\":\"b\",\"access_token\":\"a\"}", "{\"id_token\":\"a\"}"] {
        assert_eq!(parse_token_response(response), Some(("a".into(), DEFAULT_LIFETIME)));
    }
    for none in ["", "[]", "{}", "{\"access_token\":\"\"}", "{\"access_token\":1}"] {
        assert_eq!(parse_token_response(none), None, "{none}");
    }
    assert_eq!(encoded("a b/ä"), "a+b%2F%C3%A4");
}

#[tokio::test]
async fn a_file_is_read_for_every_login() {
    let place = format!("file://{}/Cargo.toml", env!("CARGO_MANIFEST_DIR"));
    let message = tokens("", &[(ENDPOINT, &place)]).expect("tokens").message().await.expect("a message");
    assert!(message.starts_with(b"n,,\x01auth=Bearer [package]"));
    assert!(tokens("", &[(ENDPOINT, "file:///none")]).expect("tokens").message().await.is_err());
}

#[tokio::test]
async fn an_assertion_takes_the_place_of_the_secret() {
    let ((issuer, url), jwt) = (issuer().await, read_secret(JWT_FILE).unwrap());
    let retriever = "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever";
    let keys = [
        (ENDPOINT, url.as_str()),
        ("sasl.oauthbearer.scope", "a b"),
        ("sasl.oauthbearer.assertion.file", JWT_FILE),
        ("sasl.oauthbearer.jwt.retriever.class", retriever),
    ];
    for (count, authorization, form) in [
        (2, Some("Basic bWU6cw=="), "client_credentials".to_owned()),
        (3, None, format!("client_credentials&{ASSERTION_TYPE}&client_assertion={jwt}&client_id=me")),
        (4, None, format!("urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion={jwt}")),
    ] {
        let request = exchange(&issuer, &tokens(SECRET, &keys[..count]).unwrap()).await;
        assert_eq!(request, (authorization.map(str::to_owned), format!("grant_type={form}&scope=a+b")));
    }
}

#[tokio::test]
async fn an_assertion_is_not_redirected_to_another_server() {
    let ((issuer, url), (_other, other_url)) = (issuer().await, issuer().await);
    let tokens = tokens("", &[(ENDPOINT, &url), ("sasl.oauthbearer.assertion.file", JWT_FILE)]).unwrap();
    let status = format!("307 Moved\r\nlocation: {other_url}");
    let (message, ()) =
        tokio::join!(tokens.message(), async { respond(receive(&issuer).await.0, &status, "").await });
    assert!(message.unwrap_err().to_string().contains("another server would receive the credentials"));
}

#[tokio::test]
async fn strimzis_grants_have_its_precedence() {
    let ((issuer, url), jwt) = (issuer().await, read_secret(JWT_FILE).unwrap());
    let mut options =
        format!("oauth.token.endpoint.uri=\"{url}\" oauth.client.id=me oauth.scope=s oauth.audience=a");
    // The secret `s+` is form-encoded.
    let basic = Some("Basic bWU6cyUyQg==");
    for (more, authorization, form) in [
        (
            format!("oauth.client.assertion.location=\"{JWT_FILE}\""),
            None,
            format!("client_credentials&client_id=me&client_assertion={jwt}&{ASSERTION_TYPE}"),
        ),
        ("oauth.client.secret=\"s+\" oauth.client.credentials.grant.type=own".into(), basic, "own".into()),
        (
            "oauth.password.grant.username=u oauth.password.grant.password=p".into(),
            basic,
            "password&username=u&password=p".into(),
        ),
        ("oauth.refresh.token=r".into(), basic, "refresh_token&refresh_token=r&client_id=me".into()),
    ] {
        options = format!("{options} {more}");
        let request = exchange(&issuer, &of_strimzi(&options).unwrap()).await;
        assert_eq!(
            request,
            (authorization.map(str::to_owned), format!("grant_type={form}&scope=s&audience=a"))
        );
    }
    let given =
        of_strimzi(&format!("{options} oauth.access.token=given oauth.sasl.extension.pool=b")).unwrap();
    assert_eq!(given.message().await.unwrap(), b"n,,\x01auth=Bearer given\x01pool=b\x01\x01");
}

#[tokio::test]
async fn strimzis_retries_and_headers_apply() {
    let (issuer, url) = issuer().await;
    let options = format!(
        "oauth.token.endpoint.uri=\"{url}\" oauth.client.id=me oauth.client.secret=s oauth.http.retries=\"1\" \
         oauth.include.accept.header=false"
    );
    let tokens = of_strimzi(&options).unwrap();
    for (last, succeeds) in [("503 Down", false), ("200 OK", true)] {
        let serve = async {
            for status in ["503 Down", last] {
                let (stream, head, _) = receive(&issuer).await;
                assert!(!head.contains("application/json"), "{head}");
                respond(stream, status, "t").await;
            }
        };
        assert_eq!(tokio::join!(tokens.message(), serve).0.is_ok(), succeeds);
    }
}

#[tokio::test]
async fn a_slow_or_failing_issuer_does_not_stop_authentication() {
    let (issuer, url) = issuer().await;
    let tokens = tokens(SECRET, &[(ENDPOINT, &url)]).unwrap();
    let expected = |token: &str| oauthbearer::message(token, []);
    // The caller gives up, and the next one gets the response to its request.
    let stream = tokio::select! {
        _ = tokens.message() => unreachable!("there is no response yet"),
        (stream, ..) = receive(&issuer) => stream,
    };
    respond(stream, "200 OK", "first").await;
    assert_eq!(tokens.message().await.unwrap(), expected("first"));

    let Source::Issuer(source) = &tokens.source else { unreachable!("there is an endpoint") };
    let age = |seconds| {
        let mut cached = source.cached.lock();
        let cached = cached.as_mut().unwrap();
        (cached.fetched, cached.lifetime) =
            (Instant::now() - Duration::from_secs(seconds), Duration::from_secs(1_000));
    };
    age(801);
    assert_eq!(tokens.message().await.unwrap(), expected("first"), "the issuer hangs");
    respond(receive(&issuer).await.0, "503 Down", "").await;
    drop(source.turn.lock().await);
    age(1_000);
    let (message, ()) =
        tokio::join!(tokens.message(), async { respond(receive(&issuer).await.0, "503 Down", "").await });
    assert!(message.is_err(), "an expired token is not used");
    exchange(&issuer, &tokens).await;
}
