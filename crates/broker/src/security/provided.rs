//! Keeps the values that config providers resolved out of messages.
//!
//! An error about a file name or a protocol quotes it. If that key refers to a secret, by mistake or to read
//! it, the error must not copy the secret into the log.

use std::cmp::Reverse;
use std::fmt::Display;

use ottla_base::sort::StableSort;
use ottla_config::NodeConfig;

/// Returns `message` with `[hidden]` in place of each value in `config` that a config provider resolved.
pub(crate) fn hide_provided(config: &NodeConfig, message: impl Display) -> String {
    let settings = config.settings();
    let provided = settings.iter().filter(|(key, _)| settings.is_provided(key));
    hide(message.to_string(), &provided.map(|(_, setting)| setting.value.as_str()).collect::<Vec<_>>())
}

/// Hides the values and their list items, in upper or lower case, unless they are only a part of a word.
fn hide(mut text: String, values: &[&str]) -> String {
    let parts = values.iter().flat_map(|&value| value.split(',').chain([value])).map(str::trim);
    let mut parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
    parts.stable_sort_by_key(|part| Reverse(part.len()));
    for part in parts.into_iter().flat_map(|part| [part.to_owned(), part.to_uppercase()]) {
        let lower = text.to_ascii_lowercase();
        for (start, found) in lower.rmatch_indices(&part.to_ascii_lowercase()) {
            let end = start + found.len();
            if !lower[..start].ends_with(char::is_alphanumeric)
                && !lower[end..].starts_with(char::is_alphanumeric)
            {
                text.replace_range(start..end, "[hidden]");
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_list_items_are_hidden_in_any_case() {
        let hidden = hide("read pä/ss: PÄ/SS, b2 or 1 of 10".into(), &["pä/ss\n", "a1, b2", "1", ""]);
        assert_eq!(hidden, "read [hidden]: [hidden], [hidden] or [hidden] of 10");
    }
}
