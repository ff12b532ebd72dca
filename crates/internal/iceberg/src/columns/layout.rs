//! The Parquet schema of a table's columns.

use std::sync::Arc;

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::schema::types::{Type as ParquetType, TypePtr};

use crate::error::Result;
use crate::format::schema::{Field, Primitive, Type};

/// A decimal of any precision has this size, so that a higher precision changes no value.
pub(super) const DECIMAL_BYTES: usize = 16;

/// The definition level of a value that is present, and the repetition level of the list around it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Levels {
    pub(crate) definition: i16,
    pub(crate) repetition: i16,
}

impl Levels {
    /// Returns the levels of a field whose parent has these.
    pub(super) fn of(self, field: &Field) -> Levels {
        Levels { definition: self.definition + i16::from(!field.required), ..self }
    }

    /// Returns the levels that the children of a field with these levels build on.
    pub(super) fn inside(self, ty: &Type) -> Levels {
        let step = i16::from(matches!(ty, Type::List(_) | Type::Map(_)));
        Levels { definition: self.definition + step, repetition: self.repetition + step }
    }
}

/// A primitive field.
#[derive(Debug)]
pub(crate) struct Leaf {
    pub(crate) id: i32,
    pub(crate) primitive: Primitive,
    pub(crate) levels: Levels,
    /// The IDs and levels of the fields around it, the outermost first.
    pub(super) ancestors: Vec<(i32, Levels)>,
}

#[derive(Debug)]
pub(crate) struct Layout {
    pub(super) schema: TypePtr,
    /// In depth-first order.
    pub(crate) leaves: Vec<Leaf>,
}

impl Layout {
    pub(crate) fn new(fields: &[Field]) -> Result<Layout> {
        let mut leaves = Vec::new();
        collect_leaves(fields, Levels::default(), &mut Vec::new(), &mut leaves);
        Ok(Layout {
            schema: ParquetType::group_type_builder("table")
                .with_fields(parquet_types(fields)?)
                .build()?
                .into(),
            leaves,
        })
    }
}

fn collect_leaves(
    fields: &[Field],
    parent: Levels,
    ancestors: &mut Vec<(i32, Levels)>,
    leaves: &mut Vec<Leaf>,
) {
    for field in fields {
        let levels = parent.of(field);
        if let Type::Primitive(primitive) = field.ty {
            leaves.push(Leaf { id: field.id, primitive, levels, ancestors: ancestors.clone() });
        }
        ancestors.push((field.id, levels));
        collect_leaves(field.ty.children(), levels.inside(&field.ty), ancestors, leaves);
        ancestors.pop();
    }
}

fn parquet_types(fields: &[Field]) -> Result<Vec<TypePtr>> {
    fields.iter().map(|field| parquet_type(field).map(Arc::new)).collect()
}

fn parquet_type(field: &Field) -> Result<ParquetType> {
    let repetition = if field.required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
    let children = parquet_types(field.ty.children())?;
    let group =
        ParquetType::group_type_builder(&field.name).with_repetition(repetition).with_id(Some(field.id));
    let (logical, repeated) = match field.ty {
        Type::Primitive(primitive) => return primitive_type(field, primitive, repetition),
        Type::Struct(_) => return Ok(group.with_fields(children).build()?),
        Type::List(_) => (LogicalType::List, "list"),
        Type::Map(_) => (LogicalType::Map, "key_value"),
    };
    let repeated = ParquetType::group_type_builder(repeated)
        .with_repetition(Repetition::REPEATED)
        .with_fields(children)
        .build()?;
    Ok(group.with_logical_type(Some(logical)).with_fields(vec![repeated.into()]).build()?)
}

fn primitive_type(field: &Field, primitive: Primitive, repetition: Repetition) -> Result<ParquetType> {
    let of = |physical, logical| {
        ParquetType::primitive_type_builder(&field.name, physical).with_logical_type(logical)
    };
    let builder = match primitive {
        Primitive::Boolean => of(Physical::BOOLEAN, None),
        Primitive::Int => of(Physical::INT32, None),
        Primitive::Long => of(Physical::INT64, None),
        Primitive::Float => of(Physical::FLOAT, None),
        Primitive::Double => of(Physical::DOUBLE, None),
        Primitive::Date => of(Physical::INT32, Some(LogicalType::Date)),
        Primitive::Timestamp => of(Physical::INT64, Some(LogicalType::timestamp(false, TimeUnit::MICROS))),
        Primitive::Timestamptz => of(Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        Primitive::String => of(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Primitive::Binary => of(Physical::BYTE_ARRAY, None),
        Primitive::Decimal(precision, scale) => {
            of(Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::decimal(scale.into(), precision.into())))
                .with_length(DECIMAL_BYTES as i32)
                .with_precision(precision.into())
                .with_scale(scale.into())
        }
    };
    Ok(builder.with_repetition(repetition).with_id(Some(field.id)).build()?)
}
