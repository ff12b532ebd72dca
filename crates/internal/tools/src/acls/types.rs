//! The ACL types, and principals as Kafka's tools read them.

pub(crate) use ottla_admin::acl::{Entry, Operation, Pattern, Permission, Resource, ResourcePattern};
use ottla_cli::runtime::ToolException;

/// `Type:name`, split at the first colon (Kafka's `SecurityUtils.parseKafkaPrincipal`).
pub(crate) fn principal(text: &str) -> Result<(String, String), ToolException> {
    match text.split_once(':') {
        Some((kind, name)) => Ok((kind.to_owned(), name.to_owned())),
        None => Err(ToolException::illegal_argument(format!(
            "expected a string in format principalType:principalName but got {text}"
        ))
        .caused("    next: give the type too, for example User:bob")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_has_a_type() {
        assert_eq!(principal("User:CN=a:b").ok(), Some(("User".into(), "CN=a:b".into())));
        assert!(principal("bob").is_err_and(|exception| exception.message.ends_with("but got bob")));
    }
}
