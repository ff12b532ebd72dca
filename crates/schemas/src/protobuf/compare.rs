//! Finds what keeps one schema from reading the data of another. Messages are matched by name, and fields by
//! number.

use std::collections::{HashMap, HashSet, VecDeque};

use prost_types::field_descriptor_proto::Type as Scalar;

use super::Schema;
use super::ast::{Label, scalar_name};
use super::types::{FieldType, Kind, MessageType, Types};
use crate::compatibility::{Incompatibility, NewIs};
use crate::limits::{CompareBudget, MAX_NAME_BYTES};

/// A step is one field or oneof.
const MAX_STEPS: usize = 2_000_000;
/// The comparison stops after this many findings.
const MAX_FINDINGS: usize = 100;

pub(super) fn compare(
    reader: &Schema,
    writer: &Schema,
    new_is: NewIs,
    shared: &mut CompareBudget,
) -> Result<Vec<Incompatibility>, String> {
    let mut comparison = Comparison {
        reader: &reader.types,
        writer: &writer.types,
        new_is,
        queue: VecDeque::new(),
        queued: HashSet::new(),
        found: Vec::new(),
    };
    if reader.file.package != writer.file.package {
        let (new, old) = comparison.new_and_old(&reader.file.package, &writer.file.package);
        let problem = format!("the package is \"{new}\" in the new schema and \"{old}\" in the old one");
        let remedy = "keep the old package, or register the schema under another subject";
        comparison.report("PACKAGE_CHANGED", "package", problem, remedy);
        return Ok(comparison.found);
    }
    for (id, message) in writer.types.own_messages().filter(|(_, it)| !it.is_map_entry && !it.is_group) {
        match reader.types.own_message(&message.name) {
            Some(other) => comparison.enqueue(other, id, None),
            None => comparison.missing_message(message),
        }
    }
    let mut budget = shared.start(MAX_STEPS);
    while comparison.found.len() < MAX_FINDINGS
        && let Some((read, written, path)) = comparison.queue.pop_front()
    {
        let (read, written) = (reader.types.message(read), writer.types.message(written));
        budget
            .spend(1 + read.fields.len() + read.oneofs.len() + written.fields.len() + written.oneofs.len())?;
        let path = path.as_ref().unwrap_or(&written.name);
        comparison.fields(path, read, written);
        comparison.oneofs(path, read, written);
    }
    shared.finish(MAX_STEPS, &budget);
    Ok(comparison.found)
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    new_is: NewIs,
    /// The reader's and the writer's messages that are still to be compared. A map entry has the path of its field.
    queue: VecDeque<(usize, usize, Option<String>)>,
    queued: HashSet<(usize, usize)>,
    found: Vec<Incompatibility>,
}

