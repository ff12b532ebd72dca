//! Finds a schema in the texts that Confluent's registry and Karapace store for it.

use crate::Format::Protobuf;
use crate::{Import, Schema};

const RULES: &str = "syntax = 'proto3'; package p; import 'google/protobuf/descriptor.proto';
    message Rule { int32 least = 1; bool on = 2; repeated string in = 3; Rule inner = 4; string pattern = 5; }
    extend google.protobuf.FieldOptions { Rule rule = 5000; double weight = 5001; repeated string names = 5002; }";

fn parse(text: &str) -> Schema {
    Schema::parse(Protobuf, text, &[Import::new("rules.proto", RULES)])
        .unwrap_or_else(|why| panic!("{why}: {text}"))
}

fn proto2(body: &str) -> String {
    format!("syntax = 'proto2'; package p; {body}")
}

fn proto3(body: &str) -> String {
    format!("syntax = 'proto3'; package p; {body}")
}

fn options(options: &str) -> String {
    proto3(&format!("message M {{ int32 a = 1 [{options}]; }}"))
}

fn default(ty: &str, value: &str) -> String {
    proto2(&format!("message M {{ optional {ty} a = 1 [default = {value}]; }}"))
}

fn descriptor(text: &str) -> String {
    parse(text).serialized().unwrap()
}

/// Whether `sent` finds `stored` in Ottla's layout, which does not show that another registry wrote it.
fn finds(sent: &str, stored: &str, normalizes: bool) -> bool {
    parse(sent).may_be_stored_as(&parse(&parse(stored).canonical()), normalizes)
}

#[test]
fn a_text_finds_what_a_registry_printed() {
    let message = |body: &str| proto2(&format!("message M {{ {body} }}"));
    let extend = "extend M { optional int32 x = 9; }";
    for (sent, stored) in [
        // Confluent's registry.
        (options("(u) = { in: 'a' least: 1 in: 'b' }"), options("(u) = { in: ['a', 'b'], least: 1 }")),
        (options("(u) = { (v.w): 1 }"), options("(u) = { v.w: 1 }")),
        (options(r"(u) = '\303\251 \u00e9'"), options("(u) = 'Ã© u00e9'")),
        (options("(json_name) = 'b'"), options("json_name = 'b'")),
        (default("bytes", "'abc'"), default("bytes", "abc")),
        (default("bytes", "'a b'"), default("bytes", "a b")),
        (default("int32", "'5'"), default("int32", "5")),
        (message("optional int32 a = 010;"), message("optional int32 a = 10;")),
        (message("reserved 5 to 2147483647;"), message("reserved 5 to max;")),
        (message("extend M { optional group G = 9 {} }"), message("extend M {}")),
        (proto2("import weak 'a.proto'; import './b.proto';"), proto2("import 'b.proto';")),
        // Karapace.
        (options("(rule) = { least: 0, on: true }"), options("(rule) = { least: '0', on: 'true' }")),
        (options("(u) = { a: 1.0, b: [X, Y] }"), options("(u) = { a: '1.0', b: ['X', 'Y'] }")),
        (options("(names) = ['a', 'b']"), options("(names) = [a, b]")),
        (default("string", "''"), message("optional string a = 1;")),
        (proto3("enum E { A = 0; reserved 5; }"), proto3("enum E { A = 0; }")),
        (message(extend), message("") + extend),
    ] {
        assert!(finds(&sent, &stored, false) && finds(&sent, &stored, true), "{sent}");
    }
}

#[test]
fn a_text_finds_what_confluents_registry_normalized() {
    let entry = "message Pair { option map_entry = true; string key = 1; M value = 2; }";
    for (sent, stored) in [
        (proto3("enum E { A = 0; B = -1; }"), proto3("enum E { B = -1; A = 0; }")),
        (proto2("enum E { B = 2; C = 1; A = 1; }"), "package p; enum E { A = 1; C = 1; B = 2; }".to_owned()),
        (options("(weight) = 0.12345"), options("(p.weight) = 0.123")),
        (options("(weight) = 0.0025"), options("(p.weight) = 0.002")),
        (options("(weight) = 1, (weight) = 2"), options("(p.weight) = 2")),
        (default("double", "0.00001"), default("double", "0")),
        (options("(u) = { c: 0x10, b: [1.0], a: [] }"), options("(u) = { b: 1, c: 16 }")),
        (
            options("(rule).in = 'a', (rule).on = true, (rule).in = 'a'"),
            options("(p.rule) = { in: 'a', on: true }"),
        ),
        (
            options("(rule).inner.least = 1, (rule).inner.on = true"),
            options("(p.rule) = { inner: [{ least: 1 }, { on: true }] }"),
        ),
        (options("(rule).inner.(v.w) = 1"), options("(p.rule) = { inner: { v.w: 1 } }")),
        (
            proto3(&format!("message M {{ repeated Pair a = 1; }} {entry}")),
            proto3("message M { map<string, .p.M> a = 1; }"),
        ),
    ] {
        assert!(finds(&sent, &stored, true), "{sent}");
        assert!(!finds(&sent, &stored, false), "{sent}");
    }
}

