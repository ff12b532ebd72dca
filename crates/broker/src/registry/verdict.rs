//! The outcome of validating a batch against the schema registry.

#[derive(Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "schema-registry"), expect(dead_code))]
pub(crate) enum Verdict {
    Valid,
    Invalid(InvalidBatch),
    /// Only the registry can decide. The text is the reason why it has not.
    Unknown(String),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct InvalidBatch {
    pub(crate) message: String,
    /// The first invalid records, by their index in the batch.
    pub(crate) records: Vec<(i32, String)>,
}

impl InvalidBatch {
    /// A fault that is not that of particular records.
    pub(crate) fn whole(message: impl Into<String>) -> InvalidBatch {
        InvalidBatch { message: message.into(), records: Vec::new() }
    }
}
