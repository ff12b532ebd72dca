//! Loads the protocol schema (`crates/protocol/schema`) for the code generator and the compatibility tests.

mod text;

use std::fs;

use anyhow::{Context, Result};

use crate::process;
pub use text::*;

/// The schema's files and the module generated from each.
const FAMILIES: [(&str, &str); 5] = [
    ("rpc", "messages"),
    ("metadata.schema", "metadata_records"),
    ("coordinator", "coordinator_records"),
    ("control.schema", "control_records"),
    ("consumer_protocol.schema", "consumer_protocol"),
];

/// Returns all messages, grouped by module, in file and line order.
pub fn load() -> Result<Vec<(&'static str, Vec<Message>)>> {
    FAMILIES
        .iter()
        .map(|(source, module)| {
            let path = process::root().join("crates/protocol/schema").join(source);
            let mut files = vec![path.clone()];
            if path.is_dir() {
                files = fs::read_dir(&path)?.map(|e| Ok(e?.path())).collect::<Result<_>>()?;
                files.sort();
            }
            let mut messages = Vec::new();
            for file in files {
                let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
                messages.extend(parse(text));
            }
            Ok((*module, messages))
        })
        .collect()
}
