//! Common typing mistakes in properties files: the message must name the cause, not its consequences.

use ottla_config::{Loaded, NodeConfig, Problems};

const FILE: &str = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
    controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n";

fn load(more: &str) -> Result<Loaded, Problems> {
    NodeConfig::load("f", format!("{FILE}{more}").as_bytes(), &[])
}

#[test]
fn a_file_in_utf_16_is_read() {
    let bytes: Vec<u8> =
        format!("\u{feff}{FILE}num.partitions=7\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let loaded = NodeConfig::load("f", &bytes, &[]).expect("a good file");
    assert_eq!((loaded.config.topics.partitions, loaded.warnings.len()), (7, 1), "{:?}", loaded.warnings);
}

#[test]
fn the_cause_is_named_and_not_what_follows_from_it() {
    for (line, cause, next) in [
        ("num.partitions=\u{a0}3", "no-break space", "write num.partitions=3"),
        ("num.partitions=3 # three", "put comments on their own line", "write num.partitions=3"),
        ("log.retention.hours=\u{ff11}\u{ff12}", "U+FF11", "write log.retention.hours=12"),
        (
            "listeners=\"PLAINTEXT://:9092,CONTROLLER://:9093\"",
            "the quotes are part of the value",
            "write listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
        ),
        (
            "listeners=PLAINTEXT://:9092;CONTROLLER://:9093",
            "entries are separated by commas",
            "write listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
        ),
        (
            "controller.quorum.voters=1@localhost:9093 2@b:9093",
            "entries are separated by commas",
            "write controller.quorum.voters=1@localhost:9093,2@b:9093",
        ),
        (
            "listeners=PLAINTEXT://local host:9092",
            "'PLAINTEXT://local host:9092' is not in the form NAME",
            "for example",
        ),
        (
            "listeners=PLAINTEXT://:9092,\\ \n  CONTROLLER://:9093",
            "there is whitespace after the backslash",
            "remove the whitespace",
        ),
    ] {
        let message = load(line).expect_err(line).to_string();
        assert!(message.contains(cause) && message.contains(next), "{line}: {message}");
        assert!(
            !message.contains("security.protocol.map") && !message.contains("out of range"),
            "{line}: {message}"
        );
    }
}

#[test]
fn a_misspelt_name_of_the_controllers_listener_is_the_cause() {
    let message = load("controller.listener.names=CONTROLER").expect_err("no such listener").to_string();
    assert!(message.contains("write controller.listener.names=CONTROLLER"), "{message}");
}

#[test]
fn quotes_around_a_text_are_warned_of() {
    let warnings = load("broker.rack=\"east\"\nssl.key.password=\"x\"").expect("it may be meant").warnings;
    let typo: Vec<&str> =
        warnings.iter().filter(|w| w.message.contains("quotes")).filter_map(|w| w.next.as_deref()).collect();
    assert_eq!(typo, ["write broker.rack=east"]);
}

#[test]
fn suspicious_directory_name_causes_a_warning() {
    for dirs in ["\"/data\"", "/data # the large disk", "~/kafka", "${HOME}/kafka", "C:\\\\kafka", "/a,/b;/c"]
    {
        let warnings = load(&format!("log.dirs={dirs}")).expect("it may be meant").warnings;
        let named = warnings.iter().filter(|warning| warning.key.as_deref() == Some("log.dirs")).count();
        assert_eq!(named, 1, "{dirs}: {warnings:?}");
    }
    let warnings = load("log.dirs=/data,/x/데이터").expect("a good file").warnings;
    assert!(warnings.iter().all(|warning| warning.key.as_deref() != Some("log.dirs")), "{warnings:?}");
}

#[test]
fn secrets_that_have_strayed_from_their_keys_are_not_repeated() {
    for lines in [
        "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMGhush+/49\n-----END PRIVATE KEY-----",
        "sasl.jaas.config=Module required password=\n  \"hush.1\";",
        "ssl.truststore.pwd=hush",
    ] {
        let warnings = load(lines).expect("a file that starts").warnings;
        let message = format!("{warnings:?}");
        assert!(message.contains("unknown key") && !message.contains("hush"), "{message}");
    }
}
