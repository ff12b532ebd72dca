//! Sends random bodies to every API and version. The node must respond or close the connection, and keep
//! running.

use std::io::{ErrorKind, Read};
use std::time::Duration;

use ottla_protocol::{APIS, ApiKey};

use crate::support::{Client, Server, TEST_TIMEOUT, framed};

/// A deterministic random number generator.
struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        self.0 >> 33
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| self.next() as u8).collect()
    }

    /// Returns bytes biased to small values, which parse as a request more often.
    fn plausible(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| if self.next().is_multiple_of(3) { (self.next() % 4) as u8 } else { 0 }).collect()
    }
}

/// Returns the response to request 1, or `None` if there is none.
fn outcome(client: &mut Client, waits: bool, description: &str) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    if let Err(error) = client.stream.read_exact(&mut length) {
        let late = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
        assert!(waits || !late, "no response, and the connection is still open: {description}");
        return None;
    }
    client.stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    let mut bytes = vec![0; i32::from_be_bytes(length) as usize];
    client.stream.read_exact(&mut bytes).unwrap();
    assert_eq!(bytes[..4], 1i32.to_be_bytes());
    Some(bytes)
}

#[test]
fn random_bodies_in_every_api_and_version_are_harmless() {
    let server = Server::with("auto.create.topics.enable=false\ndelete.topic.enable=false");
    let mut rng = Rng(20_260_101);
    let (mut responded, mut closed) = (0, 0);
    for api in APIS.iter().filter(|api| api.on_broker) {
        // These may legitimately wait, or not respond (acks=0).
        let waits =
            matches!(api.key, ApiKey::Produce | ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup);
        for version in api.min_version..=api.max_version {
            for length in [0, 1, 7, 40, 200, 3000] {
                for body in [rng.bytes(length), rng.plausible(length), vec![0; length], vec![0xff; length]] {
                    // A random body could unregister this very broker, and would succeed.
                    if api.key == ApiKey::UnregisterBroker && body.starts_with(&1i32.to_be_bytes()) {
                        continue;
                    }
                    let mut client = server.client();
                    let timeout = if waits { Duration::from_millis(100) } else { TEST_TIMEOUT };
                    client.stream.set_read_timeout(Some(timeout)).unwrap();
                    client.write(&framed(api.key, version, 1, &body));
                    match outcome(&mut client, waits, &format!("{:?} {version} {body:?}", api.key)) {
                        Some(_) => responded += 1,
                        None => closed += 1,
                    }
                }
            }
        }
    }
    assert!(responded > 100 && closed > 1000, "{responded} responses, {closed} closed");
    server.assert_serves();
}
