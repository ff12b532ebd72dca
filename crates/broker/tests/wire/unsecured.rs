//! Without an authorizer, ACL and delegation token requests fail as in Kafka, on both listeners.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::{
    CreateAclsRequest, CreateDelegationTokenRequest, DeleteAclsRequest, DescribeAclsRequest,
    DescribeDelegationTokenRequest, ExpireDelegationTokenRequest, RenewDelegationTokenRequest,
};

use crate::authentication::{any_acl, bob_may_read};
use crate::support::{Client, Server, code};

const NO_AUTHORIZER: &str = "No Authorizer is configured.";

fn creation(resource_type: i8) -> AclCreation {
    bob_may_read(resource_type, "t")
}

fn filter() -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    }
}

#[test]
fn acl_requests_fail_per_entry() {
    let server = Server::start();
    for listener in ["PLAINTEXT", "CONTROLLER"] {
        let mut client = Client::connect(server.at(listener));
        let actual = client.call(3, &any_acl());
        assert_eq!(actual.error_code, code(ErrorCode::SecurityDisabled), "{listener}");
        assert_eq!(actual.error_message.as_deref(), Some("No Authorizer is configured on the broker"));
        let made = client.call(3, &CreateAclsRequest { creations: vec![creation(2), creation(3)] }).results;
        assert_eq!(made.len(), 2, "{listener}");
        for result in made {
            assert_eq!(result.error_code, code(ErrorCode::SecurityDisabled));
            assert_eq!(result.error_message.as_deref(), Some(NO_AUTHORIZER));
        }
        let gone = client.call(3, &DeleteAclsRequest { filters: vec![filter(); 3] }).filter_results;
        assert_eq!(gone.len(), 3, "{listener}");
        for result in gone {
            assert_eq!(result.error_code, code(ErrorCode::SecurityDisabled));
            assert_eq!(result.error_message.as_deref(), Some(NO_AUTHORIZER));
            assert!(result.matching_acls.is_empty());
        }
    }
}

#[test]
fn acls_of_nothing_that_is_known_close_the_connection() {
    let server = Server::start();
    let closes = |send: &dyn Fn(&mut Client) -> i32| {
        let mut client = server.client();
        send(&mut client);
        client.is_closed()
    };
    let wrong = CreateAclsRequest { creations: vec![creation(2), creation(0)] };
    assert!(closes(&|client| client.send(3, &wrong)));
    let wrong = DeleteAclsRequest { filters: vec![DeleteAclsFilter { operation: 0, ..filter() }] };
    assert!(closes(&|client| client.send(3, &wrong)));
    let wrong = DescribeAclsRequest { permission_type: 0, ..any_acl() };
    assert!(closes(&|client| client.send(3, &wrong)));
    server.assert_serves();
}

#[test]
fn delegation_tokens_are_rejected_on_plaintext_connections() {
    let server = Server::start();
    let refused = code(ErrorCode::DelegationTokenRequestNotAllowed);
    for listener in ["PLAINTEXT", "CONTROLLER"] {
        let mut client = Client::connect(server.at(listener));
        let made =
            client.call(3, &CreateDelegationTokenRequest { max_lifetime_ms: -1, ..Default::default() });
        assert_eq!((made.error_code, made.max_timestamp_ms), (refused, -1), "{listener}");
        assert_eq!((made.principal_type.as_str(), made.principal_name.as_str()), ("User", "ANONYMOUS"));
        assert_eq!(made.token_requester_principal_name, "ANONYMOUS");
        let other = CreateDelegationTokenRequest {
            owner_principal_type: Some("User".into()),
            owner_principal_name: Some("bob".into()),
            ..Default::default()
        };
        assert_eq!(client.call(3, &other).principal_name, "bob");
        let old = client.call(2, &CreateDelegationTokenRequest { max_lifetime_ms: -1, ..Default::default() });
        assert_eq!((old.error_code, old.token_requester_principal_name.as_str()), (refused, ""));
        let actual = client.call(2, &RenewDelegationTokenRequest::default());
        assert_eq!((actual.error_code, actual.expiry_timestamp_ms), (refused, -1), "{listener}");
        let actual = client.call(2, &ExpireDelegationTokenRequest::default());
        assert_eq!((actual.error_code, actual.expiry_timestamp_ms), (refused, -1), "{listener}");
        let actual = client.call(3, &DescribeDelegationTokenRequest::default());
        let here = if listener == "PLAINTEXT" { refused } else { code(ErrorCode::UnknownServerError) };
        assert_eq!((actual.error_code, actual.tokens.len()), (here, 0), "{listener}");
    }
}
