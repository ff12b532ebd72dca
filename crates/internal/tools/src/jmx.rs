//! `kafka-jmx`: Ottla has no JVM, so this tool only lists the alternatives to JMX.

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_cli::runtime::{self, Out, Stop};

const ALTERNATIVES: &str = "kafka-jmx reads the management beans of a Java virtual machine, but Ottla does not run in one: there is no JMX port to connect to.
    use these instead:
      under-replicated and offline partitions   ottla status, kafka-topics --describe --under-replicated-partitions
      the active controller, lag of controllers ottla status, kafka-metadata-quorum describe --replication
      lag of consumers                          kafka-consumer-groups --describe --group GROUP
      sizes of logs                             kafka-log-dirs --describe
      all metrics (Prometheus format)           /metrics of each node, at the address in its log (http://127.0.0.1:8781/metrics
                                                for node 1, unless ottla.ops.listener is set)
      clients' own beans                        the JMX port of the client's Java process, with Apache Kafka's kafka-jmx";

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-jmx", args, jmx)
}

fn jmx(args: &[String], out: &mut Out) -> Result<(), Stop> {
    if args.iter().any(|arg| arg == "--version") {
        writeln!(out, "{}", runtime::KAFKA_VERSION)?;
        return Ok(());
    }
    if args.iter().any(|arg| arg == "--help" || arg == "-h") {
        writeln!(out, "{ALTERNATIVES}")?;
        return Ok(());
    }
    Err(Stop::error(ALTERNATIVES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_alternatives_and_fails() {
        let stop = jmx(&["--object-name".into(), "kafka.server:*".into()], &mut Out::new_for_test());
        let stop = stop.expect_err("JMX is not supported");
        assert_eq!(stop.code, 1);
        assert!(stop.err.contains("ottla status") && stop.out.is_empty());
        let mut out = Out::new_for_test();
        assert!(jmx(&["--help".into()], &mut out).is_ok());
        assert!(String::from_utf8_lossy(&out.into_test()).contains("kafka-log-dirs"));
    }
}
