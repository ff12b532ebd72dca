//! The rules of compatibility, and their wording in both directions.

use crate::Format::Protobuf;
use crate::{CompareOptions, Compatibility, Import, Incompatibility, Schema};

fn check(level: Compatibility, old: &str, new: &str) -> Vec<Incompatibility> {
    let [old, new] = [old, new].map(|text| Schema::parse(Protobuf, text, &[]).unwrap());
    level.check(&new, &old, CompareOptions::default()).unwrap()
}

fn message(body: &str) -> String {
    format!("message M {{ {body} }} message A {{}} message B {{}} enum E {{ X = 0; }} enum F {{ Y = 0; }}")
}

#[test]
fn types_change_only_within_their_family() {
    let families: [&[&str]; 9] = [
        &["int32", "int64", "uint32", "uint64", "bool", "E", "F"],
        &["sint32", "sint64"],
        &["string", "bytes"],
        &["fixed32", "sfixed32"],
        &["fixed64", "sfixed64"],
        &["float"],
        &["double"],
        &["A"],
        &["B"],
    ];
    let types = || families.iter().flat_map(|family| family.iter().map(move |name| (family, name)));
    for ((old_family, old), (new_family, new)) in types().flat_map(|old| types().map(move |new| (old, new))) {
        let found = check(
            Compatibility::Backward,
            &message(&format!("{old} a = 1;")),
            &message(&format!("{new} b = 1;")),
        );
        assert_eq!(found.is_empty(), old_family == new_family, "{old} to {new}");
    }
}

#[test]
fn each_change_of_a_message_has_its_verdict() {
    let (two, both) = ("int32 a = 1; int32 b = 2;", "oneof o { int32 a = 1; int32 b = 2; }");
    let (one_inside, one) = ("oneof o { int32 a = 1; } int32 b = 2;", "oneof o { int32 a = 1; }");
    let entry =
        "repeated AEntry a = 1; message AEntry { option map_entry = true; string key = 1; A value = 2; }";
    for (old, new, expected) in [
        (two, "int32 a = 1; string c = 3;", ""),
        (two, "int32 a = 1; int32 b = 3;", ""),
        ("message N {} message O {}", "message P {} message O {} message N {}", ""),
        ("enum G { Z = 0; }", "", ""),
        ("message N { message O {} }", "", "MESSAGE_REMOVED M.N"),
        ("message N { int32 a = 1; }", "message N { string a = 1; }", "FIELD_SCALAR_KIND_CHANGED M.N.a"),
        ("A a = 1;", "B a = 1;", "FIELD_NAMED_TYPE_CHANGED M.a"),
        ("A a = 1;", "bytes a = 1;", "FIELD_KIND_CHANGED M.a"),
        ("A a = 1; M m = 2;", "repeated .A a = 1; M m = 2;", ""),
        ("Lost a = 1;", "Other a = 1;", "FIELD_NAMED_TYPE_CHANGED M.a"),
        ("other.A a = 1;", "A a = 1;", ""),
        ("map<string, A> a = 1;", "map<string, A> b = 1;", ""),
        (entry, "map<string, A> a = 1;", ""),
        ("map<string, int32> a = 1;", "map<string, string> b = 1;", "FIELD_SCALAR_KIND_CHANGED M.b.value"),
        ("group G = 1 { int32 a = 1; }", "group G = 1 { float a = 1; }", "FIELD_SCALAR_KIND_CHANGED M.G.a"),
        ("optional int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED M.a"),
        ("optional string a = 1;", "repeated string a = 1;", ""),
        ("int32 a = 1;", "repeated int32 a = 1;", ""),
        ("", "required int32 a = 1;", "REQUIRED_FIELD_ADDED M.a"),
        ("optional int32 a = 1;", "required int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED M.a"),
        ("required int32 a = 1;", "optional int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED M.a"),
        ("required E a = 1;", "repeated E a = 1;", "FIELD_NUMERIC_LABEL_CHANGED M.a"),
        ("optional string a = 1;", "required string a = 1;", ""),
        ("required A a = 1;", "optional A a = 1;", ""),
        ("int32 a = 1;", "required int32 a = 1;", ""),
        (one, "required int32 a = 1;", "REQUIRED_FIELD_ADDED M.a"),
        ("group G = 1 { int32 a = 1; }", "group H = 1 { int32 a = 1; }", ""),
        ("google.type.Decimal a = 1;", "confluent.type.Decimal a = 1;", ""),
        ("message A {} A a = 1;", "message A {} .A a = 1;", "FIELD_NAMED_TYPE_CHANGED M.a"),
        ("oneof o {} int32 a = 1;", one, ""),
        ("oneof o {} int32 a = 1; int32 b = 2;", both, "MULTIPLE_FIELDS_MOVED_TO_ONEOF M.b"),
        ("oneof o { int32 a = 1; } oneof p { int32 b = 2; }", both, "FIELD_MOVED_TO_EXISTING_ONEOF M.b"),
        ("required int32 a = 1;", "reserved 1;", "REQUIRED_FIELD_REMOVED M.a"),
        (two, one_inside, ""),
        (one, both, ""),
        (both, two, ""),
        (both, "oneof renamed { int32 a = 1; int32 b = 2; }", ""),
        (both, one, "ONEOF_FIELD_REMOVED M.b"),
        (two, both, "MULTIPLE_FIELDS_MOVED_TO_ONEOF M.b"),
        (one_inside, both, "FIELD_MOVED_TO_EXISTING_ONEOF M.b"),
    ] {
        let (old, new) = (message(old), message(new));
        let found = check(Compatibility::Backward, &old, &new);
        let rules: Vec<_> = found.iter().map(|it| format!("{} {}", it.rule, it.path)).collect();
        assert_eq!(rules.join(", "), expected, "{old} to {new}");
        let reversed = check(Compatibility::Forward, &new, &old);
        assert_eq!(reversed.len(), found.len());
        assert!(
            reversed.iter().zip(&found).all(|(a, b)| a.rule == b.rule && a.problem != b.problem),
            "{new}"
        );
    }
}

