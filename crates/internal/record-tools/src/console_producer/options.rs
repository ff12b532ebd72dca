//! The options of `kafka-console-producer` and the client configuration derived from them.

use ottla_cli::args::jopt::{self, ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Stop};
use ottla_client::Properties;

/// The only supported `--line-reader`.
const LINE_READER: &str = "org.apache.kafka.tools.LineMessageReader";

options! {
    OPTIONS

    Text "--topic" <"topic">, "REQUIRED: The topic name to produce messages to.";
    Text "--bootstrap-server" <"server to connect to">,
        "REQUIRED: The server(s) to connect to. The broker list string in the form HOST1:PORT1,HOST2:PORT2.";
    Flag "--sync",
        "If set message send requests to the brokers are synchronously, one at a time as they arrive.";
    Text "--compression-codec" ["compression-codec"],
        "The compression codec: either 'none', 'gzip', 'snappy', 'lz4', or 'zstd'.If specified without \
        value, then it defaults to 'gzip'";
    Integer "--batch-size" <"size"> = "16384",
        "The buffer size in bytes allocated for a partition. When records are received which are smaller \
        than this size the producer will attempt to optimistically group them together until this size is \
        reached. This is the option to control batch.size in producer configs. Please note that this option \
        will be replaced if max-partition-memory-bytes is also set.";
    Integer "--message-send-max-retries" <> = "3",
        "Brokers can fail receiving the message for multiple reasons, and being unavailable transiently is \
        just one of them. This property specifies the number of retries before the producer give up and drop \
        this message. This is the option to control `retries` in producer configs.";
    Long "--retry-backoff-ms" <> = "100",
        "Before each retry, the producer refreshes the metadata of relevant topics. Since leader election \
        takes a bit of time, this property specifies the amount of time that the producer waits before \
        refreshing the metadata. This is the option to control `retry.backoff.ms` in producer configs.";
    Long "--timeout" <"timeout_ms"> = "1000",
        "If set and the producer is running in asynchronous mode, this gives the maximum amount of time a \
        message will queue awaiting sufficient batch size. The value is given in ms. This is the option to \
        control `linger.ms` in producer configs.";
    Text "--request-required-acks" <"request required acks"> = "-1",
        "The required `acks` of the producer requests";
    Integer "--request-timeout-ms" <"request timeout ms"> = "1500",
        "The ack timeout of the producer requests. Value must be non-negative and non-zero.";
    Long "--metadata-expiry-ms" <"metadata expiration interval"> = "300000",
        "The period of time in milliseconds after which we force a refresh of metadata even if we haven't \
        seen any leadership changes. This is the option to control `metadata.max.age.ms` in producer \
        configs.";
    Long "--max-block-ms" <"max block on send"> = "60000",
        "The max time that the producer will block for during a send request.";
    Long "--max-memory-bytes" <"total memory in bytes"> = "33554432",
        "The total memory used by the producer to buffer records waiting to be sent to the server. This is \
        the option to control `buffer.memory` in producer configs.";
    Integer "--max-partition-memory-bytes" <"memory in bytes per partition"> = "16384",
        "(Deprecated) The buffer size in bytes allocated for a partition. When records are received which \
        are smaller than this size the producer will attempt to optimistically group them together until \
        this size is reached. This is the option to control batch.size in producer configs. This option will \
        be removed in Apache Kafka 5.0. Use --batch-size instead.";
    Text "--line-reader" <"reader_class"> = "org.apache.kafka.tools.LineMessageReader",
        "The class name of the class to use for reading lines from standard in. By default each line is read \
        as a separate message.";
    Integer "--socket-buffer-size" <"size"> = "102400",
        "The size of the tcp RECV size. This is the option to control `send.buffer.bytes` in producer \
        configs.";
    Text "--property" <"prop">,
        "(DEPRECATED) A mechanism to pass user-defined properties in the form key=value to the message \
        reader. This allows custom configuration for a user-defined message reader.\nDefault properties \
        include:\n parse.key=false\n parse.headers=false\n ignore.error=false\n key.separator=\\t\n \
        headers.delimiter=\\t\n headers.separator=,\n headers.key.separator=:\n null.marker=   When set, any \
        fields (key, value and headers) equal to this will be replaced by null\nDefault parsing pattern \
        when:\n parse.headers=true and parse.key=true:\n  \"h1:v1,h2:v2...\\tkey\\tvalue\"\n \
        parse.key=true:\n  \"key\\tvalue\"\n parse.headers=true:\n  \"h1:v1,h2:v2...\\tvalue\"\n This option \
        will be removed in a future version. Use --reader-property instead.";
    Text "--reader-property" <"prop">,
        "A mechanism to pass user-defined properties in the form key=value to the message reader. This \
        allows custom configuration for a user-defined message reader.\nDefault properties include:\n \
        parse.key=false\n parse.headers=false\n ignore.error=false\n key.separator=\\t\n \
        headers.delimiter=\\t\n headers.separator=,\n headers.key.separator=:\n null.marker=   When set, any \
        fields (key, value and headers) equal to this will be replaced by null\nDefault parsing pattern \
        when:\n parse.headers=true and parse.key=true:\n  \"h1:v1,h2:v2...\\tkey\\tvalue\"\n \
        parse.key=true:\n  \"key\\tvalue\"\n parse.headers=true:\n  \"h1:v1,h2:v2...\\tvalue\"";
    Text "--reader-config" <"config file">,
        "Config properties file for the message reader. Note that [reader-property] takes precedence over \
        this config.";
    Text "--producer-property" <"producer_prop">,
        "(DEPRECATED) Producer config properties in the form key=value. This option will be removed in a \
        future version. Use --command-property instead.";
    Text "--command-property" <"producer_prop">, "Producer config properties in the form key=value.";
    Text "--producer.config" <"config file">,
        "(DEPRECATED) Producer config properties file. Note that [command-property] takes precedence over \
        this config. This option will be removed in a future version. Use --command-config instead.";
    Text "--command-config" <"config file">,
        "Producer config properties file. Note that [command-property] takes precedence over this config.";
}

