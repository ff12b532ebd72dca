//! Parses the tools' JSON input files and reports errors with line and column.

use ottla_cli::files;
use ottla_cli::runtime::ToolException;
use serde_json::{Map, Value};

use ottla_config::look_alike;

pub(crate) use ottla_cli::files::read_json as read;

const WHOLE_OUTPUT: &str = "\n    next: this file is the whole output of --generate; keep only the line below 'Proposed partition reassignment configuration'";
const MAPPING: &str = "com.fasterxml.jackson.databind.JsonMappingException";

/// Parses JSON. The position of a syntax error is added to the exception's causes.
pub(crate) fn parse(text: &str, path: &str) -> Result<Value, ToolException> {
    files::first_json(text).map_err(|error| {
        let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let odd = look_alike(line).map(|odd| format!("\n    this line contains {odd}")).unwrap_or_default();
        let whole = if text.starts_with("Current partition") { WHOLE_OUTPUT } else { "" };
        ToolException::new("com.fasterxml.jackson.core.JsonParseException", error.to_string())
            .caused(&format!("{path}: {error}\n    {}{odd}{whole}", line.trim_end()))
    })
}

fn mapping(message: String) -> ToolException {
    ToolException::new("java.lang.RuntimeException", format!("{MAPPING}: {message}"))
}

pub(crate) fn object(value: &Value) -> Result<&Map<String, Value>, ToolException> {
    value.as_object().ok_or_else(|| mapping(format!("Expected JSON object, received {value}")))
}

pub(crate) fn array(value: &Value) -> Result<&Vec<Value>, ToolException> {
    value.as_array().ok_or_else(|| mapping(format!("Expected JSON array, received {value}")))
}

pub(crate) fn field<'a>(object: &'a Map<String, Value>, name: &str) -> Result<&'a Value, ToolException> {
    object.get(name).ok_or_else(|| mapping(format!("No such field exists: `{name}`")))
}

pub(crate) fn text(value: &Value) -> Result<&str, ToolException> {
    value.as_str().ok_or_else(|| mapping(format!("Expected `String` value, received {value}")))
}

pub(crate) fn int(value: &Value) -> Result<i32, ToolException> {
    let number = value.as_i64().and_then(|number| i32::try_from(number).ok());
    number.ok_or_else(|| mapping(format!("Expected `Integer` value, received {value}")))
}
