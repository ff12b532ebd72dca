//! A dynamic JAAS entry whose provider file is lost does not bring back the password of the properties file.

use crate::authentication::{as_ann, server};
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
    server.assert_serves();

    std::fs::write(&secret, "ann=new").unwrap();
    wait_until("the alarm ends", || alarms(&server) == 0.0);
    assert!(accepts(&server, "new") && !accepts(&server, "a"));
}
