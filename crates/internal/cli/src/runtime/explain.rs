//! Formats cluster errors for users: Kafka's message, the cause, and the next step.

use ottla_client::{ClusterError, ConnectError};

/// Formats Kafka's `class: message` line, followed by [`causes`].
pub fn failure(error: &ClusterError) -> String {
    let (class, message) = error.exception();
    let causes = causes(error);
    let line_feed = if causes.is_empty() { "" } else { "\n" };
    format!("{class}: {message}{line_feed}{causes}")
}

/// Formats the cause for each address and the suggested next step. Empty if there is nothing to add.
pub fn causes(error: &ClusterError) -> String {
    let (_, message) = error.exception();
    let cause = match error {
        ClusterError::Timeout { cause, .. } => cause,
        other => other,
    };
    let mut text = cause.to_string();
    if message.ends_with(&text) {
        text.clear();
    }
    if let Some(next) = next(cause) {
        if !text.is_empty() {
            text.push('\n');
        }
        text.push_str(&next);
    }
    text
}

/// Suggests the next step.
fn next(error: &ClusterError) -> Option<String> {
    let attempts = error.attempts();
    let refused = |why: &ConnectError| why.is_refused();
    if !attempts.is_empty() && attempts.iter().all(|(_, why)| refused(why)) {
        let start = super::start_of_stock();
        return Some(format!(
            "    next: is the server started? {start} (its log says \"Kafka Server started\")"
        ));
    }
    if attempts.iter().any(|(_, why)| matches!(why, ConnectError::NotYet { .. })) {
        return Some(
            "    next: start the missing controllers; the server becomes ready once a majority is running"
                .into(),
        );
    }
    if attempts.iter().any(|(_, why)| matches!(why, ConnectError::Unresolved { .. })) {
        return Some("    next: check the name in DNS or /etc/hosts, or give the address instead".into());
    }
    if attempts.iter().any(|(_, why)| matches!(why, ConnectError::Timeout { .. })) {
        return Some("    next: check the port, and firewalls between here and there".into());
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_connection_shows_the_address_and_the_start_command() {
        let refused = ConnectError::Refused { at: "127.0.0.1:1".parse().expect("an address") };
        let error = ClusterError::Bootstrap { attempts: vec![("localhost:1".into(), refused)] };
        let text = failure(&error);
        let mut lines = text.lines();
        assert_eq!(
            lines.next(),
            Some("org.apache.kafka.common.errors.TimeoutException: Timed out waiting for a node assignment.")
        );
        assert!(text.contains("localhost:1") && text.contains("refused"), "{text}");
        assert!(
            lines.next_back().is_some_and(|line| line.contains(&crate::runtime::start_of_stock())),
            "{text}"
        );
    }

    #[test]
    fn a_name_without_address_points_to_dns() {
        let nameless = ConnectError::Unresolved { host: "nowhere".into(), why: None };
        let error = ClusterError::Bootstrap { attempts: vec![("nowhere:9092".into(), nameless)] };
        assert!(causes(&error).contains("/etc/hosts"));
    }
}