impl Comparison<'_> {
    fn new_and_old<T>(&self, reader: T, writer: T) -> (T, T) {
        if self.new_is == NewIs::Reader { (reader, writer) } else { (writer, reader) }
    }

    fn report(&mut self, rule: &'static str, path: &str, problem: String, remedy: &str) {
        if self.found.len() < MAX_FINDINGS {
            self.found.push(Incompatibility {
                rule,
                path: path.to_owned(),
                problem,
                remedy: remedy.to_owned(),
            });
        }
    }

    /// Reports the problem and remedy for a new reader, or those for a new writer.
    fn report_either(&mut self, rule: &'static str, path: &str, reader: [&str; 2], writer: [&str; 2]) {
        let ([problem, remedy], _) = self.new_and_old(reader, writer);
        self.report(rule, path, problem.to_owned(), remedy);
    }

    fn enqueue(&mut self, read: usize, written: usize, path: Option<String>) {
        if self.queued.insert((read, written)) {
            self.queue.push_back((read, written, path));
        }
    }

    fn missing_message(&mut self, message: &MessageType) {
        // The finding for an outer message covers those inside it.
        let outer = message.name.rsplit_once('.').map_or("", |(outer, _)| outer);
        if self.writer.own_message(outer).is_some() && self.reader.own_message(outer).is_none() {
            return;
        }
        self.report_either(
            "MESSAGE_REMOVED",
            &message.name,
            [
                "the new schema lacks this message, which old records may have",
                "keep the message under its old name",
            ],
            [
                "the new schema adds this message, which the old one cannot read",
                "define it in a referenced schema, or use the level BACKWARD",
            ],
        );
    }

    fn fields(&mut self, path: &str, read: &MessageType, written: &MessageType) {
        for field in &written.fields {
            match read.field(field.number) {
                Some(other) => self.field(path, other, field),
                None if field.label == Label::Required => self.report_either(
                    "REQUIRED_FIELD_REMOVED",
                    &format!("{path}.{}", field.name),
                    ["the new schema lacks this required field", "keep the field"],
                    ["the new schema adds this field as required", "make it optional"],
                ),
                None => {}
            }
        }
        for field in read.fields.iter().filter(|field| field.label == Label::Required) {
            if written.field(field.number).is_none_or(|other| other.oneof.is_some()) {
                self.report_either(
                    "REQUIRED_FIELD_ADDED",
                    &format!("{path}.{}", field.name),
                    ["the new schema requires this field, which old records may lack", "make it optional"],
                    [
                        "the old schema requires this field, which new records may lack",
                        "keep it as a required field",
                    ],
                );
            }
        }
    }

    fn field(&mut self, path: &str, read: &FieldType, written: &FieldType) {
        let (new, old) = self.new_and_old((self.reader, read), (self.writer, written));
        let path = || format!("{path}.{}", new.1.name);
        let is_map = |types: &Types, id| types.message(id).is_map_entry;
        let rule = match (read.kind, written.kind) {
            // A map's entry is named after its field, which may be renamed.
            (Kind::Message(a), Kind::Message(b)) if is_map(self.reader, a) && is_map(self.writer, b) => {
                // Only a chain of hand-written entries can make the path long.
                return self.enqueue(a, b, Some(path()).filter(|path| path.len() <= 2 * MAX_NAME_BYTES));
            }
            // So is a group.
            (Kind::Group(a), Kind::Group(b)) => return self.enqueue(a, b, None),
            (Kind::Message(a), Kind::Message(b)) => {
                if self.reader.message(a).name_in_package() == self.writer.message(b).name_in_package() {
                    return self.enqueue(a, b, None);
                }
                "FIELD_NAMED_TYPE_CHANGED"
            }
            (Kind::Undefined, Kind::Undefined | Kind::Message(_) | Kind::Enum(_))
            | (Kind::Message(_) | Kind::Enum(_), Kind::Undefined) => {
                let [a, b] =
                    [new, old].map(|(types, field)| types.name_of(field.kind).unwrap_or(&field.type_name));
                if a.rsplit('.').next() == b.rsplit('.').next() {
                    return;
                }
                "FIELD_NAMED_TYPE_CHANGED"
            }
            (a @ (Kind::Scalar(_) | Kind::Enum(_)), b @ (Kind::Scalar(_) | Kind::Enum(_))) => {
                let has_labels = read.label != Label::None && written.label != Label::None;
                if family(a.scalar()) != family(b.scalar()) {
                    "FIELD_SCALAR_KIND_CHANGED"
                } else if a.is_number() && has_labels && read.label != written.label {
                    "FIELD_NUMERIC_LABEL_CHANGED"
                } else {
                    return;
                }
            }
            _ => "FIELD_KIND_CHANGED",
        };
        let (number, new_type, old_type) = (read.number, describe(new.0, new.1), describe(old.0, old.1));
        let problem = format!("field {number} is {new_type} in the new schema and {old_type} in the old one");
        let remedy = format!("keep it as {old_type}, or reserve {number} and give the field a new number");
        self.report(rule, &path(), problem, &remedy);
    }

    fn oneofs(&mut self, path: &str, read: &MessageType, written: &MessageType) {
        fn oneof_of<'a>(message: &'a MessageType, field: &FieldType) -> Option<&'a String> {
            message.oneofs.get(field.oneof?)
        }
        let read_names: HashSet<_> = read.oneofs.iter().collect();
        // The oneofs that keep one of their fields.
        let mut kept = HashSet::new();
        for field in &written.fields {
            let Some(name) = oneof_of(written, field).filter(|name| read_names.contains(name)) else {
                continue;
            };
            if read.field(field.number).and_then(|other| oneof_of(read, other)) == Some(name) {
                kept.insert(name);
            } else {
                self.report_either(
                    "ONEOF_FIELD_REMOVED",
                    &format!("{path}.{}", field.name),
                    [
                        &format!("the new schema removes field {} from the oneof {name}", field.number),
                        "keep it there, and mark it as deprecated",
                    ],
                    [
                        &format!("the new schema adds field {} to the oneof {name}", field.number),
                        "add it outside the oneof, or use the level BACKWARD",
                    ],
                );
            }
        }
        // For each other oneof of the reader, the first field that the writer has too.
        let mut firsts = HashMap::new();
        for field in &read.fields {
            let (Some(name), Some(other)) = (oneof_of(read, field), written.field(field.number)) else {
                continue;
            };
            let path = || format!("{path}.{}", field.name);
            if !kept.contains(name) {
                let first: &FieldType = firsts.entry(name).or_insert(other);
                // The fields of a renamed oneof exclude each other already.
                if first.number != other.number && (first.oneof.is_none() || first.oneof != other.oneof) {
                    let first = &first.name;
                    self.report_either(
                        "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                        &path(),
                        [
                            &format!("the new schema moves this field and {first} into the oneof {name}, but old records may have both"),
                            "move at most one existing field into a new oneof",
                        ],
                        [
                            &format!("the new schema moves this field and {first} out of the oneof {name}, so new records may have both"),
                            "keep them in the oneof",
                        ],
                    );
                }
            } else if oneof_of(written, other) != Some(name) {
                self.report_either(
                    "FIELD_MOVED_TO_EXISTING_ONEOF",
                    &path(),
                    [
                        &format!("the new schema moves this field into the existing oneof {name}"),
                        "leave it where it was, and add a field with a new number to the oneof",
                    ],
                    [
                        &format!("the new schema moves this field out of the oneof {name}"),
                        "keep it in the oneof",
                    ],
                );
            }
        }
    }
}

