//! A page of metrics in compact form, and the response body that streams it as text.
//!
//! A node may hold locks while it reports its samples, so it must never wait for a scraper. The samples are
//! therefore captured first, with each name and label set stored once, and the text exists only in chunks.

use std::collections::{HashMap, VecDeque};
use std::fmt::Write as _;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

/// A chunk ends with the first line that reaches this size.
pub(super) const CHUNK_BYTES: usize = 64 * 1024;
/// The memory for pages that are being sent. Beyond it, the oldest responses are aborted.
const PENDING_BYTES: usize = 64 << 20;

/// The index of a name or a label set in a page.
pub(super) type PieceId = u32;

/// The lines of one metric family.
struct Family {
    /// The `HELP` and `TYPE` lines.
    head: String,
    /// The name and the label set of each sample.
    samples: Vec<[PieceId; 2]>,
    /// The rest of each sample's line: a space, the value and a newline.
    values: String,
}

/// Collects the samples of a page, in any order.
#[derive(Default)]
pub(super) struct PageBuilder {
    pieces: HashMap<Box<str>, PieceId>,
    families: Vec<Family>,
    family_by_name: HashMap<PieceId, usize>,
    labels: String,
}

impl PageBuilder {
    pub(super) fn name(&mut self, name: &str) -> PieceId {
        intern(&mut self.pieces, name)
    }

    /// Returns the index of the family with this name. A new family starts with the lines that `head` returns.
    pub(super) fn family(&mut self, name: PieceId, head: impl FnOnce() -> String) -> usize {
        *self.family_by_name.entry(name).or_insert_with(|| {
            self.families.push(Family { head: head(), samples: Vec::new(), values: String::new() });
            self.families.len() - 1
        })
    }

    pub(super) fn add(&mut self, family: usize, name: PieceId, labels: &[(&str, &str)], value: f64) {
        let out = &mut self.labels;
        out.clear();
        for (key, value) in labels {
            out.push(if out.is_empty() { '{' } else { ',' });
            out.push_str(key);
            out.push_str("=\"");
            escape(value, out);
            out.push('"');
        }
        if !labels.is_empty() {
            out.push('}');
        }
        let family = &mut self.families[family];
        family.samples.push([name, intern(&mut self.pieces, out)]);
        let (out, integer) = (&mut family.values, value as i64);
        let _ = match value {
            f64::INFINITY => writeln!(out, " +Inf"),
            f64::NEG_INFINITY => writeln!(out, " -Inf"),
            // This is faster, and prints a negative zero as 0.
            _ if integer as f64 == value => writeln!(out, " {integer}"),
            _ => writeln!(out, " {value}"),
        };
    }

    /// Completes the page with its last line, which may be empty.
    pub(super) fn finish(mut self, trailer: &str) -> Page {
        let mut pieces = vec![Box::<str>::default(); self.pieces.len()];
        for (piece, id) in self.pieces {
            pieces[id as usize] = piece;
        }
        self.families.push(Family { head: trailer.to_owned(), samples: Vec::new(), values: String::new() });
        let mut memory: usize = pieces.iter().map(|piece| size_of::<Box<str>>() + piece.len()).sum();
        let mut length = 0;
        for family in &mut self.families {
            family.samples.shrink_to_fit();
            family.values.shrink_to_fit();
            let own = family.head.len() + family.values.len();
            memory += own + size_of_val(&family.samples[..]);
            length +=
                own + family.samples.iter().flatten().map(|id| pieces[*id as usize].len()).sum::<usize>();
        }
        Page { pieces, families: self.families.into(), next_sample: 0, next_value: 0, length, memory }
    }
}

fn intern(pieces: &mut HashMap<Box<str>, PieceId>, text: &str) -> PieceId {
    if let Some(id) = pieces.get(text) {
        return *id;
    }
    let id = pieces.len() as PieceId;
    pieces.insert(text.into(), id);
    id
}

/// Escapes a label value.
fn escape(value: &str, out: &mut String) {
    for c in value.chars() {
        match c {
            '\\' => out.push_str("\\\\"),
            '"' => out.push_str("\\\""),
            '\n' => out.push_str("\\n"),
            c => out.push(c),
        }
    }
}

