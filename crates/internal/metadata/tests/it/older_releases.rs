//! Records that stay out of the log while an older release may have to read it.

use ottla_metadata::image::config::{CLIENT_METRICS, GROUP};
use ottla_metadata::random::Seeded;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use crate::support::Cluster;

#[test]
fn config_resources_need_the_metadata_version_of_their_release() {
    for (resource_type, first) in [(CLIENT_METRICS, 15), (GROUP, 22)] {
        let config =
            AlterableConfig { name: "retention.ms".into(), config_operation: 0, value: Some("5".into()) };
        let resource =
            AlterConfigsResource { resource_type, resource_name: "a".into(), configs: vec![config] };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        for (level, code) in [(first - 1, ErrorCode::UnsupportedVersion), (first, ErrorCode::None)] {
            let mut cluster = Cluster::at(level);
            let decision = cluster.controller.view().incremental_alter_configs(&request, true);
            assert_eq!(decision.records.is_empty(), level < first);
            assert_eq!(cluster.run(decision).responses[0].error_code, code.code(), "level {level}");
        }
    }
}

#[test]
fn two_phase_commit_acls_need_metadata_version_4_1() {
    let creation = AclCreation {
        resource_type: 5,
        resource_name: "tx".into(),
        resource_pattern_type: 3,
        principal: "User:ann".into(),
        host: "*".into(),
        operation: 15,
        permission_type: 3,
    };
    let request = CreateAclsRequest { creations: vec![creation] };
    for (level, code) in [(25, ErrorCode::UnsupportedVersion), (26, ErrorCode::None)] {
        let mut cluster = Cluster::at(level);
        let decision = cluster.controller.view().create_acls(&request, &mut Seeded(1));
        assert_eq!(cluster.run(decision).results[0].error_code, code.code(), "level {level}");
    }
}