/// The types of one family can read each other's values.
fn family(scalar: Scalar) -> Scalar {
    match scalar {
        Scalar::Int64 | Scalar::Uint32 | Scalar::Uint64 | Scalar::Bool | Scalar::Enum => Scalar::Int32,
        Scalar::Sint64 => Scalar::Sint32,
        Scalar::Bytes => Scalar::String,
        Scalar::Sfixed32 => Scalar::Fixed32,
        Scalar::Sfixed64 => Scalar::Fixed64,
        other => other,
    }
}

fn describe(types: &Types, field: &FieldType) -> String {
    let name = |field: &FieldType| match field.kind {
        Kind::Scalar(scalar) => scalar_name(scalar).to_owned(),
        kind => types.name_of(kind).unwrap_or(&field.type_name).to_owned(),
    };
    match (field.kind, field.label) {
        (Kind::Message(id), Label::Repeated) if types.message(id).is_map_entry => {
            format!("map<{}>", types.message(id).fields.iter().map(name).collect::<Vec<_>>().join(", "))
        }
        (Kind::Group(_), _) => format!("group {}", name(field)),
        (_, Label::Repeated) => format!("repeated {}", name(field)),
        (_, Label::Optional) => format!("optional {}", name(field)),
        (_, Label::Required) => format!("required {}", name(field)),
        (_, Label::None) => name(field),
    }
}
