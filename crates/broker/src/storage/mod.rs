//! Log directories, disk space monitoring and the thread pool for blocking disk I/O.

pub(crate) mod dirs;
pub(crate) mod disk_pool;
