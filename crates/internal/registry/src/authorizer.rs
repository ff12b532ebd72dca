//! The interface through which the caller authorizes requests.

/// What a principal does with a subject, or with the registry as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Lists subjects, reads or looks up schemas, or checks compatibility.
    Read,
    /// Registers a schema.
    Write,
    /// Deletes a subject or version.
    Delete,
    /// Reads a configuration or mode.
    DescribeConfig,
    /// Changes a configuration or mode. Importing a schema with its ID needs this on the registry as a whole,
    /// because all subjects of a context share its IDs.
    AlterConfig,
}

/// Decides what the principal of a request may do.
pub trait Authorizer {
    /// `subject` is qualified (`:.context:name`) outside the default context. `None` is a context or the registry as a whole.
    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool;
}
