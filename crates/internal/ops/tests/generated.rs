//! Checks that `src/messages` matches the code generated from `proto`.

use std::path::Path;

#[path = "../../../raft-grpc/tests/it/digest.rs"]
mod digest;

use digest::{digest, digest_of_files};

#[test]
fn the_messages_are_those_of_the_proto_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(root.join("src/messages/mod.rs")).expect("readable");
    let (head, code) = text.split_once('\n').expect("a first line");
    let sources = digest_of_files(&root.join("proto"), &["cluster.proto"]).expect("readable");
    let expected = format!("{sources:016x} {:016x}", digest(code.as_bytes()));
    assert!(
        head.ends_with(&expected),
        "src/messages is not what proto says: cargo run --manifest-path crates/raft-grpc/codegen/Cargo.toml"
    );
}
