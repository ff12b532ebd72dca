//! The fuzz target of the format's parsers.

use bytes::Bytes;
use ottla_records::crc::crc32c_of_two;

use super::data::{Directory, Pack};
use super::frame::{Codec, HEADER};
use super::manifest::{Descriptor, Floor, Manifest};
use super::names::{DataId, Name, Origin};
use super::state::State;
use crate::coverage::Coverage;

/// Parses the input as a name, an object, a frame, JSON and batches. Checksums are added, which mutation would not get right.
pub fn fuzz(input: &[u8]) {
    let (codec, input) = (Codec::default(), Bytes::copy_from_slice(input));
    let id = DataId { origin: Origin::Run(0), sequence: 0 };
    let name = Name::Data(id).text();
    let text = String::from_utf8_lossy(&input);
    let _ = (Name::parse(&text), Name::of_staging_file(&text));
    let _ = (codec.decode::<Descriptor>(&name, &input), Directory::of_object(&codec, &name, &input));

    let crc = crc32c_of_two(format!("/{name}@0").as_bytes(), &input).to_be_bytes();
    let _ = codec.open(&name, 0, &[&input[..], &crc].concat().into());

    let manifest = serde_json::from_slice::<Manifest>(&input).map(|manifest| manifest.changes);
    if let Ok(changes) =
        manifest.or_else(|_| serde_json::from_slice::<Floor>(&input).map(|floor| floor.state))
    {
        let (mut state, mut again) = (State::default(), State::default());
        state.apply(changes);
        again.apply(state.snapshot());
        assert_eq!(state, again);
        let _ = Coverage::of_point(&state.point).missing();
    }

    // A line with a directory, and then the contents of its first block.
    let (json, contents) = input.split_at(input.iter().position(|byte| *byte == b'\n').unwrap_or_default());
    let mut object = HEADER.to_vec();
    if codec.seal(&name, &[contents.get(1..).unwrap_or_default()], false, &mut object).is_ok() {
        let start = object.len();
        let _ = codec.seal(&name, &[json], false, &mut object);
        object.extend(((object.len() - start) as u32).to_be_bytes());
        let object = object.into();
        let _ = Directory::of_object(&codec, &name, &object).map(|it| it.verify(&codec, &name, &object));
    }

    let mut pack = Pack::default();
    if pack.push(0, 0..i64::MAX, &input, true).is_ok() {
        let (_, object) = pack.encode(&codec, id, true).expect("a small pack can be encoded");
        let directory = Directory::of_object(&codec, &name, &object).expect("an object can be decoded");
        assert_eq!(directory.batch_bytes(), input.len() as u64);
    }
}
