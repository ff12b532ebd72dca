//! The replicated state: counters by name. This is all the code that `ottla-raft-grpc` requires of a program.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};

use ottla_raft_grpc::StateMachine;

/// Commands are `set NAME NUMBER` and `add NAME NUMBER`; both return the new value. A query is a name.
#[derive(Default)]
pub(crate) struct Store(BTreeMap<String, i64>);

impl StateMachine for Store {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let text = String::from_utf8_lossy(command);
        let mut words = text.split(' ');
        let (Some(verb), Some(name), Some(Ok(number))) =
            (words.next(), words.next(), words.next().map(str::parse::<i64>))
        else {
            return b"not a command".to_vec();
        };
        let value = self.0.entry(name.to_owned()).or_default();
        match verb {
            "set" => *value = number,
            "add" => *value = value.wrapping_add(number),
            _ => return b"not a command".to_vec(),
        }
        value.to_string().into_bytes()
    }

    fn snapshot(&self, into: &mut dyn Write) -> io::Result<()> {
        self.0.iter().try_for_each(|(name, value)| writeln!(into, "{name} {value}"))
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.0.clear();
        for line in BufReader::new(from).lines() {
            let line = line?;
            let (name, value) = line.split_once(' ').ok_or(io::ErrorKind::InvalidData)?;
            self.0.insert(name.to_owned(), value.parse().map_err(io::Error::other)?);
        }
        Ok(())
    }

    fn query(&self, query: &[u8]) -> Option<Vec<u8>> {
        let value = std::str::from_utf8(query).ok().and_then(|name| self.0.get(name));
        Some(value.copied().unwrap_or_default().to_string().into_bytes())
    }
}
