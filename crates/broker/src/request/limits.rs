//! Limits that keep a small request from forcing a large allocation or a long computation. `docs/COMPATIBILITY.md` lists them.

use super::Call;
use crate::reply::CloseReason;

/// The memory that a response may use in addition to four times the size of its request.
const RESPONSE_ALLOWANCE_BYTES: usize = 32 << 20;
/// The same for the copies of long names, which may also be written to a log.
const NAME_ALLOWANCE_BYTES: usize = 4 << 20;
/// The length up to which a name counts as part of its entry. No valid topic name is longer.
const ORDINARY_NAME_BYTES: usize = 249;
/// The longest ID that a coordinator stores once for each partition or task.
const MAX_ID_BYTES: usize = 1024;
/// The longest list of protocols, states, types or host names. Clients send a few.
const MAX_SHORT_LIST: usize = 100;

impl Call<'_> {
    /// Rejects the request if `count` entries of `each` bytes exceed four times its size plus 32 MiB. This
    /// prevents a small request from forcing a large allocation. One entry for each of the cluster's topics and partitions is
    /// exempt, because a follower may have to fetch them all.
    pub(crate) fn check_response_size(&self, count: usize, each: usize) -> Result<(), CloseReason> {
        let received = self.body.len();
        let existing = || {
            let image = self.services().metadata.image();
            image.topics.len() + image.topics.partition_count()
        };
        if is_response_allowed(received, count, each, existing) {
            return Ok(());
        }
        Err(CloseReason::ResponseTooLarge { api: self.head.api, received, count })
    }

    /// Takes each name with the number of entries for which it is copied, quoted or hashed. Rejects the request if the
    /// long names add up to more than four times its size plus 4 MiB.
    pub(crate) fn check_name_copies<'n>(
        &self,
        names: impl IntoIterator<Item = (&'n str, usize)>,
    ) -> Result<(), CloseReason> {
        let excess = |(name, count): (&str, usize)| {
            name.len().saturating_sub(ORDINARY_NAME_BYTES).saturating_mul(count)
        };
        let bytes = names.into_iter().map(excess).fold(0, usize::saturating_add);
        let limit = self.body.len().saturating_mul(4).saturating_add(NAME_ALLOWANCE_BYTES);
        self.check_limit(bytes, limit, "bytes of long names, counted once for each of their entries")
    }

    /// [`Call::check_response_size`] for `count` results that may each have an error message.
    pub(crate) fn check_results(&self, count: usize) -> Result<(), CloseReason> {
        self.check_response_size(count, 150 + ORDINARY_NAME_BYTES)
    }

    /// Checks the results and the names of a request about partitions. Takes the topics with
    /// their numbers of partitions.
    pub(crate) fn check_partition_results<'n>(
        &self,
        topics: impl Iterator<Item = (&'n str, usize)> + Clone,
    ) -> Result<(), CloseReason> {
        self.check_results(topics.clone().map(|(_, count)| 1 + count).sum())?;
        self.check_name_copies(topics)
    }

    /// Rejects a long ID that would be stored for each partition or task.
    pub(crate) fn check_stored_id(&self, id: &str) -> Result<(), CloseReason> {
        self.check_limit(id.len(), MAX_ID_BYTES, "bytes in an ID")
    }

    /// Rejects a long list of `what`, whose entries each take a search or a lookup.
    pub(crate) fn check_short_list(&self, count: usize, what: &'static str) -> Result<(), CloseReason> {
        self.check_limit(count, MAX_SHORT_LIST, what)
    }

    /// Rejects the request if it has more than `limit` of `what`.
    pub(crate) fn check_limit(
        &self,
        count: usize,
        limit: usize,
        what: &'static str,
    ) -> Result<(), CloseReason> {
        if count <= limit { Ok(()) } else { Err(CloseReason::OverLimit { api: self.head.api, limit, what }) }
    }
}

/// The rule of [`Call::check_response_size`]. It calls `existing` only for a request that is otherwise too large.
fn is_response_allowed(received: usize, count: usize, each: usize, existing: impl FnOnce() -> usize) -> bool {
    let limit = received.saturating_mul(4).saturating_add(RESPONSE_ALLOWANCE_BYTES);
    let fits = |count: usize| count.saturating_mul(each) <= limit;
    fits(count) || fits(count.saturating_sub(existing()))
}

#[cfg(test)]
mod tests {
    use super::is_response_allowed;

    #[test]
    fn a_request_may_name_every_partition_of_a_large_cluster() {
        let is_allowed =
            |count: usize, existing: usize| is_response_allowed(60 * count, count, 1024, || existing);
        assert!(is_allowed(10_000, 0) && is_allowed(100_000, 100_000) && is_allowed(1_000_000, 1_000_000));
        assert!(!is_allowed(100_000, 100) && !is_allowed(1_000_000, 100_000));
    }
}
