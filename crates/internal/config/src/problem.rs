//! Configuration errors and warnings, each with a location, the allowed values and a suggested fix.

use std::fmt;

/// A placeholder for this machine's address in a [`Problem`]'s suggested fix. The caller may replace it
/// before printing.
pub const OWN_ADDRESS: &str = "HOST";

/// One error or warning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Problem {
    /// `file:line`, `--override` or `environment`; `None` if no single setting is at fault.
    pub place: Option<String>,
    /// The key in question.
    pub key: Option<String>,
    /// Its value as written, `[hidden]` for passwords.
    pub value: Option<String>,
    /// A one-sentence description.
    pub message: String,
    /// The message of Apache Kafka for the same thing, where it differs from ours.
    pub kafka: Option<String>,
    /// The allowed values.
    pub allowed: Option<String>,
    /// The suggested fix.
    pub next: Option<String>,
}

impl Problem {
    /// A problem that consists of its message.
    #[must_use]
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), ..Self::default() }
    }

    pub(crate) fn kafka(mut self, message: impl Into<String>) -> Self {
        self.kafka = Some(message.into());
        self
    }

    pub(crate) fn allowed(mut self, allowed: impl Into<String>) -> Self {
        self.allowed = Some(allowed.into());
        self
    }

    pub(crate) fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(place) = &self.place {
            write!(f, "{place}: ")?;
        }
        f.write_str(&self.message)?;
        for (label, text) in [("", &self.kafka), ("allowed: ", &self.allowed), ("next: ", &self.next)] {
            if let Some(text) = text {
                write!(f, "\n    {label}{text}")?;
            }
        }
        Ok(())
    }
}

/// A configuration that cannot be used: every error that was found, and the warnings beside them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problems {
    /// The errors; never empty.
    pub errors: Vec<Problem>,
    /// The warnings.
    pub warnings: Vec<Problem>,
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, error) in self.errors.iter().enumerate() {
            if at > 0 {
                f.write_str("\n")?;
            }
            error.fmt(f)?;
        }
        Ok(())
    }
}

impl std::error::Error for Problems {}
