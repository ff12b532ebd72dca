//! Log directories, disk space monitoring and the thread pool for blocking disk I/O.

mod activity;
pub(crate) mod dir_io;
pub(crate) mod dirs;
pub(crate) mod disk_lock;
pub(crate) mod disk_pool;
mod freshness;
pub(crate) mod nonblocking;
pub(crate) mod watched_disk;
