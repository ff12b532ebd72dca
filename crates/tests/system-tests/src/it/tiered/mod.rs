//! Tiered storage on real S3 servers and on emulators of GCS and Azure: the groups `tiered`, `tiered-faults`,
//! `tiered-clouds` and `tiered-kafka`. Each check has its own cluster, key prefix and fault proxy.

mod apache;
mod bad_input;
mod clouds;
mod cluster;
mod identity;
mod lifecycle;
mod losses;
mod metadata;
mod operations;
mod outages;
mod reads;
mod replicas;

use std::path::Path;

use anyhow::Result;

use crate::cluster::topic;
use crate::machine::Need;
use crate::process::scratch;
use crate::server::System;
use crate::store::{Kind, Store};
use crate::tally::Tally;
use cluster::Env;

pub const NEEDS: &[Need] = &[Need::Micromamba, Need::Kcat];
pub const FAULTS_NEED: &[Need] = &[Need::Micromamba, Need::Kcat, Need::Mount];
pub const CLOUDS_NEED: &[Need] = &[Need::NewerGo, Need::Node];
pub const KAFKA_NEEDS: &[Need] = &[Need::Micromamba, Need::Kcat, Need::Jdk, Need::Maven];

/// A description that starts with a short name and a colon, and the check. The name is also its directory and prefix.
type Check = (&'static str, fn(&Env) -> Result<()>);

/// Apache Kafka passes these too.
const KAFKA_BEHAVIOUR: &[Check] = &[
    ("upload: objects equal the segments; local retention; ListOffsets -4 to -6", lifecycle::upload),
    ("reads: remote records by offset and by time", reads::by_offset_and_time),
    ("transactions: an open one stops uploads, and read_committed skips aborted ones", reads::read_committed),
    ("retention: remote segments expire by size and by time", lifecycle::retention),
    ("deletion: DeleteRecords and DeleteTopics remove objects", lifecycle::deletion),
    ("disabling: with and without deletion, and enabling again", lifecycle::disabling),
    ("follower: it starts from the tier, then leads with the producer state", replicas::follower),
];

const RESILIENCE: &[Check] = &[
    ("snapshot: a restart uses the metadata snapshot, or rebuilds it", metadata::snapshot),
    (
        "kill: kill -9 in an upload leaves no object or multipart upload (KAFKA-17062)",
        outages::kill_in_upload,
    ),
    ("outage: a store that is down, hangs or fails delays only remote reads", outages::outage),
    ("lost-epochs: without leader-epoch-checkpoint, the remote records are still served", losses::epochs),
    ("lost-disk: an empty leader continues after the remote segments", losses::disk),
    (
        "lost-metadata: it is protected, its loss deletes nothing, and a snapshot restores it",
        losses::metadata,
    ),
    ("largest-timestamp: ListOffsets -3 includes remote records", reads::largest_timestamp),
];

const FAULTS: &[Check] = &[
    ("hanging-upload: it shows as lag, times out and is retried (plug-in 820)", outages::hanging_upload),
    ("slow-down: only the rejected request is sent again", outages::slow_down),
    ("lost-completion: a multipart upload whose last response is lost counts", outages::lost_completion),
    ("object-lock: a bucket with a default retention takes uploads", bad_input::object_lock),
    ("store-settings: those that cannot work fail doctor and every start", bad_input::invalid_store_settings),
    ("failed-upload: its objects are removed (KAFKA-17428)", outages::failed_upload),
    ("killed-leader: its unfinished upload is removed after failover (KAFKA-17062)", outages::killed_leader),
    ("interrupted-deletion: a topic's objects are removed after kill -9", outages::interrupted_deletion),
    ("slow-store: a read outlives its fetch (plug-in 404, 479)", reads::slow_store),
    ("cold-partitions: 100 in one fetch keep its limits (KAFKA-19763, 19462, 19795)", reads::cold_partitions),
    ("late-abort: it is found without reading every index (KAFKA-17801, 16780)", reads::late_abort),
    ("gaps: a topic that was once compacted (KAFKA-15388)", reads::gaps),
    ("moving-bound: reads at the local start while it moves (KAFKA-16073)", reads::moving_bound),
    (
        "retention-bounds: the largest time and the exact size (KAFKA-17995, 20091)",
        lifecycle::retention_bounds,
    ),
    ("overlap: leaders with different segment bounds (KAFKA-16890)", replicas::overlap),
    ("follower-disks: followers free their disks too (KAFKA-17020)", replicas::follower_disks),
    ("last-tiered: an empty follower can skip uploaded local segments", replicas::last_tiered_offset),
    ("producer-snapshot: the uploader rebuilds a missing one", replicas::missing_producer_snapshot),
    ("not-loaded: fetches and followers wait for the metadata (KAFKA-19523, 19599)", metadata::not_loaded),
    ("min-isr: one metadata replica is not enough to free a segment (KAFKA-19858)", metadata::min_isr),
    ("truncated-metadata: orphaned updates and keyed records (KAFKA-15632, KIP-1266)", metadata::truncated),
    ("compaction: the metadata topic shrinks, and new and stale readers get its state", metadata::compaction),
    ("lost-controller: a deleted topic's objects go, and a forgotten one's stay", losses::controller),
    ("full-store: deletions and retention go on while writes fail", outages::full_store),
    ("unmounted: nothing is uploaded to an empty mount point, or deleted for it", identity::unmounted_folder),
    ("other-prefix: a follower keeps the segments that it cannot read back", identity::other_prefix),
    ("replaced-key: it is noticed before any upload or local deletion", identity::replaced_key),
    ("quotas: uploads and remote reads are throttled", operations::quotas),
    ("metrics: Kafka's and Ottla's, and the report", operations::metrics),
    ("share: a share consumer reads remote records", operations::share_consumer),
    ("log-dirs: a tiered replica moves to another log directory", operations::log_dirs),
    ("low-disk: uploaded segments are freed, so a disk takes more than its size", operations::low_disk),
    (
        "credentials: wrong ones stop a first start, are reported later, and lose nothing",
        bad_input::wrong_credentials,
    ),
    (
        "bucket: a missing one stops a first start, is reported later, and loses nothing",
        bad_input::missing_bucket,
    ),
    ("foreign-prefix: another cluster's objects are left alone", bad_input::foreign_prefix),
    ("changed-prefix: nothing is uploaded to a store without the segments", bad_input::changed_prefix),
    ("damage: a missing or corrupt object is an error that names it", bad_input::damaged_objects),
    ("configs: compaction and other invalid configurations are rejected", bad_input::invalid_configs),
];

const GARAGE: &[Check] = &[
    ("garage-upload: objects equal the segments", lifecycle::upload),
    ("garage-reads: by offset and by time", reads::by_offset_and_time),
    ("garage-deletion: DeleteRecords and DeleteTopics", lifecycle::deletion),
    ("garage-kill: kill -9 in an upload", outages::kill_in_upload),
    ("garage-slow-down: only the rejected request is sent again", outages::slow_down),
    ("garage-bucket: a missing bucket", bad_input::missing_bucket),
    ("garage-prefix: another cluster's prefix, without conditional PUT", bad_input::foreign_prefix),
];

const GCS: &[Check] = &[
    ("gcs: uploads, retries, reads, listing and deletion, with an access token", clouds::gcs),
    ("gcs-refusals: a wrong token and an invalid file fail doctor and the start", clouds::gcs_refusals),
    ("gcs-backup: a backup with a conflict, a second process, prune, verify and restore", clouds::gcs_backup),
    ("certificates: a private CA and a self-signed certificate work only if trusted", clouds::certificates),
];

const AZURE: &[Check] = &[
    ("azure-key: uploads, retries, reads, listing and deletion, with a connection string", clouds::azure_key),
    ("azure-signature: the same with a shared access signature", clouds::azure_signature),
    (
        "azure-backup: a backup with a conflict, a second process, prune, verify and restore",
        clouds::azure_backup,
    ),
    ("azure-refusals: a wrong key and a missing container fail doctor and the start", clouds::azure_refusals),
];

const WITH_APACHE: &[Check] = &[
    ("plain: each broker reads the other's objects", |env| apache::take_turns(env, false, false)),
    ("compressed: each broker reads the other's objects", |env| apache::take_turns(env, true, false)),
    ("encrypted: each broker reads the other's objects", |env| apache::take_turns(env, false, true)),
    ("both-transforms: each broker reads the other's objects", |env| apache::take_turns(env, true, true)),
    ("migration: three nodes move to Ottla and back under load", apache::migration),
];

pub fn run(tally: &mut Tally, system: System) {
    let resilience = if system == System::Ottla { RESILIENCE } else { &[] };
    run_checks(tally, system, minio, "tiered", &[KAFKA_BEHAVIOUR, resilience].concat());
}

pub fn faults(tally: &mut Tally, system: System) {
    run_checks(tally, system, minio, "tiered-faults", FAULTS);
    run_checks(tally, system, |dir| Store::start(Kind::Garage, dir), "tiered-garage", GARAGE);
}

pub fn clouds(tally: &mut Tally, _: System) {
    run_checks(tally, System::Ottla, |dir| Store::gcs(dir, &[]), "tiered-gcs", GCS);
    run_checks(tally, System::Ottla, Store::azurite, "tiered-azure", AZURE);
}

pub fn kafka(tally: &mut Tally, _: System) {
    run_checks(tally, System::Apache, minio, "tiered-kafka", WITH_APACHE);
}

fn minio(dir: &Path) -> Result<Store> {
    Store::start(Kind::Minio, dir)
}

fn run_checks(
    tally: &mut Tally,
    system: System,
    start: fn(&Path) -> Result<Store>,
    group: &str,
    checks: &[Check],
) {
    // The first selected check starts the store.
    let mut running = None;
    for (description, check) in checks {
        tally.check(description, || {
            let store = match &mut running {
                Some(store) => store,
                none => none.insert(start(&scratch(&format!("{group}/store"))?)?),
            };
            let name = description.split(':').next().unwrap_or_default();
            Env::new(store, system, group, name)?.run(*check)
        });
    }
}
