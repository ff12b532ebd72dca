//! The current metadata image of this node (Kafka's `KRaftMetadataCache`).

use std::sync::Arc;

use arc_swap::ArcSwap;
use ottla_metadata::Image;
use tokio::sync::watch;

/// The latest published image, and a channel that signals new ones.
#[derive(Debug)]
pub(crate) struct MetadataCache {
    image: ArcSwap<Image>,
    credentials: ArcSwap<Image>,
    offset: watch::Sender<i64>,
}

impl Default for MetadataCache {
    fn default() -> MetadataCache {
        MetadataCache {
            image: ArcSwap::default(),
            credentials: ArcSwap::default(),
            offset: watch::Sender::new(-1),
        }
    }
}

impl MetadataCache {
    pub(crate) fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    /// Returns the image with which clients are authenticated. At startup, it is ahead of the published one while the logs
    /// are recovered.
    pub(crate) fn credentials(&self) -> Arc<Image> {
        self.credentials.load_full()
    }

    pub(crate) fn set_credentials(&self, image: Arc<Image>) {
        self.credentials.store(image);
    }

    /// Publishes a new image to clients.
    pub(crate) fn show(&self, image: Arc<Image>) {
        let offset = image.provenance.offset;
        self.set_credentials(image.clone());
        self.image.store(image);
        self.offset.send_replace(offset);
    }

    /// Wakes the tasks that wait for this image's offset, without publishing the image to clients.
    pub(crate) fn withhold(&self, image: &Image) {
        self.offset.send_replace(image.provenance.offset);
    }

    /// Whether the latest image is withheld from clients.
    pub(crate) fn is_withheld(&self) -> bool {
        let offset = *self.offset.borrow();
        offset > self.image.load().provenance.offset
    }

    /// Subscribes to new images. The value is the image's offset.
    pub(crate) fn changes(&self) -> watch::Receiver<i64> {
        self.offset.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn withheld_image_can_be_awaited_but_is_not_visible() {
        let cache = MetadataCache::default();
        let changes = cache.changes();
        let at = |offset| {
            let mut image = Image::default();
            image.provenance.offset = offset;
            image
        };
        cache.show(Arc::new(at(3)));
        assert!(!cache.is_withheld());
        cache.withhold(&at(4));
        assert!(cache.is_withheld());
        assert_eq!((cache.image().provenance.offset, *changes.borrow()), (3, 4));
    }
}
