//! Errors in the form of the Java exceptions that Kafka's tools print.

use ottla_client::cluster::UNASSIGNED;
use ottla_client::{CallError, ClusterError, exception};
use ottla_protocol::{ApiKey, ErrorCode};

use super::{Stop, causes};

/// The category of an exception that tools branch on. Wrapping exceptions inherit it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Reason {
    /// Any other exception.
    #[default]
    Other,
    /// No node was available for the call.
    Unassigned,
    /// The node does not support this API.
    Unsupported(ApiKey),
}

/// The equivalent of a Java exception in Kafka's tools. Each tool decides how to print it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ToolException {
    /// The Java class.
    pub class: &'static str,
    /// Its message.
    pub message: String,
    /// Additional lines that Kafka does not print: addresses, causes and the next step. May be empty.
    pub causes: String,
    /// The category that tools branch on.
    pub reason: Reason,
    /// The wrapped exception.
    pub cause: Option<Box<ToolException>>,
}

impl ToolException {
    /// `java.lang.IllegalArgumentException`.
    pub fn illegal_argument(message: impl Into<String>) -> ToolException {
        ToolException::new("java.lang.IllegalArgumentException", message)
    }

    /// Creates an exception of the given Java class.
    pub fn new(class: &'static str, message: impl Into<String>) -> ToolException {
        ToolException {
            class,
            message: message.into(),
            causes: String::new(),
            reason: Reason::Other,
            cause: None,
        }
    }

    /// Wraps this exception in one of `class`. As in Java, the new message is this one's `class: message`.
    #[must_use]
    pub fn within(self, class: &'static str) -> ToolException {
        let message = format!("{}: {}", self.class, self.message);
        ToolException {
            class,
            message,
            causes: self.causes.clone(),
            reason: self.reason,
            cause: Some(Box::new(self)),
        }
    }

    /// Returns the root cause.
    pub fn innermost(&self) -> &ToolException {
        self.cause.as_deref().map_or(self, ToolException::innermost)
    }

    /// Checks the error code of one item in a response.
    ///
    /// # Errors
    /// The exception that the Java client throws for a non-zero code.
    pub fn of_item(code: i16, message: Option<&str>) -> Result<(), ToolException> {
        if code == 0 {
            return Ok(());
        }
        let code = ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError);
        let message = message.unwrap_or_else(|| exception::message(code));
        Err(ToolException::new(exception::class(code), message))
    }

    /// Sets the additional lines printed after the message.
    pub fn caused(mut self, causes: &str) -> ToolException {
        self.causes = causes.to_owned();
        self
    }

    /// Formats `class: message` like an uncaught exception, followed by the additional lines.
    pub fn text(&self) -> String {
        let line_feed = if self.causes.is_empty() { "" } else { "\n" };
        format!("{}: {}{line_feed}{}", self.class, self.message, self.causes)
    }

    /// Adds the call name to a node assignment timeout, as Kafka's admin client does.
    pub fn calling(mut self, call: &str) -> ToolException {
        if self.reason == Reason::Unassigned {
            self.message = format!("{UNASSIGNED} Call: {call}");
        }
        self
    }
}

impl From<ClusterError> for ToolException {
    fn from(error: ClusterError) -> ToolException {
        let (class, message) = error.exception();
        let reason = match &error {
            ClusterError::Call { why: CallError::Unsupported { api, .. }, .. } => Reason::Unsupported(*api),
            error if error.is_unassigned() => Reason::Unassigned,
            _ => Reason::Other,
        };
        ToolException { class, message, causes: causes(&error), reason, cause: None }
    }
}

impl From<ToolException> for Stop {
    fn from(thrown: ToolException) -> Stop {
        Stop::error(thrown.text())
    }
}
