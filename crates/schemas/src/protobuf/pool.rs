//! Describes a schema's types to `prost-reflect`, which converts payloads to and from JSON.
//!
//! The library is as strict as `protoc`, and some of its steps take quadratic time. It therefore gets only what
//! a payload depends on, in two files without a package: one for each syntax, with every message under its full
//! name.

use std::collections::HashSet;

use prost_reflect::DescriptorPool;
use prost_types::field_descriptor_proto::Label as ProtoLabel;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, EnumValueDescriptorProto, FieldDescriptorProto,
    FieldOptions, FileDescriptorProto, MessageOptions, OneofDescriptorProto,
};

use super::ast::{Label, camel_case};
use super::built_in::WELL_KNOWN;
use super::types::{EnumType, Kind, MessageType, Types, undefined};

/// The fields of one message. Several steps of the library visit all of them for each value.
const MAX_FIELDS: usize = 2_000;
/// The values of one enum. The library inserts each into a sorted list.
const MAX_ENUM_VALUES: usize = 20_000;

pub(super) fn build(types: &Types) -> Result<DescriptorPool, String> {
    let mut files = [("proto2", "proto3"), ("proto3", "proto2")].map(|(syntax, other)| FileDescriptorProto {
        name: Some(syntax.to_owned()),
        syntax: Some(syntax.to_owned()),
        dependency: vec![other.to_owned()],
        ..FileDescriptorProto::default()
    });
    // An `Any` may hold a well-known type that the schema does not import.
    let mut kinds: Vec<Kind> = types.all(WELL_KNOWN).collect();
    kinds.sort_unstable_by_key(|kind| types.name_of(*kind));
    for kind in kinds {
        match kind {
            Kind::Enum(id) => files[0].message_type.push(enumeration(types.enumeration(id))?),
            Kind::Message(id) => {
                let ty = types.message(id);
                // In proto3, the library rejects names that differ only in case and underscores.
                let mut names = HashSet::new();
                let is_distinct =
                    ty.fields.iter().all(|it| names.insert(it.name.replace('_', "").to_lowercase()));
                files[usize::from(ty.is_proto3 && is_distinct)].message_type.push(message(types, ty)?);
            }
            _ => {}
        }
    }
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files).map_err(|error| error.to_string())?;
    Ok(pool)
}

/// The name of a message in the pool. The library reads its own options with any message that has their name, and
/// panics if that has other fields.
pub(super) fn message_name(name: &str) -> String {
    let is_options = name.starts_with("google.protobuf.") && name.ends_with("Options");
    [name, if is_options { " message" } else { "" }].concat()
}

fn message(types: &Types, ty: &MessageType) -> Result<DescriptorProto, String> {
    if ty.fields.len() > MAX_FIELDS {
        return Err(format!("the message {} has more than {MAX_FIELDS} fields", ty.name));
    }
    let mut out = DescriptorProto { name: Some(message_name(&ty.name)), ..DescriptorProto::default() };
    out.options = ty.is_map_entry.then(|| MessageOptions { map_entry: Some(true), ..Default::default() });
    let oneof = |name: &String| OneofDescriptorProto { name: Some(format!("oneof {name}")), options: None };
    out.oneof_decl = ty.oneofs.iter().map(oneof).collect();
    // The library looks a key up among the JSON names first, so none of them may hide another field.
    let mut taken: HashSet<String> = ty.fields.iter().map(|field| field.name.clone()).collect();
    for field in &ty.fields {
        let json_name = field.json_name.clone().unwrap_or_else(|| camel_case(&field.name));
        let label = if field.label == Label::Repeated { ProtoLabel::Repeated } else { ProtoLabel::Optional };
        out.field.push(FieldDescriptorProto {
            name: Some(field.name.clone()),
            json_name: Some(if taken.insert(json_name.clone()) { json_name } else { field.name.clone() }),
            number: Some(field.number as i32),
            label: Some(label.into()),
            r#type: Some(field.kind.scalar().into()),
            type_name: match field.kind {
                Kind::Undefined => return Err(undefined(&field.type_name)),
                Kind::Enum(id) => Some(format!(".{}", enum_path(types.enumeration(id)).join("."))),
                kind => types.name_of(kind).map(|name| format!(".{}", message_name(name))),
            },
            oneof_index: field.oneof.map(|index| index as i32),
            proto3_optional: Some(matches!(field.label, Label::Optional | Label::Required)),
            options: field.packed.map(|packed| FieldOptions { packed: Some(packed), ..Default::default() }),
            ..FieldDescriptorProto::default()
        });
    }
    Ok(out)
}

/// The names of the message that holds an enum, and of the enum. The message keeps the values of different
/// enums apart.
fn enum_path(ty: &EnumType) -> [&str; 2] {
    match ty.name.as_str() {
        // The JSON mapping knows this one by its name.
        "google.protobuf.NullValue" => ["google.protobuf", "NullValue"],
        name => [name, "enum values"],
    }
}

fn enumeration(ty: &EnumType) -> Result<DescriptorProto, String> {
    if ty.values.len() > MAX_ENUM_VALUES {
        return Err(format!("the enum {} has more than {MAX_ENUM_VALUES} values", ty.name));
    }
    let [holder, name] = enum_path(ty).map(|name| Some(name.to_owned()));
    let value = |(name, number): &(String, i32)| EnumValueDescriptorProto {
        name: Some(name.clone()),
        number: Some(*number),
        options: None,
    };
    let one = EnumDescriptorProto {
        name,
        value: ty.values.iter().map(value).collect(),
        options: Some(EnumOptions { allow_alias: Some(true), ..EnumOptions::default() }),
        ..EnumDescriptorProto::default()
    };
    Ok(DescriptorProto { name: holder, enum_type: vec![one], ..DescriptorProto::default() })
}
