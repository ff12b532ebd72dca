//! Tests of the options and of the tokens that they accept.

use std::time::Duration;

use serde_json::{Value, json};

use super::super::tests::{Issuer, NOW, NOW_MS};
use super::claim_path::ClaimPath;
use super::*;
use crate::jaas::{Entry, OAUTHBEARER_MODULE};

const BASE: &str = r#"oauth.jwks.endpoint.uri="https://id/keys" oauth.valid.issuer.uri="https://id""#;

fn options(jaas: &str, variables: &[(&str, &str)]) -> Result<Options, OptionError> {
    let entry = Entry::parse(&format!("{OAUTHBEARER_MODULE} required {jaas};")).unwrap();
    Options::read(Some(&entry), &mut variables.iter().map(|&(name, value)| (name.into(), value.into())))
}

fn validator(jaas: &str, variables: &[(&str, &str)]) -> Result<Validator, String> {
    options(jaas, variables).and_then(|options| Validator::new(&options)).map_err(|error| error.to_string())
}

/// The user of a token with these changes to valid claims, or why it is rejected. A null removes a claim.
fn user(jaas: &str, changes: &Value) -> Result<String, String> {
    let mut claims = json!({"sub": "alice", "iss": "https://id", "typ": "Bearer", "exp": NOW + 60});
    let members = claims.as_object_mut().unwrap();
    members.extend(changes.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());
    let issuer = Issuer::new();
    let token = issuer.token(&json!({"alg": "ES256", "kid": "k"}), &claims);
    let verified = validator(&format!("{BASE} {jaas}"), &[])?.verify(&token, &issuer.keys("k"), NOW_MS);
    verified.map(|token| token.identity.user).map_err(|error| error.why)
}

#[test]
fn properties_override_variables_which_override_the_entry() {
    let scope = |variables: &[(&str, &str)]| {
        options("oauth.scope=entry", variables).unwrap().text("oauth.scope").map(str::to_owned).unwrap()
    };
    let all = [("oauth.scope", "dotted"), ("OAUTH_SCOPE", "upper"), ("KAFKA_OPTS", "-Doauth.scope=property")];
    assert_eq!([0, 1, 2, 3].map(|count| scope(&all[..count])), ["entry", "dotted", "upper", "property"]);
    let only_variables = [("OAUTH_JWKS_ENDPOINT_URI", "https://id/keys"), ("OAUTH_CHECK_ISSUER", "No")];
    let defaults = validator("", &only_variables).unwrap();
    assert_eq!(
        [defaults.refresh, defaults.expiry, defaults.min_pause],
        [300, 360, 1].map(Duration::from_secs)
    );
}

#[test]
fn the_options_of_the_operator_are_accepted() {
    let jaas = format!(
        r#"unsecuredLoginStringClaim_sub="thePrincipalName" {BASE} oauth.client.id="kafka" oauth.client.secret="hush"
        oauth.check.audience="true" oauth.client.credentials.grant.type="own" oauth.scope="a" oauth.audience="b"
        oauth.jwks.refresh.seconds="60" oauth.jwks.expiry.seconds="120" oauth.jwks.refresh.min.pause.seconds="5"
        oauth.jwks.ignore.key.use="true" oauth.username.claim="name" oauth.username.prefix="user-"
        oauth.fallback.username.claim="client_id" oauth.fallback.username.prefix="client-" oauth.groups.claim="$.groups"
        oauth.groups.claim.delimiter="," oauth.check.access.token.type="false" oauth.valid.token.type="access_token"
        oauth.userinfo.endpoint.uri="https://id/user" oauth.ssl.endpoint.identification.algorithm=""
        oauth.connect.timeout.seconds="30" oauth.read.timeout.seconds="30" oauth.http.retries="2"
        oauth.http.retry.pause.millis="300" oauth.enable.metrics="true" oauth.fail.fast="false"
        oauth.include.accept.header="false" oauth.config.id="EXTERNAL-9094" oauth.ssl.truststore.location="/trust.p12"
        oauth.ssl.truststore.password="hush" oauth.ssl.truststore.type="PKCS12""#
    );
    let service = [("OAUTH_SERVICE_HOST", "10.0.0.1"), ("OAUTH_PROXY_PORT_80_TCP", "tcp://10.0.0.2:80")];
    let (options, validator) = (options(&jaas, &[]).unwrap(), validator(&jaas, &service).unwrap());
    assert_eq!(
        [validator.refresh, validator.expiry, validator.min_pause],
        [60, 120, 5].map(Duration::from_secs)
    );
    assert_eq!(validator.authorization().unwrap().as_deref(), Some("Basic a2Fma2E6aHVzaA=="));
    assert_eq!(options.trust_setting("ssl.truststore.password").as_deref(), Some("hush"));
    assert!(!format!("{options:?} {validator:?}").contains("hush"));
}

