//! Fuzzes protocol decoding: a request frame (header, then body), or any message selected by its registry
//! index.

use std::fmt;

use ottla_protocol::frame::RequestHead;
use ottla_protocol::registry::{Entry, MESSAGES};

/// A writer that discards its input.
struct Discard;

impl fmt::Write for Discard {
    fn write_str(&mut self, _: &str) -> fmt::Result {
        Ok(())
    }
}

/// If the first byte is 0, the rest is a request frame. If it is 1, a registry index (two bytes), a version
/// and the message follow.
pub fn frame(input: &[u8]) {
    match input {
        [0, frame @ ..] => {
            let Ok((head, body)) = RequestHead::read(frame) else { return };
            let entry = MESSAGES.iter().find(|entry| entry.view.is_some() && entry.key == head.api as i16);
            message(entry.expect("every API has a request"), head.version, body);
        }
        [1, high, low, version, bytes @ ..] => {
            let number = usize::from(u16::from_be_bytes([*high, *low]));
            message(&MESSAGES[number % MESSAGES.len()], i16::from(*version), bytes);
        }
        _ => {}
    }
}

fn message(entry: &Entry, version: i16, bytes: &[u8]) {
    let owned = (entry.recode)(bytes, version);
    if let Ok(again) = &owned {
        let third = (entry.recode)(again, version).expect("an encoded message must decode");
        assert_eq!(*again, third, "{} v{version}: encoding is stable", entry.name);
    }
    if let Some(view) = entry.view {
        let viewed = view(bytes, version, &mut Discard);
        // Only this direction holds: the owned form has an allocation limit that a view does not need.
        if owned.is_ok() {
            viewed.expect("a message that decodes must also decode as a view");
        }
    }
}