#[test]
fn a_descriptor_finds_what_each_registry_kept() {
    let file = |id: &str, entry: &str, note: &str, rest: &str| {
        proto3(&format!(
            "message M {{ int32 id = 1 {id}; repeated .p.M.TagsEntry tags = 2; {note}
                message TagsEntry {{ {entry} string key = 1; string value = 2; }} }} {rest}"
        ))
    };
    let (entry, note) = ("option map_entry = true;", "optional string note = 3;");
    let rest = "option go_package = 'p'; enum E { reserved 5; A = 0; } service S { rpc Get(M) returns (M); }";
    let sent = descriptor(&file("[deprecated = true, lazy = true, (rule).least = 1]", entry, note, rest));
    for stored in [
        // Confluent's registry 8.3, 7.0 and 6.2, and Karapace.
        file("[json_name = 'id', deprecated = true]", entry, note, rest),
        file("[deprecated = true]", entry, note, "enum E { A = 0; }"),
        file("", entry, "oneof _note { string note = 3; }", "enum E { A = 0; }"),
        file("", "", note, "option go_package = 'p'; enum E { A = 0; }"),
    ] {
        assert!(finds(&sent, &stored, false) && finds(&sent, &stored, true), "{stored}");
    }
    // No registry drops the one and keeps the other.
    assert!(!finds(&sent, &file("", entry, note, rest), false));

    let sent = descriptor(&proto2(
        "option optimize_for = SPEED; message M { optional group G = 1 { optional bytes b = 1 [default = 'x']; } }",
    ));
    for stored in [
        "option optimize_for = SPEED;
            message M { optional .p.M.G g = 1; message G { optional bytes b = 1 [default = x]; } }",
        "option optimize_for = 1; message M { .p.M.G g = 1; message G { bytes b = 1; } }",
    ] {
        assert!(finds(&sent, &proto2(stored), false), "{stored}");
    }
    assert!(finds(
        &descriptor(&options("(confluent.field_meta) = {}, jstype = JS_STRING")),
        &options("jstype = JS_STRING"),
        false
    ));
}

#[test]
fn lost_escapes_and_another_order_count_only_in_a_foreign_text() {
    for (sent, stored) in [
        (options(r"(rule).pattern = '^\\d+\\.x$'"), options(r"(rule).pattern = '^\d+\.x$'")),
        (options(r"(u) = 'C:\\xyz\\users'"), options(r"(u) = 'C:\xyz\users'")),
        (options(r"(u) = 'a\nb'"), options("(u) = 'a\n    b'")),
        (proto3("message M { M b = 2; M a = 1; }"), proto3("message M { M a = 1; M b = 2; }")),
    ] {
        assert!(parse(&sent).may_be_stored_as(&parse(&stored), false), "{sent}");
        assert!(!finds(&sent, &stored, false), "{sent}");
    }
}

#[test]
fn a_real_change_is_never_taken_for_a_rewrite() {
    let message = |body: &str| proto3(&format!("message M {{ {body} }}"));
    let tags = |tags: &str| options(&format!("(confluent.field_meta) = {{ tags: [{tags}] }}"));
    let plain = message("int32 a = 1;");
    for (new, old) in [
        (message("int32 a = 1; int32 b = 2;"), plain.clone()),
        (message("int32 a = 2;"), plain.clone()),
        (message("int64 a = 1;"), plain.clone()),
        (message("repeated int32 a = 1;"), plain.clone()),
        (message("optional int32 a = 1;"), plain.clone()),
        (message("oneof o { int32 a = 1; }"), plain.clone()),
        (message("int32 a = 1; reserved 2;"), plain.clone()),
        (proto3("message N {} message M { int32 a = 1; }"), plain.clone() + "message N {}"),
        (tags("'PII'"), plain.clone()),
        (tags("'PII', 'SECRET'"), tags("'PII'")),
        (options("(confluent.field_meta).rules = { expr: 'this > 0' }"), plain.clone()),
        (plain.clone(), options("deprecated = true")),
        (plain.clone(), options("(rule).least = 1")),
        (options("(rule).least = 2"), options("(rule).least = 1")),
        (options("(u) = '1.10'"), options("(u) = '1.1'")),
        (
            options("(u) = { a: [{ b: 1, c: 2 }, { b: 3 }] }"),
            options("(u) = { a: [{ b: 1 }, { b: 3, c: 2 }] }"),
        ),
        (options("(names) = ['a', 'b']"), options("(names) = ['b', 'a']")),
        (default("int32", "2"), default("int32", "1")),
        (default("double", "0.1234"), default("double", "0.1231")),
        (default("int32", "2"), proto2("message M { optional int32 a = 1; }")),
    ] {
        assert_ne!(parse(&new).identity(), parse(&old).identity(), "{new}");
        for sent in [&new, &descriptor(&new)] {
            for normalizes in [false, true] {
                assert!(!finds(sent, &old, normalizes), "{new}");
                assert!(!parse(sent).may_be_stored_as(&parse(&old), normalizes), "{new}");
            }
        }
    }
    // Text loses no options, and a tagged descriptor only those that Confluent's registry 8.3 drops.
    assert!(!finds(&options("deprecated = true"), &plain, true));
    let tagged = |more: &str| tags("'PII'") + more;
    assert!(!finds(&descriptor(&tagged("service S {}")), &tagged(""), false));
}

#[test]
fn an_identity_ignores_spelling_but_not_a_default() {
    let identity = |text: String| parse(&text).identity();
    for (one, other) in [
        (proto3("enum E { A = 0; B = -1; }"), proto3("enum E { B = -1; A = 0; }")),
        (proto2("enum E { Z = 1; B = 2; A = 1; }"), proto2("enum E { A = 1; Z = 1; B = 2; }")),
        (options("(u) = { b: 1 a: [2] b: 3 c: [] }"), options("(u) = { a: 2, b: [1, 3] }")),
        (options("(u).a.(b) = 1"), options("(u) = { a { [b]: 1 } }")),
        (default("bytes", "'abc'"), default("bytes", "abc")),
        (proto3(r"import '.\\a//b.proto';"), proto3("import 'a/b.proto';")),
    ] {
        assert_eq!(identity(one), identity(other));
    }
    assert_ne!(identity(proto2("enum E { B = 2; A = 1; }")), identity(proto2("enum E { A = 1; B = 2; }")));
}