fn parser() -> Parser {
    Parser::of(&[OPTIONS])
}

/// The parsed command line.
#[derive(Debug)]
pub(super) struct Options {
    pub(super) topic: String,
    pub(super) bootstrap: String,
    pub(super) sync: bool,
    /// The line reader's properties.
    pub(super) reader: Vec<(String, String)>,
    /// The producer configuration.
    pub(super) producer: Properties,
}

impl Options {
    pub(super) fn parse(args: &[String], out: &mut Out) -> Result<Options, Stop> {
        let mut p = parser();
        let found = match p.parse(args) {
            Ok(found) => found,
            Err(misuse) if misuse.is_conversion() => return Err(misuse.into()),
            Err(misuse) => return Err(p.usage(misuse)),
        };
        p.help_or_version(
            &found,
            "This tool helps to read data from standard input and publish it to Kafka.",
            out,
        )?;
        p.check_required(&found, &["topic"])?;
        for (new, old) in [
            ("command-config", "producer.config"),
            ("command-property", "producer-property"),
            ("reader-property", "property"),
        ] {
            if found.has(new) && found.has(old) {
                return Err(p.usage(format!("Options --{new} and --{old} cannot be specified together.")));
            }
        }
        for (old, new) in [
            ("producer-property", "command-property"),
            ("producer.config", "command-config"),
            ("property", "reader-property"),
        ] {
            if found.has(old) {
                runtime::deprecated(&format!(
                    "Warning: --{old} is deprecated and will be removed in a future version. Use --{new} instead."
                ));
            }
        }
        if found.has("max-partition-memory-bytes") {
            runtime::deprecated(
                "Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache Kafka 5.0. Use \
                 --batch-size instead.",
            );
        }
        let bootstrap = found.value("bootstrap-server").unwrap_or_default().to_owned();
        if let Err(why) = check_bootstrap(&bootstrap) {
            return Err(p.usage(format!("{why}\n")));
        }
        let class = found.value("line-reader").unwrap_or(LINE_READER);
        if class != LINE_READER && class != "kafka.tools.ConsoleProducer$LineMessageReader" {
            return Err(Stop::error(format!("java.lang.ClassNotFoundException: {class}")).and_err(format!(
                "    cause: no Java class can be loaded here\n    next: leave --line-reader out; lines are read by \
                 {LINE_READER}"
            )));
        }
        Ok(Options {
            topic: found.value("topic").unwrap_or_default().to_owned(),
            bootstrap,
            sync: found.has("sync"),
            reader: reader_properties(&found)?,
            producer: producer_properties(&found)?,
        })
    }
}

/// An invalid list of bootstrap servers. The messages are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.message())]
pub enum BootstrapError {
    /// The list is blank.
    Blank,
    /// The list has only commas, or an address has no numeric port.
    Malformed,
}

impl BootstrapError {
    fn message(self) -> &'static str {
        match self {
            Self::Blank => "Error while validating the bootstrap address",
            Self::Malformed => "Please provide valid host:port like host1:9091,host2:9092",
        }
    }
}

