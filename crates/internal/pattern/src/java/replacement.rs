//! The replacement syntax of `Matcher.appendReplacement`.

use super::JavaPattern;
use crate::PatternError;

/// Appends `replacement` to `out`, with each group reference replaced by `group(number)`.
pub(super) fn expand<'t>(
    replacement: &str,
    pattern: &JavaPattern,
    group: impl Fn(usize) -> &'t str,
    out: &mut String,
) -> Result<(), PatternError> {
    let invalid = |why: &str| PatternError::Replacement(why.to_owned());
    let mut chars = replacement.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => out.push(chars.next().ok_or_else(|| invalid("it ends with a backslash"))?),
            '$' => {
                let (number, rest) = reference(chars.as_str(), pattern).map_err(|why| invalid(&why))?;
                out.push_str(group(number));
                chars = rest.chars();
            }
            _ => out.push(c),
        }
    }
    Ok(())
}

/// Reads the group reference after a `$`. Returns the group's number and the remaining text.
fn reference<'r>(text: &'r str, pattern: &JavaPattern) -> Result<(usize, &'r str), String> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}').ok_or("`${` has no closing `}`")?;
        let number =
            pattern.names.get(name).ok_or_else(|| format!("the pattern has no group named `{name}`"))?;
        return Ok((*number, rest));
    }
    // `$12` is group 12 if there is one, and otherwise group 1 followed by a 2.
    let (mut number, mut length) = (0, 0);
    for digit in text.bytes().take_while(u8::is_ascii_digit) {
        let longer = number * 10 + usize::from(digit - b'0');
        if longer > pattern.groups {
            if length == 0 {
                return Err(format!("the pattern has no group {longer}"));
            }
            break;
        }
        (number, length) = (longer, length + 1);
    }
    if length == 0 {
        return Err(
            r"`$` must be followed by a group number or `{name}`; write `\$` for a dollar sign".to_owned()
        );
    }
    Ok((number, &text[length..]))
}
