//! The changes that requests and their responses describe.

use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::{
    DeleteTopicsRequest, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use serde_json::json;

use super::*;
use crate::Outcome;

fn described<R: Request>(request: &R, response: Option<R::Response>) -> Vec<Change> {
    let (mut body, version) = (Vec::new(), R::MIN_VERSION);
    request.encode(&mut body, version).unwrap();
    let response = response.map(|response| {
        let mut body = Vec::new();
        response.encode(&mut body, version).unwrap();
        Bytes::from(body)
    });
    let api = ApiKey::from_i16(R::KEY).unwrap();
    describe(&Exchange {
        api,
        version,
        request: &body,
        response: response.as_ref(),
        image: &Image::default(),
    })
}

fn alter_broker(configs: &[(&str, &str)], validate_only: bool, error: ErrorCode) -> Vec<Change> {
    let config = |(name, value): &(&str, &str)| AlterableConfig {
        name: (*name).into(),
        config_operation: 0,
        value: Some((*value).into()),
    };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: "1".into(),
        configs: configs.iter().map(config).collect(),
    };
    let result = AlterConfigsResourceResponse {
        error_code: error.code(),
        error_message: Some("Invalid value s3cret".into()),
        resource_type: 4,
        resource_name: "1".into(),
    };
    let response = IncrementalAlterConfigsResponse { responses: vec![result], ..Default::default() };
    described(&IncrementalAlterConfigsRequest { resources: vec![resource], validate_only }, Some(response))
}

#[test]
fn secrets_are_hidden_also_under_a_listener_or_a_misspelled_key() {
    let secret_keys = ["ssl.key.password", "listener.name.a.plain.sasl.jaas.config", "ssl.key.pasword"];
    let mut configs = secret_keys.map(|key| (key, "s3cret")).to_vec();
    configs.push(("log.retention.ms", "5"));
    let changes = alter_broker(&configs, false, ErrorCode::InvalidConfig);
    assert!(!format!("{changes:?}").contains("s3cret"), "{changes:?}");
    assert_eq!(changes[0].after["log.retention.ms"], json!("5"));
    assert_eq!((changes[0].outcome, &*changes[0].detail), (Outcome::Failure, "INVALID_CONFIG"));
}

#[test]
fn the_error_code_decides_the_outcome() {
    let outcome = |validate_only, error| alter_broker(&[], validate_only, error).first().map(|it| it.outcome);
    assert_eq!(outcome(false, ErrorCode::None), Some(Outcome::Success));
    assert_eq!(outcome(false, ErrorCode::ClusterAuthorizationFailed), Some(Outcome::Denied));
    assert_eq!(outcome(false, ErrorCode::RequestTimedOut), Some(Outcome::Unknown));
    assert_eq!(outcome(false, ErrorCode::NotController), None);
    assert_eq!(outcome(true, ErrorCode::None), None);
}

#[test]
fn a_request_without_a_response_has_an_unknown_outcome() {
    let changes =
        described(&DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }, None);
    assert_eq!((&*changes[0].resource, changes[0].outcome), ("t", Outcome::Unknown));
}

#[test]
fn arbitrary_bytes_cause_no_panic() {
    let (image, mut state) = (Image::default(), 7_u64);
    for api in (0..200).filter_map(ApiKey::from_i16).filter(|api| is_administrative(*api)) {
        for round in 0..300 {
            let mut byte = || {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                [0, 0, 1, 1, 2, 255][(state >> 33) as usize % 6]
            };
            let body: Bytes = (0..60).map(|_| byte()).collect();
            let version = round % (api.info().max_version + 1);
            let changes =
                describe(&Exchange { api, version, request: &body, response: Some(&body), image: &image });
            assert!(changes.len() <= body.len());
        }
    }
}