/// Checks, as Kafka does, that every bootstrap address has a port.
///
/// # Errors
/// The list has no address, or an address has no port.
pub fn check_bootstrap(list: &str) -> Result<(), BootstrapError> {
    if list.trim().is_empty() {
        return Err(BootstrapError::Blank);
    }
    let port = |part: &str| part.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u32>().is_ok());
    let mut parts = list.split(',').filter(|part| !part.is_empty()).peekable();
    if parts.peek().is_none() || !parts.all(port) {
        return Err(BootstrapError::Malformed);
    }
    Ok(())
}

fn reader_properties(found: &ParsedOptions) -> Result<Vec<(String, String)>, Stop> {
    let file = found.value("reader-config");
    let mut pairs: Vec<(String, String)> = Vec::new();
    if file.is_some() {
        pairs.extend(runtime::properties(file)?.iter().map(|(k, v)| (k.to_owned(), v.to_owned())));
    }
    pairs.extend(jopt::key_values(&found.either("reader-property", "property")));
    Ok(pairs)
}

fn producer_properties(found: &ParsedOptions) -> Result<Properties, Stop> {
    let file = found.either("command-config", "producer.config").last().copied();
    let mut properties = runtime::properties(file)?;
    for (key, value) in jopt::key_values(&found.either("command-property", "producer-property")) {
        properties.set(&key, &value);
    }
    runtime::use_jaas_file(&mut properties)?;
    let compression = match found.has("compression-codec") {
        true => found.value("compression-codec").filter(|codec| !codec.is_empty()).unwrap_or("gzip"),
        false => "none",
    };
    properties.set("compression.type", compression);
    properties.set_default("client.id", "console-producer");
    for (key, option) in [
        ("linger.ms", "timeout"),
        ("acks", "request-required-acks"),
        ("request.timeout.ms", "request-timeout-ms"),
        ("retries", "message-send-max-retries"),
        ("retry.backoff.ms", "retry-backoff-ms"),
        ("send.buffer.bytes", "socket-buffer-size"),
        ("buffer.memory", "max-memory-bytes"),
        ("batch.size", "batch-size"),
        ("batch.size", "max-partition-memory-bytes"),
        ("metadata.max.age.ms", "metadata-expiry-ms"),
        ("max.block.ms", "max-block-ms"),
    ] {
        if found.has(option) || properties.get(key).is_none() {
            properties.set(key, found.value(option).unwrap_or_default());
        }
    }
    Ok(properties)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&str]) -> Result<Options, Stop> {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        Options::parse(&args, &mut Out::new_for_test())
    }

    #[test]
    fn defaults_are_the_tools_and_properties_come_before_them() {
        let least = ["--topic", "t", "--bootstrap-server", "h:1"];
        let options = parse(&least).unwrap();
        let get = |options: &Options, key: &str| options.producer.get(key).map(str::to_owned);
        assert_eq!(get(&options, "linger.ms").as_deref(), Some("1000"));
        assert_eq!(get(&options, "compression.type").as_deref(), Some("none"));
        assert_eq!(get(&options, "client.id").as_deref(), Some("console-producer"));
        assert!(!options.sync && options.reader.is_empty());
        let more =
            [&least[..], &["--command-property", "linger.ms=3", "--sync", "--compression-codec"]].concat();
        let options = parse(&more).unwrap();
        assert_eq!(get(&options, "linger.ms").as_deref(), Some("3"));
        assert_eq!(get(&options, "compression.type").as_deref(), Some("gzip"));
        let more =
            [&least[..], &["--producer-property", "linger.ms=3", "--timeout", "7", "--property", "a=b=c"]]
                .concat();
        let options = parse(&more).unwrap();
        assert_eq!(get(&options, "linger.ms").as_deref(), Some("7"));
        assert_eq!(options.reader, [("a".to_owned(), "b=c".to_owned())]);
    }

    #[test]
    fn usage_errors_match_kafka() {
        let err = |args: &[&str]| parse(args).unwrap_err().err.lines().next().unwrap_or_default().to_owned();
        assert_eq!(err(&["--bootstrap-server", "h:1"]), "Missing required argument \"[topic]\"");
        assert_eq!(err(&["--topic", "t"]), "Error while validating the bootstrap address");
        assert_eq!(
            err(&["--topic", "t", "--bootstrap-server", "h"]),
            "Please provide valid host:port like host1:9091,host2:9092"
        );
        assert_eq!(
            err(&["--topic", "t", "--reader-property", "a=b", "--property", "c=d"]),
            "Options --reader-property and --property cannot be specified together."
        );
        assert_eq!(
            err(&["--topic", "t", "--bootstrap-server", "h:1", "--line-reader", "my.Reader"]),
            "java.lang.ClassNotFoundException: my.Reader"
        );
    }
}
