//! Properties of printing, for seeded random edits of text and descriptors. `SCHEMA_MUTATIONS` sets the number
//! of seeds.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_base::random::Random;

use super::printing::EVERYTHING;
use super::{SHOP, imports};
use crate::Format::Protobuf;
use crate::tests::on_small_stack;
use crate::{CompareOptions, Compatibility, Schema};

const WORDS: [&str; 14] = [
    "0",
    "-1",
    "0x7fffffff",
    "1e400",
    "nan",
    "max",
    "'\\377'",
    "{}",
    "[1, 2]",
    "map_entry",
    "default",
    "group",
    "proto3",
    "",
];

/// Replaces words with other words, and removes, copies or moves lines.
fn edit(random: &mut Random, original: &str) -> String {
    let mut text = original.to_owned();
    for _ in 0..=random.index(3) {
        let words: Vec<&str> = text
            .split(|one: char| !one.is_alphanumeric() && one != '_')
            .filter(|it| !it.is_empty())
            .collect();
        if random.one_in(2) {
            let mut lines: Vec<&str> = text.lines().collect();
            let at = random.index(lines.len());
            let line = if random.one_in(2) { lines.remove(at) } else { lines[at] };
            if !random.one_in(3) {
                lines.insert(random.index(lines.len()), line);
            }
            text = lines.join("\n");
        } else {
            let old = words[random.index(words.len())];
            let new = if random.one_in(3) {
                WORDS[random.index(WORDS.len())]
            } else {
                words[random.index(words.len())]
            };
            let places: Vec<_> = text.match_indices(old).map(|(at, _)| at).collect();
            let at = places[random.index(places.len())];
            text = [&text[..at], new, &text[at + old.len()..]].concat();
        }
    }
    text
}

/// Returns whether the text passes the strict check.
fn check(text: &str) -> bool {
    let Ok(schema) = Schema::parse(Protobuf, text, &imports()) else { return false };
    let parse = |printed: &str| {
        Schema::parse(Protobuf, printed, &imports())
            .unwrap_or_else(|why| panic!("{why} in\n{printed}\nfrom\n{text}"))
    };
    let (canonical, normalized, serialized) =
        (schema.canonical(), schema.normalized(), schema.serialized().unwrap());
    assert_eq!(parse(&canonical).canonical(), canonical, "{text}");
    assert_eq!(parse(&canonical).normalized(), normalized, "{text}");
    assert_eq!(parse(&normalized).normalized(), normalized, "{text}");
    assert_eq!(parse(&normalized).canonical(), normalized, "{text}");
    assert_eq!(parse(&normalized).identity(), schema.identity(), "{text}");
    if schema.check_strict().is_err() {
        return false;
    }
    let again = parse(&serialized);
    assert_eq!(again.normalized(), normalized, "{text}");
    assert_eq!(
        Compatibility::Full.check(&again, &schema, CompareOptions::default()),
        Ok(Vec::new()),
        "{text}"
    );
    true
}

fn seeds() -> u64 {
    std::env::var("SCHEMA_MUTATIONS").map_or(300, |seeds| seeds.parse().unwrap())
}

#[test]
fn printing_is_idempotent_and_a_descriptor_loses_nothing() {
    on_small_stack(|| {
        let texts =
            (0..seeds()).map(|seed| edit(&mut Random::new(seed), [EVERYTHING, SHOP][seed as usize % 2]));
        let valid = texts.filter(|text| check(text)).count();
        assert!(valid as u64 > seeds() / 10, "{valid}");
    });
}

#[test]
fn a_damaged_descriptor_is_rejected_or_has_the_same_properties() {
    on_small_stack(|| {
        let original = STANDARD.decode(include_str!("everything.base64").trim()).unwrap();
        let damaged = (0..seeds()).map(|seed| {
            let (mut random, mut bytes) = (Random::new(seed), original.clone());
            for _ in 0..=random.index(2) {
                bytes[random.index(original.len())] ^= 1 << random.index(8);
            }
            STANDARD.encode(bytes)
        });
        let valid = damaged.filter(|text| check(text)).count();
        assert!(valid as u64 > seeds() / 20, "{valid}");
    });
}
