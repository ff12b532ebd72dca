//! Chooses the log directory of a replica.

use std::sync::Arc;

use ottla_metadata::image::directory::UNASSIGNED;
use uuid::Uuid;

use super::Dir;

/// Returns the directory of a replica: the one that contains it, else the `assigned` one, else a responsive one
/// with the best disk space level and the fewest partitions (`held`).
///
/// Returns `None` if the replica may be in an offline directory (Kafka's
/// `Partition.createLogInAssignedDirectoryId`). Recreating
/// it elsewhere would lose the records that it acknowledged.
pub(crate) fn place(
    dirs: &[Arc<Dir>],
    one_is_offline: bool,
    (topic, index): (&Arc<str>, i32),
    assigned: Option<Uuid>,
    held: &[usize],
) -> Option<usize> {
    let named = assigned.and_then(|id| dirs.iter().position(|dir| dir.id() == id));
    // A crash at the end of a move can leave the replica in two directories. The metadata decides.
    if let Some(at) = named.filter(|&at| dirs[at].holds(topic, index)) {
        return Some(at);
    }
    if let Some(at) = dirs.iter().position(|dir| dir.holds(topic, index)) {
        return Some(at);
    }
    if named.is_none() && one_is_offline && assigned.is_some_and(|id| id != UNASSIGNED) {
        return None;
    }
    // An empty log elsewhere would truncate what an unfinished move has saved of a lost log.
    let copied =
        named.into_iter().chain(0..dirs.len()).find(|&at| dirs[at].found_copy(topic, index).is_some());
    if let Some(at) = copied.or(named) {
        return Some(at);
    }
    // If all are cordoned, use the first online directory.
    let online = dirs.iter().position(|dir| dir.is_online()).unwrap_or(0);
    let usable = |(at, dir): (usize, &Arc<Dir>)| (dir.is_online() && !dir.is_cordoned()).then_some(at);
    let burden = |at: &usize| (dirs[*at].is_unresponsive(), dirs[*at].log().level(), held[*at]);
    Some(dirs.iter().enumerate().filter_map(usable).min_by_key(burden).unwrap_or(online))
}

#[cfg(test)]
mod tests {
    use ottla_log::disk_space::Level;

    use super::super::tests::dir;
    use super::*;

    #[test]
    fn replica_that_may_be_in_a_failed_directory_is_not_recreated() {
        let temps = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [first, second] = [0, 1].map(|n| Arc::new(dir(temps[n].path(), true, (1 + n as u128) * 0x100)));
        let dirs = [first, second];
        // Both directories contain orders-0; the first one wins.
        dirs[0].take_checkpointed(&"orders".into(), 0);
        let place = |offline, (topic, index): (&str, i32), assigned: Option<u128>| {
            place(&dirs, offline, (&topic.into(), index), assigned.map(Uuid::from_u128), &[5, 3])
        };
        let (orders, fresh) = (("orders", 0), ("fresh", 7));
        for offline in [false, true] {
            assert_eq!(place(offline, orders, Some(0x999)), Some(1), "where it was found");
            assert_eq!(place(offline, fresh, Some(0x200)), Some(1), "where the metadata says");
            assert_eq!(place(offline, fresh, Some(1)), Some(1), "where there are the fewest");
        }
        assert_eq!(place(false, fresh, Some(0x999)), Some(1), "no directory is missing");
        assert_eq!(place(true, fresh, Some(0x999)), None);
        assert_eq!(place(true, fresh, Some(0)), None, "from before directories were recorded");
        assert_eq!(place(true, fresh, Some(2)), None, "lost");
        dirs[1].log().set_level(Level::Low);
        assert_eq!(place(false, fresh, Some(1)), Some(0), "the directory with free space");
        dirs[0].log().set_level(Level::Hold);
        assert_eq!(place(false, fresh, Some(1)), Some(1), "where there is more of it");
        dirs[1].cordon(&[temps[1].path().display().to_string()]);
        assert_eq!(place(false, fresh, Some(1)), Some(0), "not in a cordoned one");
        dirs[0].log().mark_offline(|| "broken".into());
        dirs[0].cordon(&dirs.each_ref().map(|dir| dir.path().display().to_string()));
        assert_eq!(place(false, fresh, Some(1)), Some(1), "the first that works, if there is no other");
    }
}
