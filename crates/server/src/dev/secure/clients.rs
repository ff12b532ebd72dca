//! Client settings and complete example programs for a secured cluster.

/// The values that are substituted into the example programs.
pub(super) struct ClientSettings<'a> {
    pub(super) bootstrap: &'a str,
    pub(super) authority: &'a str,
    pub(super) user: &'a str,
    pub(super) password: &'a str,
    pub(super) topic: &'a str,
}

/// An example program that produces one record.
pub(super) struct Program {
    pub(super) name: &'static str,
    pub(super) file: &'static str,
    pub(super) text: String,
}

const PYTHON: &str = r#"from confluent_kafka import Producer  # pip install confluent-kafka

producer = Producer({
    "bootstrap.servers": "BOOTSTRAP",
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": "AUTHORITY",
    "sasl.mechanisms": "PLAIN",
    "sasl.username": "USER",
    "sasl.password": "PASSWORD",
})
producer.produce("TOPIC", "hello from Python")
producer.flush()
"#;

const NODE: &str = r#"const { Kafka } = require('kafkajs'); // npm install kafkajs

const kafka = new Kafka({
  brokers: 'BOOTSTRAP'.split(','),
  ssl: { ca: require('fs').readFileSync('AUTHORITY', 'utf8') },
  sasl: { mechanism: 'plain', username: 'USER', password: 'PASSWORD' },
});
const producer = kafka.producer();
producer.connect()
  .then(() => producer.send({ topic: 'TOPIC', messages: [{ value: 'hello from Node' }] }))
  .finally(() => producer.disconnect());
"#;

const GO: &str = r#"package main // go get github.com/twmb/franz-go

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func main() {
	authority, err := os.ReadFile("AUTHORITY")
	if err != nil {
		panic(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split("BOOTSTRAP", ",")...),
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.SASL(plain.Auth{User: "USER", Pass: "PASSWORD"}.AsMechanism()),
	)
	if err != nil {
		panic(err)
	}
	defer client.Close()
	record := &kgo.Record{Topic: "TOPIC", Value: []byte("hello from Go")}
	if err := client.ProduceSync(context.Background(), record).FirstErr(); err != nil {
		panic(err)
	}
}
"#;

const RUST: &str = r#"use rdkafka::ClientConfig; // cargo add rdkafka --features ssl
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

fn main() {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", "BOOTSTRAP")
        .set("security.protocol", "SASL_SSL")
        .set("ssl.ca.location", "AUTHORITY")
        .set("sasl.mechanisms", "PLAIN")
        .set("sasl.username", "USER")
        .set("sasl.password", "PASSWORD")
        .create()
        .unwrap();
    producer.send(BaseRecord::<(), str>::to("TOPIC").payload("hello from Rust")).unwrap();
    producer.flush(std::time::Duration::from_secs(10)).unwrap();
}
"#;

/// Returns the properties file for Java clients and the command-line tools.
pub(super) fn properties(bootstrap: &str, authority: &str, (user, password): (&str, &str)) -> String {
    let module = super::PLAIN;
    format!(
        "bootstrap.servers={bootstrap}\n\
         security.protocol=SASL_SSL\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={authority}\n\
         sasl.mechanism=PLAIN\n\
         sasl.jaas.config={module} required username=\"{user}\" password=\"{password}\";\n"
    )
}

/// Returns the properties with which Confluent's serializers and `ottla schema` reach the registry as the same user.
pub(super) fn registry_properties(urls: &str, authority: &str) -> String {
    format!(
        "schema.registry.url={urls}\n\
         schema.registry.ssl.truststore.type=PEM\n\
         schema.registry.ssl.truststore.location={authority}\n\
         basic.auth.credentials.source=SASL_INHERIT\n"
    )
}

impl ClientSettings<'_> {
    pub(super) fn programs(&self) -> [Program; 4] {
        let program = |name, file, text: &str| {
            let text = text.replace("BOOTSTRAP", self.bootstrap).replace("AUTHORITY", self.authority);
            let text = text
                .replace("PASSWORD", self.password)
                .replace("USER", self.user)
                .replace("TOPIC", self.topic);
            Program { name, file, text }
        };
        [
            program("Python, and other librdkafka clients", "hello.py", PYTHON),
            program("Node", "hello.js", NODE),
            program("Go", "hello.go", GO),
            program("Rust", "hello.rs", RUST),
        ]
    }
}
