//! Generated pairs of schemas, against a writer and a resolving reader that share no code with the crate.

use std::collections::HashMap;

use ottla_base::random::Random;
use serde_json::{Value, json};

use super::codec;
use crate::tests::{Choices, assert_prints_stably, broken_rules};

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

/// Returns a type and a default for it. `outer` is the name of the enclosing record.
fn generate(choices: &mut Choices, seed: u64, depth: usize, outer: &str) -> (Value, Value) {
    let child = |step| Choices::seed(seed, step);
    let usual = format!("n.T{}", seed % 1_000_000);
    let name = if choices.deviates() {
        ["m.", "n.Re"][choices.0.index(2)].to_owned() + &usual[2..]
    } else {
        usual.clone()
    };
    let aliases = if name != usual && choices.0.one_in(2) { json!([usual]) } else { json!([]) };
    match if depth == 0 { 9 } else { choices.pick(seed, 0, if depth < 4 { 10 } else { 5 }) } {
        0..=2 => {
            let index = choices.pick(seed, 1, 8);
            (json!(PRIMITIVES[index]), json!([null, true, 1, 1, 1.5, 1e-9, "", "x"])[index].clone())
        }
        3 => {
            let size = choices.pick(seed, 1, 3);
            (
                json!({"type": "fixed", "name": name, "aliases": aliases, "size": size}),
                json!("x".repeat(size)),
            )
        }
        4 => {
            let symbols = &["C", "B", "A"][choices.pick(seed, 1, 3)..];
            let mut ty = json!({"type": "enum", "name": name, "aliases": aliases, "symbols": symbols});
            if choices.pick(seed, 2, 2) == 0 {
                ty["default"] = json!("A");
            }
            (ty, json!("A"))
        }
        5 => (json!({"type": "array", "items": generate(choices, child(1), depth + 1, outer).0}), json!([])),
        6 => (
            json!({"z": 1, "type": "map", "values": generate(choices, child(1), depth + 1, outer).0}),
            json!({}),
        ),
        7 | 8 => {
            let mut branches = vec![json!("null")];
            for step in 0..choices.pick(seed, 1, 4) {
                let branch = if step == 2 {
                    json!(outer)
                } else {
                    generate(choices, child(2 + step), depth + 1, outer).0
                };
                if !branch.is_array() && !branches.iter().any(|other| label(other) == label(&branch)) {
                    branches.push(branch);
                }
            }
            (json!(branches), Value::Null)
        }
        _ => {
            let (mut fields, mut defaults) = (Vec::new(), json!({}));
            for step in 0..choices.pick(seed, 1, 4) + if depth == 0 { 2 } else { 0 } {
                let (ty, default) = generate(choices, child(2 + step), depth + 1, &name);
                let field_name = format!("{}{step}", if choices.deviates() { "g" } else { "f" });
                let mut field = json!({"type": ty, "name": field_name, "doc": "é\n"});
                if choices.pick(seed, 10 + step, 2) == 0 {
                    field["aliases"] = json!([format!("f{step}"), "a"]);
                }
                if choices.pick(seed, 20 + step, 2) == 0 {
                    field["default"] = default.clone();
                }
                defaults[field_name] = default;
                fields.push(field);
            }
            if choices.deviates() {
                fields.reverse();
            }
            (json!({"fields": fields, "type": "record", "name": name, "aliases": aliases}), defaults)
        }
    }
}

fn label(ty: &Value) -> &Value {
    ty.get("name").or(ty.get("type")).unwrap_or(ty)
}

