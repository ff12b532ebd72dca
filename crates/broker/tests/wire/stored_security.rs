//! Revoked credentials do not come back: neither with a lost provider file, nor before the metadata is loaded.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use ottla_broker::Node;
use ottla_protocol::messages::{BeginQuorumEpochRequest, SaslAuthenticateRequest, SaslHandshakeRequest};

use crate::authentication::{any_acl, as_ann, server};
use crate::metrics::metrics;
use crate::support::{BROKER, Client, Server, wait_until};

fn accepts(server: &Server, password: &str) -> bool {
    let mut ann = Client::connect(server.at("LOGIN"));
    let login = as_ann(&mut ann, password);
    ann.call(2, &login).error_code == 0
}

fn alarms(server: &Server) -> f64 {
    metrics(server)["ottla_data_alarms{kind=\"invalid_setting\"}"]
}

#[test]
fn a_lost_provider_file_restores_no_password() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret.properties");
    std::fs::write(&secret, "ann=new").unwrap();
    let server = server(
        "config.providers=file\nconfig.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider",
    );
    let entry = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"${{file:{}:ann}}\";",
        secret.display()
    );
    server.client().set_configs(BROKER, "1", &[("listener.name.login.plain.sasl.jaas.config", &entry)]);
    wait_until("the new password is accepted", || accepts(&server, "new"));

    std::fs::remove_file(&secret).unwrap();
    server.client().set_configs(BROKER, "", &[("log.cleaner.backoff.ms", "1234")]);
    // The topic follows the change in the metadata log.
    let server = server.with_topic("later", 1);
    assert!(accepts(&server, "new") && !accepts(&server, "a"));

    let server = server.restart();
    assert!(Client::connect(server.at("LOGIN")).is_closed());
    assert_eq!(alarms(&server), 1.0);
    assert!(server.node.in_sync().obstacles.concat().contains("refuses all connections"));
    server.assert_serves();

    std::fs::write(&secret, "ann=new").unwrap();
    wait_until("the alarm ends", || alarms(&server) == 0.0);
    assert!(accepts(&server, "new") && !accepts(&server, "a"));
}

#[test]
fn a_node_without_its_metadata_authenticates_only_for_the_quorum() {
    // The other voters accept connections and never respond.
    let absent = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [two, three] = absent.each_ref().map(|socket| socket.local_addr().unwrap());
    let dir = tempfile::tempdir().unwrap();
    crate::support::format(dir.path(), ottla_metadata::MetadataVersion::LATEST);
    let entry = "org.apache.kafka.common.security.plain.PlainLoginModule required username=ann password=a user_ann=a;";
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:9093,2@{two},3@{three}\n\
         controller.listener.names=C\ninter.broker.listener.name=B\nlisteners=B://127.0.0.1:0,C://127.0.0.1:0\nlog.dirs={}\n\
         listener.security.protocol.map=B:SASL_PLAINTEXT,C:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256\n\
         sasl.mechanism.controller.protocol=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.b.plain.sasl.jaas.config={entry}\nlistener.name.c.plain.sasl.jaas.config={entry}\n",
        dir.path().display()
    );
    let config = ottla_config::NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config;
    let (interrupt, (report, bound)) = (Arc::new(AtomicBool::new(false)), mpsc::channel());
    let interrupted = interrupt.clone();
    let starting = std::thread::spawn(move || {
        let report = |node: &Arc<Node>| report.send(node.bound().to_vec()).unwrap();
        Node::start_unless(config, interrupted, report).is_ok()
    });
    let bound = bound.recv().unwrap();
    let connect =
        |listener: &str| Client::connect(bound.iter().find(|(name, _)| name == listener).unwrap().1);

    let (mut client, mut scram, mut voter) = (connect("B"), connect("C"), connect("C"));
    let login = as_ann(&mut client, "a");
    client.send(2, &login);
    assert_eq!(scram.call(1, &SaslHandshakeRequest { mechanism: "SCRAM-SHA-256".to_owned() }).error_code, 0);
    scram.send(2, &SaslAuthenticateRequest { auth_bytes: "n,,n=ann,r=nonce".into() });
    let login = as_ann(&mut voter, "a");
    assert_eq!(voter.call(2, &login).error_code, 0);
    voter.call(0, &BeginQuorumEpochRequest::default());
    voter.send(2, &any_acl());
    let closed = [client.is_closed(), scram.is_closed(), voter.is_closed()];
    interrupt.store(true, Ordering::SeqCst);
    assert!(!starting.join().unwrap());
    assert_eq!(closed, [true; 3]);
}
