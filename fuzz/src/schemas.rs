//! Fuzzes the three schema languages: parsing, printing, comparing, and the payloads of what was parsed.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_schemas::{CompareOptions, Compatibility, Format, Import, Schema};

/// Separates the parts of an input.
const SEPARATOR: &[u8] = b"\n---\n";

/// The name under which the second schema of an input is a reference of the first.
const REFERENCE: &str = "other";

/// Splits an input at each [`SEPARATOR`].
pub(crate) fn parts(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(input);
    std::iter::from_fn(move || {
        let bytes = rest?;
        let end = bytes.windows(SEPARATOR.len()).position(|window| window == SEPARATOR);
        rest = end.map(|end| &bytes[end + SEPARATOR.len()..]);
        Some(&bytes[..end.unwrap_or(bytes.len())])
    })
}

/// The input has two Avro schemas, a value as JSON, and a payload.
pub fn avro(input: &[u8]) {
    schemas(Format::Avro, input);
}

/// The input has two JSON schemas, a value, and a payload.
pub fn json_schema(input: &[u8]) {
    schemas(Format::Json, input);
}

/// The input has two Protobuf schemas, a value as JSON, and a payload. The payload is also read as a descriptor.
pub fn protobuf(input: &[u8]) {
    schemas(Format::Protobuf, input);
    if let Some(bytes) = parts(input).nth(3) {
        parse(Format::Protobuf, &STANDARD.encode(bytes), &[]);
    }
}

fn schemas(format: Format, input: &[u8]) {
    let mut parts = parts(input);
    let [first, second, json] = [(); 3].map(|()| String::from_utf8_lossy(parts.next().unwrap_or_default()));
    let payload = parts.next().unwrap_or_default();
    let schema =
        parse(format, &first, &[]).or_else(|| parse(format, &first, &[Import::new(REFERENCE, &*second)]));
    let Some(schema) = schema else { return };
    if let Some(other) = parse(format, &second, &[]) {
        let mut options = CompareOptions::default();
        options.is_lenient = input.len().is_multiple_of(2);
        for finding in Compatibility::Full.check(&other, &schema, options).unwrap_or_default() {
            assert!(!finding.problem.is_empty() && !finding.remedy.is_empty(), "{finding}");
        }
    }
    for payload in schema.encode(&json).as_deref().into_iter().chain([payload]) {
        let _ = schema.validate(payload);
        if let Ok(decoded) = schema.decode(payload) {
            let _ = schema.encode(&decoded);
        }
    }
}

/// Parses a schema, and checks what a registry relies on when it stores the schema's text.
fn parse(format: Format, text: &str, imports: &[Import]) -> Option<Schema> {
    let schema = Schema::parse(format, text, imports).ok()?;
    let (canonical, normalized, serialized) = (schema.canonical(), schema.normalized(), schema.serialized());
    let _ = schema.resolved();
    if schema.check_new().is_ok() {
        let again = |text: &str| Schema::parse(format, text, imports).expect("printed text can be parsed");
        let stored = again(&canonical);
        assert_eq!(stored.canonical(), canonical);
        assert_eq!(again(&normalized).normalized(), normalized);
        // A registry also accepts invalid schemas, such as one with two fields of one name. A descriptor cannot express those.
        if let Some(serialized) = serialized.filter(|_| schema.check_strict().is_ok()) {
            let described = again(&serialized);
            described.check_strict().expect("the descriptor of a valid schema is valid");
            // It imports the files under the names that a client needs, which can differ from those in the text.
            assert_eq!(without_imports(&described.normalized()), without_imports(&normalized));
        }
        let found =
            Compatibility::Full.check(&stored, &schema, CompareOptions::default()).unwrap_or_default();
        assert!(found.is_empty(), "a schema is incompatible with itself: {found:?}");
    }
    Some(schema)
}

fn without_imports(protobuf: &str) -> Vec<&str> {
    protobuf.lines().filter(|line| !line.is_empty() && !line.starts_with("import ")).collect()
}