fn kind(ty: &Value) -> &str {
    ty.get("type").unwrap_or(ty).as_str().unwrap_or("union")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The records of a schema by their names.
struct Names<'a>(HashMap<&'a str, &'a Value>);

impl<'a> Names<'a> {
    fn of(schema: &'a Value) -> Names<'a> {
        let (mut names, mut pending) = (HashMap::new(), vec![schema]);
        while let Some(value) = pending.pop() {
            if value["type"] == "record" {
                names.insert(value["name"].as_str().unwrap(), value);
            }
            pending
                .extend(list(value).iter().chain(value.as_object().into_iter().flat_map(|it| it.values())));
        }
        Names(names)
    }

    fn get(&self, ty: &'a Value) -> &'a Value {
        ty.as_str().and_then(|name| self.0.get(name).copied()).unwrap_or(ty)
    }

    fn write(&self, ty: &'a Value, depth: usize, random: &mut Random, out: &mut Vec<u8>) {
        let ty = self.get(ty);
        let few = |random: &mut Random, count: usize| if depth > 8 { 0 } else { random.index(count) };
        match kind(ty) {
            "null" => {}
            "boolean" => out.push(random.index(2) as u8),
            "int" => write_long((random.bits() as i32).into(), out),
            "long" => write_long(random.bits() as i64, out),
            "float" => out.extend(1.5f32.to_le_bytes()),
            "double" => out.extend(1.5f64.to_le_bytes()),
            "bytes" | "string" => out.extend(b"\x04hi"),
            "fixed" => out.extend(vec![7; ty["size"].as_u64().unwrap() as usize]),
            "enum" => write_long(random.index(list(&ty["symbols"]).len()) as i64, out),
            "record" => list(&ty["fields"])
                .iter()
                .for_each(|field| self.write(&field["type"], depth + 1, random, out)),
            "union" => {
                let index = few(random, list(ty).len());
                write_long(index as i64, out);
                self.write(&ty[index], depth + 1, random, out);
            }
            collection => {
                for _ in 0..few(random, 3) {
                    let mut item = if collection == "map" { b"\x02k".to_vec() } else { Vec::new() };
                    self.write(ty.get("items").unwrap_or(&ty["values"]), depth + 1, random, &mut item);
                    let header = if random.one_in(2) { vec![1] } else { vec![-1, item.len() as i64] };
                    header.into_iter().for_each(|number| write_long(number, out));
                    out.extend(item);
                }
                out.push(0);
            }
        }
    }
}

fn write_long(number: i64, out: &mut Vec<u8>) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    while rest > 127 {
        out.push(rest as u8 | 128);
        rest >>= 7;
    }
    out.push(rest as u8);
}

fn read_long(input: &mut &[u8]) -> i64 {
    let bytes = input.split_off(..=input.iter().position(|byte| *byte < 128).unwrap()).unwrap();
    let number = bytes.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 127));
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

/// The specification's list of what it means for two schemas to match, apart from unions.
fn matches(reader: &Value, writer: &Value) -> bool {
    let simple = |ty: &Value| ty["name"].as_str().map(|name| name[2..].to_owned());
    match (kind(writer), kind(reader)) {
        ("int", "long") | ("int" | "long", "float") | ("int" | "long" | "float", "double") => true,
        ("string", "bytes") | ("bytes", "string") => true,
        (one, other) => {
            one == other
                && (simple(reader) == simple(writer) || list(&reader["aliases"]).contains(&writer["name"]))
        }
    }
}

/// Reads one value, or returns `None` where the specification signals an error.
fn read<'a>(names: [&Names<'a>; 2], reader: &'a Value, writer: &'a Value, input: &mut &[u8]) -> Option<()> {
    let (reader, writer) = (names[0].get(reader), names[1].get(writer));
    if writer.is_array() {
        return read(names, reader, &writer[read_long(input) as usize], input);
    }
    if reader.is_array() {
        let mut branches = list(reader).iter().map(|branch| names[0].get(branch));
        let exact =
            branches.clone().find(|branch| kind(branch) == kind(writer) && label(branch) == label(writer));
        return read(
            names,
            exact.or_else(|| branches.find(|branch| matches(branch, writer)))?,
            writer,
            input,
        );
    }
    matches(reader, writer).then_some(())?;
    let size = match kind(writer) {
        "null" => 0,
        "boolean" => 1,
        "float" => 4,
        "double" => 8,
        "bytes" | "string" => read_long(input) as usize,
        "fixed" => writer["size"].as_u64().filter(|size| reader["size"] == *size)? as usize,
        "int" | "long" => {
            read_long(input);
            0
        }
        "enum" => {
            let symbol = &writer["symbols"][read_long(input) as usize];
            (list(&reader["symbols"]).contains(symbol) || reader.get("default").is_some()).then_some(0)?
        }
        "record" => {
            let mut unset: Vec<_> = list(&reader["fields"]).iter().collect();
            for written in list(&writer["fields"]) {
                let is_same = |field: &&Value| {
                    field["name"] == written["name"] || list(&field["aliases"]).contains(&written["name"])
                };
                match unset.iter().position(is_same) {
                    Some(index) => read(names, &unset.remove(index)["type"], &written["type"], input)?,
                    None => read([names[1]; 2], &written["type"], &written["type"], input).unwrap(),
                }
            }
            unset.iter().all(|field| field.get("default").is_some()).then_some(0)?
        }
        collection => {
            let key = if collection == "map" { "values" } else { "items" };
            while let count @ (-1 | 1) = read_long(input) {
                if count < 0 {
                    read_long(input);
                }
                *input = &input[if collection == "map" { 2 } else { 0 }..];
                read(names, &reader[key], &writer[key], input)?;
            }
            0
        }
    };
    *input = &input[size..];
    Some(())
}

#[test]
fn a_compatible_reader_reads_all_data_of_the_writer() {
    let (mut compatible, mut incompatible, mut confirmed) = (0, 0, 0);
    for seed in 0..600 {
        let version = |number| {
            generate(&mut Choices(Random::new(seed * 2 + number)), Random::new(seed).bits(), 0, "").0
        };
        let (reader, writer) = (version(0), version(1));
        let (parsed_reader, parsed_writer) = (codec(&reader.to_string()), codec(&writer.to_string()));
        assert_eq!(parsed_writer.check_new(), Ok(()), "seed {seed}");
        assert_prints_stably(&parsed_writer, &[]);
        assert_eq!(codec(&parsed_writer.normalized()).identity(), parsed_writer.identity(), "seed {seed}");
        assert_eq!(broken_rules(&codec(&parsed_writer.normalized()), &parsed_writer), [""; 0], "seed {seed}");

        let (reader_names, writer_names, mut random) =
            (Names::of(&reader), Names::of(&writer), Random::new(seed));
        let is_read = (0..30).all(|_| {
            let mut data = Vec::new();
            writer_names.write(&writer, 0, &mut random, &mut data);
            assert_eq!(parsed_writer.validate(&data), Ok(()), "seed {seed}");
            let mut input = &data[..];
            read([&reader_names, &writer_names], &reader, &writer, &mut input)
                .inspect(|()| assert!(input.is_empty()))
                .is_some()
        });
        if broken_rules(&parsed_reader, &parsed_writer).is_empty() {
            assert!(is_read, "seed {seed}: {reader} cannot read {writer}");
            compatible += usize::from(reader != writer);
        } else {
            incompatible += 1;
            confirmed += usize::from(!is_read);
        }
    }
    // Random data does not reach every branch, but it must confirm nearly every refusal.
    assert!(
        compatible > 100 && incompatible > 100 && confirmed * 20 > incompatible * 19,
        "{compatible} {incompatible} {confirmed}"
    );
}
