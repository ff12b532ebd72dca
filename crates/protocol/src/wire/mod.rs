//! The message traits and primitive encodings. Most programs need only [`Message`] and [`View`]; [`Reader`],
//! [`Writer`] and [`Skip`] serve the generated code.

mod error;
mod error_counts;
mod list;
mod message;
mod reader;
mod skip;
mod writer;

pub use error::{DecodeError, DecodeErrorKind, EncodeError};
pub use error_counts::ErrorCounts;
pub use list::{Element, Iter, List, Listed};
pub use message::{Message, Request, View};
pub use reader::{BUDGET_FLOOR_BYTES, Reader};
pub use skip::Skip;
pub use writer::{Gathered, Records, Writer};
