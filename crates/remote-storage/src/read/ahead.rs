//! Read-ahead. A consumer is recognised by the offset at which its previous read ended. Its window doubles
//! whenever it has had to wait, so it grows until it hides the store's latency, and stays small for slow consumers.

use std::iter::successors;
use std::sync::Arc;

use hashlink::LruCache;
use parking_lot::Mutex;
use uuid::Uuid;

use super::layout::{Layout, Span};
use super::loads::DataKey;
use super::{ReadRequest, Reader};

const MAX_CURSORS: usize = 16_384;
const MAX_SEGMENTS_AHEAD: usize = 64;
/// A request costs the store more than its bytes do, so a large window is read in runs of up to this many blocks.
const MAX_BLOCKS_PER_REQUEST: usize = 4;

#[derive(Clone, Copy, Default)]
struct Cursor {
    window: usize,
    waited: bool,
}

pub(super) struct Cursors {
    /// By topic id, partition and offset.
    cursors: Mutex<LruCache<(Uuid, i32, i64), Cursor>>,
    min_window: usize,
    max_window: usize,
}

impl Cursors {
    pub(super) fn new(min_window: usize, max_window: usize) -> Cursors {
        Cursors { cursors: Mutex::new(LruCache::new(MAX_CURSORS)), min_window, max_window }
    }

    /// Records a miss, and returns the window. It is 0 for a consumer's first read.
    pub(super) fn missed(&self, request: &ReadRequest<'_>) -> usize {
        let mut cursors = self.cursors.lock();
        let Some(cursor) = cursors.get_mut(&key(request, request.offsets.start)) else { return 0 };
        if !cursor.waited {
            *cursor = Cursor { window: self.max_window.min(2 * cursor.window), waited: true };
        }
        cursor.window
    }

    /// Moves the cursor to `next_offset`, and returns the window.
    pub(super) fn advance(&self, request: &ReadRequest<'_>, next_offset: i64) -> usize {
        let mut cursors = self.cursors.lock();
        // The old cursor stays, because a fetch may repeat a read before it responds.
        let previous = cursors.peek(&key(request, request.offsets.start));
        let window = previous.map_or(self.min_window.min(self.max_window), |cursor| cursor.window);
        cursors.insert(key(request, next_offset), Cursor { window, waited: false });
        window
    }
}

fn key(request: &ReadRequest<'_>, offset: i64) -> (Uuid, i32, i64) {
    (request.segment.partition.topic_id, request.segment.partition.partition, offset)
}

impl Reader {
    /// Starts loads for `window` bytes after `position`, and for the layouts of twice that distance.
    pub(super) fn read_ahead(
        self: &Arc<Self>,
        request: &ReadRequest<'_>,
        layout: &Layout,
        position: usize,
        mut window: usize,
    ) {
        let mut layout_window = (2 * window).saturating_sub(request.segment.size as usize - position);
        self.prefetch_blocks(request.segment.id, layout, position, &mut window);
        for segment in request.following.iter().take(MAX_SEGMENTS_AHEAD).filter(|segment| segment.size > 0) {
            if layout_window == 0 {
                break;
            }
            // The minimum limits the requests that one read of tiny segments causes.
            let size = (segment.size as usize).max(self.block_size / 2);
            let after = window.saturating_sub(size);
            match self.layouts.peek(segment.id) {
                Some(layout) => self.prefetch_blocks(segment.id, &layout, 0, &mut window),
                None if self.layouts.prefetch(vec![(segment.id, self.load_layout(segment, window))]) => {}
                None => break,
            }
            window = window.min(after);
            layout_window = layout_window.saturating_sub(size);
        }
    }

    /// Starts loads from `position` on, and subtracts their sizes from `window`.
    pub(super) fn prefetch_blocks(
        self: &Arc<Self>,
        id: Uuid,
        layout: &Layout,
        mut position: usize,
        window: &mut usize,
    ) {
        // A run is at most a quarter of the window, so the rest is loaded while the next run waits for space in it.
        let count = match layout.manifest.is_plain() {
            true => (*window / (4 * self.block_size)).clamp(1, MAX_BLOCKS_PER_REQUEST),
            false => 1,
        };
        while *window > 0
            && let Some(first) = layout.span(position)
        {
            let run = self.missing_run(id, layout, first, count);
            let last = run.last().unwrap_or(&first);
            let must_wait = run.len() > 1 && last.start - first.start >= *window;
            if must_wait || !self.prefetch_run(id, layout, &run) {
                *window = 0;
            }
            *window = window.saturating_sub(last.boundary - first.start);
            position = last.boundary;
        }
    }

    /// Returns up to `count` adjacent blocks from `first` on that are not in the cache.
    fn missing_run(&self, id: Uuid, layout: &Layout, first: Span, count: usize) -> Vec<Span> {
        let adjacent =
            successors(Some(first), |span| layout.span(span.end).filter(|_| span.end == span.boundary));
        adjacent
            .take(count)
            .take_while(|span| !self.data.contains(DataKey::Block { id, start: span.start }))
            .collect()
    }

    /// Returns false if there is no memory for the blocks.
    fn prefetch_run(self: &Arc<Self>, id: Uuid, layout: &Layout, run: &[Span]) -> bool {
        let loads = match *run {
            [] => return true,
            [span] => vec![self.load_block(id, layout, span)],
            _ => self.load_run(layout, run),
        };
        let cost: usize = loads.iter().map(|load| load.cost).sum();
        let keys = run.iter().map(|span| DataKey::Block { id, start: span.start });
        cost <= self.data.prepare_scan(self.data.budget.limit / 4)
            && self.data.prefetch(keys.zip(loads).collect())
    }
}
