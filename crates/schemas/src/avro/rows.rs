//! Decodes Avro into [rows](crate::rows).

use super::decode::TRUNCATED;
use super::logical::Decimal;
use super::{Field, Schema, Type};
use crate::rows::{Cell, MAX_PRECISION, Member, Nesting, Row, Shape};

/// How the values of one type are read.
pub(crate) enum Plan {
    Null,
    Boolean,
    Int,
    /// It is multiplied with the first number, and divided by the second.
    Long(i64, i64),
    Float,
    Double,
    String,
    Bytes(Length, Option<Decimal>),
    Enum(usize),
    Record(Vec<Plan>),
    Array(Box<Plan>),
    Map(Box<Plan>),
    /// A union with at most one branch besides `null`.
    Optional(Vec<Plan>),
    /// A struct with this many members, and for each branch but `null` its member.
    Union(usize, Vec<Option<(usize, Plan)>>),
    Json(usize),
}

#[derive(Clone, Copy)]
pub(crate) enum Length {
    Prefixed,
    Fixed(usize),
    /// Confluent's serializers write a top-level `bytes` value without its length.
    Rest,
}

fn bytes(length: Length, decimal: Option<Decimal>) -> (Shape, Plan) {
    let shape = match decimal {
        Some(Decimal { precision: precision @ 1..=MAX_PRECISION, scale }) => {
            Shape::Decimal(precision as u8, scale as u8)
        }
        Some(_) => Shape::String,
        None => Shape::Bytes,
    };
    (shape, Plan::Bytes(length, decimal))
}

impl Schema {
    pub(crate) fn plan_rows(&self) -> (Shape, Plan) {
        match self.types[self.root] {
            Type::Bytes(decimal) => bytes(Length::Rest, decimal),
            _ => self.plan(self.root, &mut Nesting::default()),
        }
    }

    /// Returns a type's `logicalType`, or else the name that Kafka Connect has given it.
    fn logical_name(&self, ty: usize) -> &str {
        let property = |key| self.notes[ty].properties.iter().find(|(name, _)| name == key)?.1.as_str();
        property("logicalType").or_else(|| property("connect.name")).unwrap_or_default()
    }

    fn plan(&self, ty: usize, nesting: &mut Nesting) -> (Shape, Plan) {
        let nested = match &self.types[ty] {
            Type::Null => return (Shape::String, Plan::Null),
            Type::Boolean => return (Shape::Boolean, Plan::Boolean),
            Type::Int(_) if matches!(self.logical_name(ty), "date" | "io.debezium.time.Date") => {
                return (Shape::Date, Plan::Int);
            }
            Type::Int(_) => return (Shape::Int, Plan::Int),
            Type::Long(_) => return long(self.logical_name(ty)),
            Type::Float => return (Shape::Float, Plan::Float),
            Type::Double => return (Shape::Double, Plan::Double),
            Type::String => return (Shape::String, Plan::String),
            Type::Bytes(decimal) => return bytes(Length::Prefixed, *decimal),
            Type::Fixed { size, decimal, .. } => return bytes(Length::Fixed(*size), *decimal),
            Type::Enum { .. } => return (Shape::String, Plan::Enum(ty)),
            Type::Record { fields, .. } => self.plan_record(ty, fields, nesting),
            Type::Array(items) => nesting.within(ty, 1, |nesting| {
                let (shape, plan) = self.plan(*items, nesting);
                (Shape::List(shape.into()), Plan::Array(plan.into()))
            }),
            Type::Map(values) => nesting.within(ty, 2, |nesting| {
                let (shape, plan) = self.plan(*values, nesting);
                (Shape::Map([Shape::String, shape].into()), Plan::Map(plan.into()))
            }),
            Type::Union(branches) => self.plan_union(ty, branches, nesting),
        };
        nested.unwrap_or((Shape::String, Plan::Json(ty)))
    }

    fn plan_record(&self, ty: usize, fields: &[Field], nesting: &mut Nesting) -> Option<(Shape, Plan)> {
        let names = fields.iter().flat_map(|field| [&field.name].into_iter().chain(aliases(field)));
        nesting.with_names(names)?.within(ty, fields.len(), |nesting| {
            let member = |field: &Field| {
                let (shape, plan) = self.plan(field.ty, nesting);
                (
                    Member { aliases: aliases(field).cloned().collect(), ..Member::new(&field.name, shape) },
                    plan,
                )
            };
            let (members, plans) = fields.iter().map(member).unzip();
            (Shape::Struct(members), Plan::Record(plans))
        })
    }

