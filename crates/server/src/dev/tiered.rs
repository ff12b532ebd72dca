//! `ottla dev --tiered`: tiered storage in a folder of the data directory.

use std::path::Path;

use super::Arguments;

/// The store's folder. It is hidden because the data directory of a single node is its log directory, in which any
/// other folder must be a partition.
pub(super) const DIR: &str = ".tier";
const URL: &str = "ottla.tiered.url";

/// Settings with which a segment is uploaded and deleted locally within seconds.
const SETTINGS: [(&str, &str); 3] = [
    ("remote.log.manager.task.interval.ms", "500"),
    ("log.retention.check.interval.ms", "1000"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
];

/// Returns the store's URL if the cluster in `dir` is tiered. It stays so, because its topics need their remote data.
fn url(dir: &Path, arguments: &Arguments) -> Option<String> {
    let folder = dir.join(DIR);
    (arguments.tiered || folder.is_dir())
        .then(|| overridden_url(arguments).cloned().unwrap_or_else(|| format!("file://{}", folder.display())))
}

fn overridden_url(arguments: &Arguments) -> Option<&String> {
    arguments.overrides.iter().rfind(|(key, _)| key == URL).map(|(_, url)| url)
}

/// Returns the settings for every node, if the cluster is tiered.
pub(super) fn settings(dir: &Path, arguments: &Arguments) -> Vec<(String, String)> {
    let Some(url) = url(dir, arguments) else { return Vec::new() };
    let all = SETTINGS.into_iter().chain([(URL, url.as_str())]);
    all.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Creates the store's folder if it is needed. Call it only after checking that no cluster runs in `dir`.
pub(super) fn create_folder(dir: &Path, arguments: &Arguments) -> Result<(), String> {
    if !arguments.tiered || overridden_url(arguments).is_some() {
        return Ok(());
    }
    let folder = dir.join(DIR);
    std::fs::create_dir_all(&folder).map_err(|error| format!("cannot create {}: {error}", folder.display()))
}

/// Prints the banner's part on tiered storage, if the cluster is tiered.
pub(super) fn print_hints(dir: &Path, arguments: &Arguments, broker: &str) {
    let Some(url) = url(dir, arguments) else { return };
    outln!("Tiered storage is in {url}. Try:");
    outln!(
        "  ottla topic create events -b {broker} -c remote.storage.enable=true -c local.retention.ms=1000"
    );
    outln!("  seq 1000 | ottla produce -b {broker} -t events");
    outln!("  ottla tier status -b {broker}\n");
}
