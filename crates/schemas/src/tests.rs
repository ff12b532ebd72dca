//! Helpers for the tests of all formats, and the tests of what the formats share.

use ottla_base::random::Random;

use crate::{
    CompareOptions, Compatibility, Format, Import, MAX_REFERENCES, MAX_SCHEMA_BYTES, Schema, frame,
    split_frame,
};

pub(crate) fn hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

#[track_caller]
pub(crate) fn assert_fails<T>(result: Result<T, impl ToString>, why: &str) {
    let error = result.err().expect("an error").to_string();
    assert!(error.contains(why), "expected `{why}` in: {error}");
}

/// Runs a test with half the stack of the threads that do this work in a node.
pub(crate) fn on_small_stack(test: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}

/// A seeded xorshift generator of edits.
struct Mutator(u64);

impl Mutator {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % bound.max(1) as u64) as usize
    }

    fn bytes(&mut self, original: &[u8]) -> Vec<u8> {
        let mut bytes = original.to_vec();
        for _ in 0..=self.below(3) {
            let at = self.below(bytes.len());
            let end = bytes.len().min(at + self.below(3));
            let from = self.below(original.len());
            let new = match self.below(4) {
                0 => vec![self.below(256) as u8; end - at],
                1 => vec![0xff; self.below(10)],
                2 => original[from..].iter().copied().take(self.below(20)).collect(),
                _ => Vec::new(),
            };
            bytes.splice(at..end, new);
        }
        bytes
    }

    /// Replaces words with other words, which mostly keeps the syntax valid, or else edits bytes.
    fn text(&mut self, original: &str) -> String {
        const EXTREMES: [&str; 8] =
            ["0", "-1", "null", "1e308", "2147483647", "9223372036854775807", "repeated", "\\u0000"];
        if self.below(3) == 0 {
            return String::from_utf8_lossy(&self.bytes(original.as_bytes())).into_owned();
        }
        let is_separator = |one: char| !one.is_alphanumeric();
        let words: Vec<&str> = original.split(is_separator).filter(|word| !word.is_empty()).collect();
        let mut text = original.to_owned();
        for _ in 0..=self.below(2) {
            let choices = if self.below(3) == 0 { &EXTREMES[..] } else { &words[..] };
            let (old, new) = (words[self.below(words.len())], choices[self.below(choices.len())]);
            text = text.replacen(old, new, 1 + self.below(2));
        }
        text
    }
}

/// Checks that parsing and printing again changes neither the canonical nor the normalized text.
#[track_caller]
pub(crate) fn assert_prints_stably(schema: &Schema, imports: &[Import]) {
    let parse = |text: &str| {
        Schema::parse(schema.format(), text, imports).unwrap_or_else(|why| panic!("{why}: {text}"))
    };
    let (canonical, normalized) = (schema.canonical(), schema.normalized());
    assert_eq!(parse(&canonical).canonical(), canonical);
    assert_eq!(parse(&canonical).normalized(), normalized);
    assert_eq!(parse(&normalized).normalized(), normalized);
}

/// Returns the rules that are broken if `reader` reads the data of `writer`.
pub(crate) fn broken_rules(reader: &Schema, writer: &Schema) -> Vec<&'static str> {
    let check = |level: Compatibility, new, old| -> Vec<_> {
        let found = level.check(new, old, CompareOptions::default()).unwrap();
        for one in &found {
            assert!(!one.rule.is_empty() && !one.path.is_empty() && !one.remedy.is_empty(), "{one}");
            assert!(
                !["{0}", "{1}", "{2}", "{reader}", "{writer}"].iter().any(|it| one.to_string().contains(it)),
                "{one}"
            );
        }
        found.iter().map(|one| one.rule).collect()
    };
    let rules = check(Compatibility::Backward, reader, writer);
    assert_eq!(check(Compatibility::Forward, writer, reader), rules);
    rules
}

/// The choices for one version of a generated schema. Versions with the same seeds differ in a few places.
pub(crate) struct Choices(pub(crate) Random);

impl Choices {
    pub(crate) fn seed(parent: u64, step: usize) -> u64 {
        Random::new(parent ^ step as u64).bits()
    }

    /// Whether this version deviates here.
    pub(crate) fn deviates(&mut self) -> bool {
        self.0.one_in(25)
    }

    pub(crate) fn pick(&mut self, seed: u64, step: usize, count: usize) -> usize {
        if self.deviates() {
            self.0.index(count)
        } else {
            Random::new(!Choices::seed(seed, step)).index(count)
        }
    }
}