#[test]
fn findings_are_worded_for_the_new_schema() {
    let text = |level, old: &str, new: &str| check(level, old, new)[0].to_string();
    for level in [Compatibility::Backward, Compatibility::Forward] {
        assert_eq!(
            text(level, "message M { int32 age = 2; }", "message M { string age = 2; }"),
            "FIELD_SCALAR_KIND_CHANGED at M.age: field 2 is string in the new schema and int32 in the old one; \
             keep it as int32, or reserve 2 and give the field a new number"
        );
        assert!(
            text(level, "package a;", "package b;").contains("\"b\" in the new schema and \"a\" in the old")
        );
    }
    assert!(text(Compatibility::Forward, "", "message M {}").contains("the new schema adds this message"));
}

#[test]
fn the_referenced_messages_that_fields_use_are_compared() {
    let schema = |reference| {
        let imports = [Import::new("a.proto", reference)];
        Schema::parse(Protobuf, "import 'a.proto'; message M { A a = 1; }", &imports).unwrap()
    };
    let old = schema("message A { int32 n = 1; } message Unused {}");
    let check = |new| Compatibility::Full.check(&schema(new), &old, CompareOptions::default()).unwrap();
    assert_eq!(check("message A { int64 n = 1; }"), []);
    assert_eq!(check("message A { string n = 1; }")[0].path, "A.n");
}

#[test]
fn a_referenced_message_may_move_to_another_package() {
    let schema = |package: &str, ty: &str| {
        let imports = [Import::new("a.proto", format!("package {package}; message A {{ {ty} n = 1; }}"))];
        Schema::parse(Protobuf, &format!("import 'a.proto'; message M {{ {package}.A a = 1; }}"), &imports)
            .unwrap()
    };
    let old = schema("v1", "int32");
    let check =
        |ty| Compatibility::Full.check(&schema("shop.v2", ty), &old, CompareOptions::default()).unwrap();
    assert_eq!(check("int64"), []);
    assert_eq!(check("string")[0].rule, "FIELD_SCALAR_KIND_CHANGED");
}

#[test]
fn a_long_chain_needs_no_stack_and_findings_are_bounded() {
    crate::tests::on_small_stack(|| {
        let chain = |ty| {
            (0..5_000)
                .map(|at| format!("message M{at} {{ M{} m = 1; {ty} a = 2; }}", (at + 1) % 5_000))
                .collect::<String>()
        };
        assert_eq!(check(Compatibility::Backward, &chain("int32"), &chain("int64")), []);
        assert_eq!(check(Compatibility::Backward, &chain("int32"), &chain("float")).len(), 100);
    });
}
