//! The families of records, and their parsed schemas.

use std::sync::LazyLock;

use ottla_protocol::schema::{self, parse};
pub(super) use ottla_protocol::schema::{FieldSchema as Field, MessageSchema as Message};

static METADATA: LazyLock<Vec<Message>> = LazyLock::new(|| parse(schema::METADATA));
static CONTROL: LazyLock<Vec<Message>> = LazyLock::new(|| parse(schema::CONTROL));
static CONSUMER: LazyLock<Vec<Message>> = LazyLock::new(|| parse(schema::CONSUMER_PROTOCOL));
static GROUP: LazyLock<Vec<Message>> = LazyLock::new(|| parse(schema::GROUP));
static SHARE: LazyLock<Vec<Message>> = LazyLock::new(|| parse(schema::SHARE));
static TRANSACTION: LazyLock<Vec<Message>> = LazyLock::new(|| parse(schema::TRANSACTION));

/// A family of messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// The metadata log.
    Metadata,
    /// Control records.
    Control,
    /// The consumer protocol's subscriptions and assignments.
    Consumer,
    /// `__consumer_offsets`.
    Group,
    /// `__share_group_state`.
    Share,
    /// `__transaction_state`.
    Transaction,
}

impl Family {
    /// Its messages.
    pub fn messages(self) -> &'static [Message] {
        match self {
            Family::Metadata => &METADATA,
            Family::Control => &CONTROL,
            Family::Consumer => &CONSUMER,
            Family::Group => &GROUP,
            Family::Share => &SHARE,
            Family::Transaction => &TRANSACTION,
        }
    }

    /// The message of this name.
    pub fn named(self, name: &str) -> Option<&'static Message> {
        self.messages().iter().find(|message| message.name == name)
    }

    /// The message of this kind and record type.
    pub fn keyed(self, kind: &str, key: i16) -> Option<&'static Message> {
        self.messages().iter().find(|message| message.kind == kind && message.key == Some(key))
    }
}
