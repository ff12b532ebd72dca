//! The files that a schema can import without a reference. All schemas share one copy, which is linked on first
//! use.

use std::sync::LazyLock;

use prost::Message as _;
use prost_reflect::DescriptorPool;

use super::ast::{Elements, File, clean_path};
use super::types::Types;
use super::{descriptor, parse};

/// A set of built-in files, with one bit for each entry of [`FILES`].
pub(super) type FileSet = u32;

/// The path of each file without `.proto`, the files that it needs, and its declarations. `prost-reflect` has the
/// declarations of `google/protobuf`.
pub(super) const FILES: [(&str, &[&str], &str); 31] = [
    ("google/protobuf/any", &[], ""),
    ("google/protobuf/duration", &[], ""),
    ("google/protobuf/empty", &[], ""),
    ("google/protobuf/field_mask", &[], ""),
    ("google/protobuf/struct", &[], ""),
    ("google/protobuf/timestamp", &[], ""),
    ("google/protobuf/wrappers", &[], ""),
    ("google/protobuf/api", &["google/protobuf/type"], ""),
    ("google/protobuf/descriptor", &[], ""),
    ("google/protobuf/source_context", &[], ""),
    ("google/protobuf/type", &["google/protobuf/any", "google/protobuf/source_context"], ""),
    (
        "google/type/calendar_period",
        &[],
        "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3; MONTH = 4;
            QUARTER = 5; HALF = 6; YEAR = 7; }",
    ),
    (
        "google/type/color",
        &["google/protobuf/wrappers"],
        "message Color { float red = 1; float green = 2; float blue = 3; google.protobuf.FloatValue alpha = 4; }",
    ),
    ("google/type/date", &[], "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "google/type/datetime",
        &["google/protobuf/duration"],
        "message DateTime { int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5;
            int32 seconds = 6; int32 nanos = 7;
            oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }
        message TimeZone { string id = 1; string version = 2; }",
    ),
    (
        "google/type/dayofweek",
        &[],
        "enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4;
            FRIDAY = 5; SATURDAY = 6; SUNDAY = 7; }",
    ),
    ("google/type/decimal", &[], "message Decimal { string value = 1; }"),
    (
        "google/type/expr",
        &[],
        "message Expr { string expression = 1; string title = 2; string description = 3; string location = 4; }",
    ),
    ("google/type/fraction", &[], "message Fraction { int64 numerator = 1; int64 denominator = 2; }"),
    (
        "google/type/interval",
        &["google/protobuf/timestamp"],
        "message Interval { google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }",
    ),
    ("google/type/latlng", &[], "message LatLng { double latitude = 1; double longitude = 2; }"),
    ("google/type/localized_text", &[], "message LocalizedText { string text = 1; string language_code = 2; }"),
    ("google/type/money", &[], "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }"),
    (
        "google/type/month",
        &[],
        "enum Month { MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6;
            JULY = 7; AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12; }",
    ),
    (
        "google/type/phone_number",
        &[],
        "message PhoneNumber { message ShortCode { string region_code = 1; string number = 2; }
            oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }",
    ),
    (
        "google/type/postal_address",
        &[],
        "message PostalAddress { int32 revision = 1; string region_code = 2; string language_code = 3;
            string postal_code = 4; string sorting_code = 5; string administrative_area = 6; string locality = 7;
            string sublocality = 8; repeated string address_lines = 9; repeated string recipients = 10;
            string organization = 11; }",
    ),
    (
        "google/type/quaternion",
        &[],
        "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }",
    ),
    (
        "google/type/timeofday",
        &[],
        "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }",
    ),
    (
        "confluent/meta",
        &["google/protobuf/descriptor"],
        "message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3;
            repeated Rule rules = 4; }
        message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }",
    ),
    (
        "confluent/type/decimal",
        &[],
        "message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
    ),
    ("confluent/type/variant", &[], "message Variant { bytes metadata = 1; bytes value = 2; }"),
];

/// The first seven files, whose types have their own form in JSON.
pub(super) const WELL_KNOWN: FileSet = (1 << 7) - 1;

pub(super) static TYPES: LazyLock<Types> = LazyLock::new(|| {
    let files = FILES.map(|(path, _, text)| load(path, text).expect("a built-in file is valid"));
    Types::link_built_in(&files.each_ref()).expect("the built-in files are consistent")
});

/// The index in [`FILES`] of the file that an import means.
pub(super) fn index_of(path: &str) -> Option<usize> {
    let path = clean_path(path);
    let path = match path.strip_suffix(".proto")? {
        // The clients for Python, Go and JavaScript compile the file under this path.
        "confluent/types/decimal" => "confluent/type/decimal",
        path => path,
    };
    FILES.iter().position(|(it, ..)| *it == path)
}

/// A file with all the files that it needs.
pub(super) fn with_needs(index: usize) -> FileSet {
    let needs = FILES[index].1.iter().filter_map(|path| FILES.iter().position(|(it, ..)| it == path));
    needs.fold(1 << index, |set, index| set | with_needs(index))
}

fn load(path: &str, text: &str) -> Result<File, String> {
    let mut elements = Elements::MAX;
    if text.is_empty() {
        let file = DescriptorPool::global().get_file_by_name(&format!("{path}.proto")).ok_or(path)?;
        return descriptor::read(&file.file_descriptor_proto().encode_to_vec(), None, &mut elements);
    }
    let package = path.rsplit_once('/').ok_or(path)?.0.replace('/', ".");
    parse::file(&format!("syntax = 'proto3'; package {package}; {text}"), &mut elements)
}