#[test]
fn each_level_checks_its_directions() {
    let parse = |format, text| Schema::parse(format, text, &[]).unwrap();
    let (int, long, json) =
        (parse(Format::Avro, "\"int\""), parse(Format::Avro, "\"long\""), parse(Format::Json, "{}"));
    let levels = [
        ("NONE", true, true),
        ("BACKWARD", true, false),
        ("BACKWARD_TRANSITIVE", true, false),
        ("FORWARD", false, true),
        ("FORWARD_TRANSITIVE", false, true),
        ("FULL", false, false),
        ("FULL_TRANSITIVE", false, false),
    ];
    for (name, may_widen, may_narrow) in levels {
        let level: Compatibility = name.to_lowercase().parse().unwrap();
        let allows = |new, old| level.check(new, old, CompareOptions::default()).unwrap().is_empty();
        assert_eq!(
            (level.to_string(), level.is_transitive()),
            (name.to_owned(), name.ends_with("TRANSITIVE"))
        );
        assert_eq!((allows(&long, &int), allows(&int, &long)), (may_widen, may_narrow), "{name}");
        assert_eq!(allows(&json, &int), name == "NONE");
    }
    assert_fails("SIDEWAYS".parse::<Compatibility>(), "use one of NONE, BACKWARD");
}

#[test]
fn a_frame_has_a_zero_byte_and_a_positive_id() {
    assert_eq!(split_frame(&frame(258, b"x")), Some((258, &b"x"[..])));
    for other in ["", "00000001", "0100000001", "0000000000000007", "00ffffffff"] {
        assert_eq!(split_frame(&hex(other)), None);
    }
}

#[test]
fn size_and_references_are_limited() {
    let large = Import::new("large", " ".repeat(MAX_SCHEMA_BYTES));
    assert_fails(Schema::parse(Format::Json, "{}", &[large]), "larger than 4 MiB");
    let growing = format!("{{\"examples\":[{}1]}}", "1e20,".repeat(100));
    let almost = Import::new("almost", "{}".to_owned() + &" ".repeat(MAX_SCHEMA_BYTES - 1_000));
    assert_fails(
        Schema::parse(Format::Json, &growing, &[almost]).unwrap().check_new(),
        "canonical text is larger",
    );
    let many = vec![Import::new("small", "{}"); MAX_REFERENCES + 1];
    assert_fails(Schema::parse(Format::Json, "{}", &many), "more than 1000 references");
}

/// Checks, for mutations of a schema, a payload and its JSON: nothing panics, printing is stable, all output is JSON,
/// and whatever is encoded is valid and can be decoded. `SCHEMA_MUTATIONS` sets the number of seeds.
pub(crate) fn survives_mutations(
    format: Format,
    schema: &'static str,
    imports: Vec<Import>,
    payload: Vec<u8>,
    json: &'static str,
) {
    let seeds = std::env::var("SCHEMA_MUTATIONS").map_or(300, |seeds| seeds.parse().unwrap());
    on_small_stack(move || {
        let original = Schema::parse(format, schema, &imports).unwrap();
        let (mut compiled, mut decoded, mut encoded) = (0, 0, 0);
        for seed in 1..=seeds {
            let mut mutator = Mutator(0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(seed));
            let mutated = Schema::parse(format, &mutator.text(schema), &imports).ok();
            compiled += u64::from(mutated.is_some());
            // Protobuf has tests of its own for printing and comparing.
            if let Some(mutated) = mutated.as_ref().filter(|_| format != Format::Protobuf) {
                assert_prints_stably(mutated, &imports);
                let _ = (
                    mutated.check_new(),
                    Compatibility::Full.check(mutated, &original, CompareOptions::default()),
                );
            }
            for codec in mutated.iter().chain([&original]) {
                for payload in [payload.clone(), mutator.bytes(&payload), mutator.bytes(&payload)] {
                    let _ = codec.validate(&payload);
                    if let Ok(text) = codec.decode(&payload) {
                        assert!(serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok(), "seed {seed}");
                        decoded += 1;
                    }
                }
                if let Ok(payload) = codec.encode(&mutator.text(json)) {
                    assert_eq!(codec.decode(&payload).err(), None, "seed {seed}");
                    assert_eq!(codec.validate(&payload).err(), None, "seed {seed}");
                    encoded += 1;
                }
            }
        }
        // Otherwise the mutations would test only the first syntax check.
        assert!(
            compiled > seeds / 20 && decoded > seeds && encoded > seeds / 20,
            "{compiled} {decoded} {encoded}"
        );
    });
}