    /// The members are named after their types, so that a new branch moves no other.
    fn plan_union(&self, ty: usize, branches: &[usize], nesting: &mut Nesting) -> Option<(Shape, Plan)> {
        let is_value = |branch: usize| !matches!(self.types[branch], Type::Null);
        let values = branches.iter().filter(|branch| is_value(**branch)).count();
        if values <= 1 {
            let (shapes, plans): (Vec<_>, _) =
                branches.iter().map(|branch| self.plan(*branch, nesting)).unzip();
            let shape = shapes.into_iter().zip(branches).find(|(_, branch)| is_value(**branch));
            return Some((shape.map_or(Shape::String, |(shape, _)| shape), Plan::Optional(plans)));
        }
        nesting.within(ty, values, |nesting| {
            let mut members = Vec::new();
            let member = |branch: &usize| {
                is_value(*branch).then(|| {
                    let (shape, plan) = self.plan(*branch, nesting);
                    let full_name = self.types[*branch].name();
                    let tag = Some(full_name.to_owned());
                    members.push(Member { tag, ..Member::new(super::split(full_name, "").1, shape) });
                    (members.len() - 1, plan)
                })
            };
            let plans = branches.iter().map(member).collect();
            (Shape::Struct(members), Plan::Union(values, plans))
        })
    }

    pub(crate) fn decode_row(
        &self,
        plan: &Plan,
        payload: &[u8],
        row: &mut Row,
        at: usize,
    ) -> Result<(), String> {
        let mut reader = Reader { schema: self, rest: payload, row };
        reader.value(plan, at)?;
        match reader.rest.len() {
            0 => Ok(()),
            left => Err(format!("the value ends {left} bytes before the data does")),
        }
    }
}

fn aliases(field: &Field) -> impl Iterator<Item = &String> {
    const MAX_ALIASES: usize = 16;
    field.notes.aliases.iter().filter(|alias| alias.len() <= crate::limits::MAX_NAME_BYTES).take(MAX_ALIASES)
}

fn long(logical_name: &str) -> (Shape, Plan) {
    let (shape, factor, divisor) = match logical_name {
        "timestamp-millis" => (Shape::Timestamp, 1_000, 1),
        "timestamp-micros" => (Shape::Timestamp, 1, 1),
        "timestamp-nanos" => (Shape::Timestamp, 1, 1_000),
        "local-timestamp-millis" | "io.debezium.time.Timestamp" => (Shape::LocalTimestamp, 1_000, 1),
        "local-timestamp-micros" | "io.debezium.time.MicroTimestamp" => (Shape::LocalTimestamp, 1, 1),
        "local-timestamp-nanos" | "io.debezium.time.NanoTimestamp" => (Shape::LocalTimestamp, 1, 1_000),
        _ => (Shape::Long, 1, 1),
    };
    (shape, Plan::Long(factor, divisor))
}

struct Reader<'a> {
    schema: &'a Schema,
    rest: &'a [u8],
    row: &'a mut Row,
}

