//! What Avro's Java parser accepts beyond the specification.

use super::{COLOR, codec, record, with};
use crate::Format::Avro;
use crate::tests::{assert_fails, assert_prints_stably, hex, on_small_stack, survives_mutations};
use crate::{Import, Schema};

/// Asserts that only the strict check refuses a text, and how it is printed.
#[track_caller]
fn tolerates(text: &str, canonical: &str, why: &str) {
    let schema = codec(text);
    assert_eq!(schema.check_new(), Ok(()));
    assert_fails(schema.check_strict(), why);
    assert_eq!(schema.canonical(), canonical);
    assert_prints_stably(&schema, &[]);
}

#[test]
fn the_default_of_an_enum_field_may_be_any_string() {
    let optional = record("R", &[&format!(r#"["null",{COLOR}],"default":"null""#)]);
    let inside = record("R", &[&format!(r#"{{"type":"array","items":{COLOR}}},"default":[""]"#)]);
    for text in [&optional, &inside] {
        tolerates(text, text, "the default of R.f0 is not");
    }
    assert_fails(codec(&optional).encode("{}"), "\"null\" is not a symbol of Color");
    assert_eq!(codec(&optional.replace(r#":"null""#, r#":"RED""#)).check_strict(), Ok(()));
}

#[test]
fn a_type_may_be_defined_again_in_the_same_way() {
    let once = record("R", &[COLOR, "\"Color\""]);
    assert_eq!(codec(&once).check_strict(), Ok(()));
    for again in [COLOR, &with(COLOR, r#""doc":"d","aliases":["Hue"],"default":"RED""#)] {
        tolerates(&record("R", &[COLOR, again]), &once, "Color is defined twice");
    }
    let first = with(&record("S", &[COLOR]), r#""p":{"a":1,"b":2},"q":0"#);
    let second = with(&record("S", &[r#""Color","doc":"d""#]), r#""q":0,"p":{"b":2,"a":1}"#);
    tolerates(&record("R", &[&first, &second]), &record("R", &[&first, "\"S\""]), "S is defined twice");
    assert_fails(codec(&format!("[{COLOR},{COLOR}]")).check_new(), "two branches of type Color");
}

#[test]
fn conflicting_definitions_stay_apart() {
    let reversed = COLOR.replace(r#""RED","BLUE""#, r#""BLUE","RED""#);
    let one = |field| record("S", &[field]);
    for (first, second) in [
        (COLOR.to_owned(), with(COLOR, r#""p":1"#)),
        (one(COLOR), one(&reversed)),
        (one(r#""int""#), one(r#""int","default":1"#)),
        (one(r#""int""#), one(r#""int","order":"ignore""#)),
    ] {
        let twice = codec(&record("R", &[&first, &second]));
        assert_fails(twice.check_new(), "is defined twice, in different ways");
        assert_ne!(twice.identity(), codec(&record("R", &[&first, &first])).identity());
    }
    let stored = codec(&record("R", &[&one(COLOR), &one(&reversed)]));
    assert_eq!(stored.decode(&[0, 0]).unwrap(), r#"{"f0":{"f0":"RED"},"f1":{"f0":"BLUE"}}"#);

    // Printing would move the second definition before the use of the first.
    let text = record("R", &["\"S\"", "\"Color\"", &one(&reversed)]);
    let moved = Schema::parse(Avro, &text, &[Import::new("Color", COLOR)]).unwrap();
    assert_fails(moved.check_new(), "Color is defined twice, in different ways");
}

#[test]
fn a_name_may_be_used_before_its_definition() {
    let why = "Color is used before its definition";
    for (early, printed) in [
        (r#"["null","Color"]"#, format!(r#"["null",{COLOR}]"#)),
        (r#"{"type":"Color"}"#, COLOR.to_owned()),
        (r#"{"type":"map","values":"Color"}"#, format!(r#"{{"type":"map","values":{COLOR}}}"#)),
    ] {
        tolerates(&record("a.R", &[early, COLOR]), &record("a.R", &[&printed, "\"Color\""]), why);
    }
    let elsewhere = record("a.R", &["\"Color\"", &with(COLOR, r#""namespace":"""#)]);
    assert_fails(Schema::parse(Avro, &elsewhere, &[]), "the type Color is not defined");
    let imports = [Import::new("R", record("R", &["\"Color\""]))];
    assert_fails(Schema::parse(Avro, COLOR, &imports), "in its reference R: the type Color is not defined");

    let text = record("R", &["\"Empty\"", "\"S\"", &record("S", &["\"int\""]), &record("Empty", &[])]);
    let json = r#"{"f0":{},"f1":{"f0":1},"f2":{"f0":2},"f3":{}}"#;
    assert_eq!(codec(&text).encode(json).unwrap(), [2, 4]);
    assert_eq!(codec(&text).validate(&[2, 4]), Ok(()));
    assert_fails(codec(&text).validate(&[2]), "ends in the middle");
}

#[test]
fn a_chain_of_later_names_needs_no_stack() {
    let chain = |length: usize, last: &str| {
        let link = |level: usize| record(&format!("T{level}"), &[&format!("\"T{}\"", level + 1)]);
        let links: Vec<_> = (0..length).map(link).collect();
        codec(&format!("[{},{}]", links.join(","), record(&format!("T{length}"), &[last])))
    };
    on_small_stack(move || {
        assert_eq!(chain(30, "\"int\"").check_new(), Ok(()));
        let long = chain(20_000, "\"int\"");
        assert_eq!(long.validate(&[0, 2]), Ok(()));
        assert_fails(long.check_new(), "nested too deeply");
        assert_fails(chain(20_000, "\"T0\"").validate(&[0; 100]), "ends in the middle");
    });
}

#[test]
fn the_text_need_not_be_strict_json() {
    let why = "not strict JSON";
    tolerates("// a\r\"int\"\0\u{1}", "\"int\"", why);
    let int = |value: &str| format!(r#"{{"type":"int","p":{value}}}"#);
    let infinite = r#"["Infinity","-Infinity","NaN","1e400"]"#;
    tolerates(&int(r#"[1e400,-1E+400,NaN,"1e400"]"#), &int(infinite), why);
    tolerates(
        &int(r#""\ud83d\ude00\ud83d\\ud83d\"\udc00""#),
        &int("\"😀\u{fffd}\\\\ud83d\\\"\u{fffd}\""),
        why,
    );
    assert_eq!(codec(&int(r#"[-0,-0.0,1e-0,"-0"]"#)).canonical(), int(r#"[0,-0.0,1.0,"-0"]"#));
    assert_eq!(codec(&record("R", &[r#""int","default":-0"#])).check_strict(), Ok(()));
    for broken in [&int("inf"), &int("1,"), &int("\"\\"), "\"int\" x", "\"\\é", "\"\\ud8"] {
        assert_fails(Schema::parse(Avro, broken, &[]), "invalid JSON");
    }
}

#[test]
fn a_quoted_float_default_has_javas_syntax() {
    let double = |default: &str| record("R", &[&format!(r#""double","default":"{default}""#)]);
    for (default, number) in [
        ("1.5", 1.5),
        (" 2.5f ", 2.5),
        ("-1e2D", -100.0),
        ("-0x1.8p1", -3.0),
        ("0X.0000000000001P-1022d", 5e-324),
        ("+Infinity", f64::INFINITY),
    ] {
        tolerates(&double(default), &double(default), "the default of R.f0 is not");
        assert_eq!(codec(&double(default)).encode("{}").unwrap(), number.to_le_bytes());
    }
    for default in ["", "f", "0x1", "0xp1", "1.5ff"] {
        assert_fails(codec(&double(default)).check_new(), "the default of R.f0 is not");
    }
    assert_eq!(codec(&double("NaN")).check_strict(), Ok(()));
    assert_fails(codec(&double("1.5")).encode(r#"{"f0":"1.5"}"#), "expected a number");
}

#[test]
fn only_the_strict_check_limits_names_and_bytes() {
    let fixed = |default| format!(r#"{{"type":"fixed","name":"F","size":2}},"default":"{default}""#);
    for (text, why) in [
        (record("my-db.R", &[]), "the name \"my-db\" in my-db.R is invalid"),
        (record("R", &[&COLOR.replace("RED", "RÖD")]), "the name \"RÖD\" in Color is invalid"),
        (record("R", &[r#""bytes","default":"€""#]), "the default of R.f0 is not"),
        (record("R", &[&fixed("")]), "the default of R.f0 is not"),
    ] {
        tolerates(&text, &text, why);
    }
    assert_eq!(codec(&record("a.b.R", &[&fixed("ÿÿ")])).check_strict(), Ok(()));
}

#[test]
fn mutated_lenient_schemas_never_panic() {
    let text = record(
        "R",
        &["\"Color\"", COLOR, COLOR, r#""float",/**/"default":"0x1p-0","p":[-0,1e999,"\ud800"]"#],
    );
    let json = r#"{"f0":"RED","f1":"BLUE","f2":"RED","f3":1.0}"#;
    survives_mutations(Avro, text.leak(), Vec::new(), hex("0002000000803f"), json);
}