#[test]
fn unknown_unsupported_and_invalid_options_are_errors() {
    for (jaas, expected) in [
        ("oauth.check.audiance=true", "oauth.check.audiance is not a known option"),
        ("unsecuredValidatorRequiredScope=a", "would be lost"),
        (r#"oauth.custom.claim.check="@.a == 1""#, "tokens that fail this check would be accepted"),
        (r#"oauth.introspection.endpoint.uri="https://id""#, "revoked ones would stay valid"),
        ("oauth.access.token.is.jwt=false", "only signed JWTs"),
        ("oauth.tokens.not.jwt=true", "only signed JWTs"),
        ("oauth.check.audience=true", "needs oauth.client.id"),
        ("oauth.check.audience=maybe", "true or false"),
        ("oauth.check.access.token.type=true oauth.validation.skip.type.check=true", "both set"),
        (r#"oauth.jwks.refresh.seconds="301""#, "at least 60 more"),
        (r#"oauth.jwks.refresh.seconds="0""#, "positive"),
        ("oauth.jwks.expiry.seconds=long", "an integer"),
        ("oauth.username.prefix=a", "needs oauth.username.claim"),
        ("oauth.fallback.username.claim=a", "needs oauth.username.claim"),
        ("oauth.username.claim=a oauth.fallback.username.prefix=b", "needs oauth.fallback.username.claim"),
        (
            r#"oauth.username.claim="$.concat($.a, $.b)" oauth.force.jsonpath.username.extraction=y"#,
            "functions",
        ),
        (r#"oauth.groups.claim="$..groups""#, "not a path to one claim"),
        ("oauth.client.id=a oauth.server.bearer.token=b", "both set"),
        (r#"oauth.server.bearer.token.location="/none""#, "cannot read /none"),
    ] {
        let error = validator(&format!("{BASE} {jaas}"), &[]).unwrap_err();
        assert!(error.contains(expected), "{jaas}: {error}");
    }
    for (variable, expected) in [
        (("OAUTH_REQUIRED_ROLE", "hush"), "variable OAUTH_REQUIRED_ROLE"),
        (("KAFKA_OPTS", "-Doauth.required.role=hush"), "property oauth.required.role"),
        (("OAUTH_CUSTOM_CLAIM_CHECK", "hush"), "oauth.custom.claim.check is not supported"),
    ] {
        let error = validator(BASE, &[variable]).unwrap_err();
        assert!(error.contains(expected) && !error.contains("hush"), "{error}");
    }
    assert!(validator("", &[]).unwrap_err().contains("oauth.jwks.endpoint.uri is not set"));
    assert!(validator("oauth.jwks.endpoint.uri=a", &[]).unwrap_err().contains("oauth.check.issuer=false"));
    assert!(options("oauth.sasl.extension.auth=a", &[]).unwrap().extensions().is_err());
}

#[test]
fn tokens_are_checked_as_strimzi_checks_them() {
    const AUDIENCE: &str = "oauth.check.audience=true oauth.client.id=kafka";
    const NAMES: &str = "oauth.username.claim=a.b oauth.username.prefix=user- \
                         oauth.fallback.username.claim=\"['c'].['d']\" oauth.fallback.username.prefix=client-";
    for (jaas, changes, expected) in [
        ("", json!({}), Ok("alice")),
        ("", json!({"aud": "other", "nbf": NOW + 30, "sub": " Alice"}), Ok(" Alice")),
        ("", json!({"exp": NOW - 1}), Err("expired")),
        ("", json!({"exp": null}), Err("no expiry time")),
        ("", json!({"iss": "https://id/"}), Err("(iss)")),
        ("oauth.check.issuer=false", json!({"iss": null}), Err("(iss)")),
        ("", json!({"typ": null}), Err("not Bearer")),
        ("", json!({"typ": "Refresh", "token_type": "Bearer"}), Err("not Bearer")),
        ("", json!({"typ": null, "token_type": "Bearer"}), Ok("alice")),
        ("oauth.check.access.token.type=false", json!({"typ": "ID"}), Ok("alice")),
        ("oauth.validation.skip.type.check=true", json!({"typ": "ID"}), Ok("alice")),
        (AUDIENCE, json!({"aud": ["other", "kafka"]}), Ok("alice")),
        (AUDIENCE, json!({"aud": "other kafka"}), Ok("alice")),
        (AUDIENCE, json!({"aud": ["other kafka"]}), Err("(aud)")),
        (AUDIENCE, json!({}), Err("(aud)")),
        ("", json!({"sub": ""}), Err("no user name (sub)")),
        ("", json!({"sub": 42}), Ok("42")),
        (NAMES, json!({"a.b": "ann", "c": {"d": "app"}}), Ok("user-ann")),
        (NAMES, json!({"a.b": "", "c": {"d": " app "}}), Ok("client-app")),
        (NAMES, json!({"a": {"b": "ann"}, "c": {"d": ["app"]}}), Err("no user name")),
    ] {
        let found = user(jaas, &changes);
        let is_expected = match expected {
            Ok(name) => found.as_deref() == Ok(name),
            Err(word) => found.as_ref().is_err_and(|why| why.contains(word)),
        };
        assert!(is_expected, "{jaas} {changes}: {found:?}");
    }
    let claims = json!({"sub": "alice", "iss": "https://id", "typ": "Bearer", "exp": NOW + 60});
    let foreign = Issuer::new().token(&json!({"alg": "ES256", "kid": "k"}), &claims);
    assert!(validator(BASE, &[]).unwrap().verify(&foreign, &Issuer::new().keys("k"), NOW_MS).is_err());
}

#[test]
fn only_keys_for_signatures_count_by_default() {
    let key = |id: &str, usage: Value| json!({"kty": "RSA", "n": "AQ", "e": "AQ", "kid": id, "use": usage});
    let text =
        json!({"keys": [key("a", json!("sig")), key("b", json!("enc")), key("c", json!(null))]}).to_string();
    let found = |jaas: &str| {
        let keys = validator(&format!("{BASE} {jaas}"), &[]).unwrap().parse_keys(&text).unwrap();
        ["a", "b", "c"].map(|id| keys.has(id))
    };
    assert_eq!([found(""), found("oauth.jwks.ignore.key.use=true")], [[true, false, false], [true; 3]]);
}

#[test]
fn paths_select_one_nested_claim() {
    let claims = json!({"a": {"b-c": 1, "d.e": 2}});
    let find =
        |query: &str| ClaimPath::parse(query).map(|path| path.find(claims.as_object().unwrap()).cloned());
    for query in ["$.a.b-c", "a.b-c", "[a].[b-c]", "$['a'][\"b-c\"]", "['a'].b-c"] {
        assert_eq!(find(query), Some(Some(json!(1))), "{query}");
    }
    assert_eq!([find("['a'].['d.e']"), find("$.a.d.e")], [Some(Some(json!(2))), Some(None)]);
    for query in ["", "$", "$..a", "$.a[0]", "$.a.*", "$.a[?(@.b)]", "$.a.length()", "['a','b']", "['a", "[ä"]
    {
        assert_eq!(find(query), None, "{query}");
    }
}

#[test]
fn principal_data_has_strimzis_members_in_its_order() {
    let issuer = Issuer::new();
    let claims = json!({
        "exp": 1_800_000_060, "groups": "dev, ops", "iat": 1_799_999_990.5, "iss": "https://id", "scope": "a b", "sub": "a\"", "typ": "Bearer"
    });
    let token = issuer.token(&json!({"alg": "ES256", "kid": "k"}), &claims);
    let data = |jaas: &str| {
        let verified =
            validator(&format!("{BASE} {jaas}"), &[]).unwrap().verify(&token, &issuer.keys("k"), NOW_MS);
        String::from_utf8(verified.unwrap().principal_data(7)).unwrap()
    };
    let rest = format!(
        r#""sc":["a","b"],"t":"{token}","st":1799999990000,"e":1800000060000,"j":{claims},"p":null,"si":7}}"#
    );
    assert_eq!(data(""), format!(r#"{{"n":"a\"",{rest}"#));
    assert_eq!(data("oauth.groups.claim=$.groups"), format!(r#"{{"n":"a\"","g":["dev","ops"],{rest}"#));
}