impl<'a> Reader<'a> {
    fn value(&mut self, plan: &Plan, at: usize) -> Result<(), String> {
        let cell = match plan {
            Plan::Null => Cell::Null,
            Plan::Boolean => match self.array()? {
                [byte @ (0 | 1)] => Cell::Boolean(byte == 1),
                [byte] => return Err(format!("{byte} is not a boolean")),
            },
            Plan::Int => {
                Cell::Integer(i32::try_from(self.long()?).map_err(|_| "an int has more than 32 bits")?.into())
            }
            Plan::Long(factor, 1) => {
                Cell::Integer(self.long()?.checked_mul(*factor).ok_or("a timestamp is out of range")?)
            }
            Plan::Long(_, divisor) => Cell::Integer(self.long()?.div_euclid(*divisor)),
            Plan::Float => Cell::Float(f32::from_le_bytes(self.array()?).into()),
            Plan::Double => Cell::Float(f64::from_le_bytes(self.array()?)),
            Plan::String => return self.string(at),
            Plan::Bytes(length, decimal) => return self.bytes(*length, *decimal, at),
            Plan::Enum(ty) => {
                let Type::Enum { symbols, .. } = &self.schema.types[*ty] else { return Ok(()) };
                let symbol = self.choose(symbols, "enum")?;
                return self.row.set_bytes(at, symbol.as_bytes());
            }
            Plan::Record(fields) => {
                let first = self.row.set_struct(at, fields.len())?;
                return fields.iter().zip(first..).try_for_each(|(field, at)| self.value(field, at));
            }
            Plan::Array(item) => return self.blocks(at, |reader, at| reader.value(item, at)),
            Plan::Map(value) => {
                return self.blocks(at, |reader, at| {
                    let key = reader.row.set_struct(at, 2)?;
                    reader.string(key)?;
                    reader.value(value, key + 1)
                });
            }
            Plan::Optional(branches) => {
                return self.choose(branches, "union").and_then(|branch| self.value(branch, at));
            }
            Plan::Union(members, branches) => {
                let Some((member, branch)) = self.choose(branches, "union")? else { return Ok(()) };
                let first = self.row.set_struct(at, *members)?;
                return self.value(branch, first + member);
            }
            Plan::Json(ty) => {
                let text = self.schema.decode_part(*ty, &mut self.rest)?;
                return if text == "null" { Ok(()) } else { self.row.set_bytes(at, text.as_bytes()) };
            }
        };
        self.row.set(at, cell);
        Ok(())
    }

    /// Reads the items of an array or map. The limit of the row ends a false count.
    fn blocks(
        &mut self,
        at: usize,
        item: impl Fn(&mut Self, usize) -> Result<(), String>,
    ) -> Result<(), String> {
        self.row.set(at, Cell::EMPTY_LIST);
        loop {
            let count = self.long()?;
            match count {
                0 => return Ok(()),
                ..0 => drop(self.long()?),
                _ => {}
            }
            for _ in 0..count.unsigned_abs() {
                let at = self.row.add_item(at)?;
                item(self, at)?;
            }
        }
    }

    fn choose<'b, T>(&mut self, choices: &'b [T], kind: &str) -> Result<&'b T, String> {
        let index = self.long()?;
        let choice = usize::try_from(index).ok().and_then(|index| choices.get(index));
        choice.ok_or_else(|| format!("the {kind} index {index} is out of range"))
    }

    fn string(&mut self, at: usize) -> Result<(), String> {
        let bytes = self.take(Length::Prefixed)?;
        str::from_utf8(bytes).map_err(|_| "a string is not UTF-8")?;
        self.row.set_bytes(at, bytes)
    }

    fn bytes(&mut self, length: Length, decimal: Option<Decimal>, at: usize) -> Result<(), String> {
        let bytes = self.take(length)?;
        match decimal {
            None => self.row.set_bytes(at, bytes),
            Some(Decimal { precision: precision @ 1..=MAX_PRECISION, .. }) => {
                let sign = if bytes.first().is_some_and(|byte| *byte >= 0x80) { -1 } else { 0 };
                let number = bytes
                    .iter()
                    .try_fold(sign, |number: i128, byte| Some(number.checked_mul(256)? | i128::from(*byte)));
                let number = number.filter(|number| number.unsigned_abs() < 10_u128.pow(precision as u32));
                let number = number.ok_or_else(|| format!("a decimal has more than {precision} digits"))?;
                self.row.set_bytes(at, &number.to_be_bytes())
            }
            Some(decimal) => self.row.set_bytes(at, decimal.format(bytes)?.as_bytes()),
        }
    }

    #[inline]
    fn long(&mut self) -> Result<i64, &'static str> {
        super::decode::long(&mut self.rest)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        self.take(Length::Fixed(N))?.try_into().map_err(|_| TRUNCATED)
    }

    #[inline]
    fn take(&mut self, length: Length) -> Result<&'a [u8], &'static str> {
        let length = match length {
            Length::Prefixed => usize::try_from(self.long()?).map_err(|_| "a length is negative")?,
            Length::Fixed(length) => length,
            Length::Rest => self.rest.len(),
        };
        self.rest.split_off(..length).ok_or(TRUNCATED)
    }
}