/// The captured samples. Iterating yields the text in chunks.
pub(super) struct Page {
    pieces: Vec<Box<str>>,
    families: VecDeque<Family>,
    /// The position in the first family.
    next_sample: usize,
    next_value: usize,
    /// The bytes of the whole text.
    pub(super) length: usize,
    /// The bytes that the page holds.
    pub(super) memory: usize,
}

impl Iterator for Page {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        let mut out = String::with_capacity(self.length.min(CHUNK_BYTES + 1024));
        while out.len() < CHUNK_BYTES {
            let Some(family) = self.families.front_mut() else { break };
            if self.next_sample == 0 {
                out.push_str(&family.head);
            }
            let Some([name, labels]) = family.samples.get(self.next_sample) else {
                self.families.pop_front();
                (self.next_sample, self.next_value) = (0, 0);
                continue;
            };
            let values = &family.values[self.next_value..];
            let value = &values[..values.find('\n').map_or(values.len(), |end| end + 1)];
            out.push_str(&self.pieces[*name as usize]);
            out.push_str(&self.pieces[*labels as usize]);
            out.push_str(value);
            self.next_sample += 1;
            self.next_value += value.len();
        }
        (!out.is_empty()).then_some(out)
    }
}

/// A page that is being sent, or `None` if it was evicted.
type Slot = Mutex<Option<Page>>;

/// The pages that are being sent, oldest first, with their memory. A new page evicts old ones instead of
/// waiting, so clients that never read cannot block a scraper.
pub(super) struct PendingPages {
    pages: VecDeque<(Weak<Slot>, usize)>,
    limit: usize,
}

impl Default for PendingPages {
    fn default() -> PendingPages {
        PendingPages { pages: VecDeque::new(), limit: PENDING_BYTES }
    }
}

impl PendingPages {
    pub(super) fn send(&mut self, page: Page) -> PageBody {
        self.pages.retain(|(slot, _)| slot.strong_count() > 0);
        let mut total = page.memory + self.pages.iter().map(|(_, memory)| memory).sum::<usize>();
        while total > self.limit
            && let Some((slot, memory)) = self.pages.pop_front()
        {
            if let Some(slot) = slot.upgrade() {
                *slot.lock().unwrap_or_else(PoisonError::into_inner) = None;
            }
            total -= memory;
        }
        let (left, memory) = (page.length, page.memory);
        let slot = Arc::new(Mutex::new(Some(page)));
        self.pages.push_back((Arc::downgrade(&slot), memory));
        PageBody { slot, left }
    }
}

/// A response body of known length.
pub(crate) struct PageBody {
    slot: Arc<Slot>,
    left: usize,
}

impl PageBody {
    fn next_chunk(&mut self) -> Option<io::Result<String>> {
        let mut slot = self.slot.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(page) = &mut *slot else {
            return Some(Err(io::Error::other(
                "too many unfinished /metrics responses: aborting the oldest",
            )));
        };
        let chunk = page.next()?;
        self.left -= chunk.len();
        Some(Ok(chunk))
    }
}

impl Body for PageBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        Poll::Ready(self.next_chunk().map(|chunk| chunk.map(|text| Frame::data(text.into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page() -> Page {
        let mut page = PageBuilder::default();
        let name = page.name("a");
        let family = page.family(name, String::new);
        page.add(family, name, &[], 1.0);
        page.finish("")
    }

    #[test]
    fn unread_responses_are_aborted_oldest_first() {
        let mut pending = PendingPages { limit: 2 * page().memory, ..PendingPages::default() };
        let (mut oldest, mut second) = (pending.send(page()), pending.send(page()));
        drop(pending.send(page()));
        let mut newest = pending.send(page());
        assert!(oldest.next_chunk().unwrap().is_err());
        assert_eq!(second.next_chunk().unwrap().unwrap(), "a 1\n", "a finished response frees its memory");
        assert_eq!(newest.next_chunk().unwrap().unwrap(), "a 1\n");
        assert!(newest.is_end_stream() && newest.next_chunk().is_none());
    }
}
