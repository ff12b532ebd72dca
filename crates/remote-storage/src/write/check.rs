//! The check before a node writes: the marker object that reserves the prefix for one cluster, and a probe.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use crate::format::manifest::excerpt;
use crate::store::client::Client;
use crate::{Error, ErrorKind};

const MARKER: &str = "ottla-cluster-id";
const PROBE: &str = "ottla-probe-";
const MAX_BYTES: u64 = 1024;

pub(crate) async fn check(client: &Client, node_id: i32) -> Result<(), Error> {
    let prefix = &client.config.prefix;
    if !check_owner(client).await? {
        let (key, id) = (&format!("{prefix}{MARKER}"), Bytes::from(format!("{}\n", client.cluster_id)));
        client.call("write", key, 0, |store| store.put_if_absent(key, id.clone())).await?;
        check_marker(client).await?;
    }
    let key = &format!("{prefix}{PROBE}{node_id}");
    let text =
        Bytes::from(format!("Node {node_id} of cluster {} is testing its access.\n", client.cluster_id));
    client.put(key, text.clone()).await?;
    if read(client, key).await? != text {
        return Err(client.failed("read", key, Error::corrupt("it differs from the bytes just written")));
    }
    client.call("write", key, 0, |store| store.negotiate(key)).await?;
    client.delete(key).await
}

/// Returns the cluster that has reserved the prefix.
pub(crate) async fn owner(client: &Client) -> Result<Option<String>, Error> {
    let marker = crate::error::if_found(read(client, &format!("{}{MARKER}", client.config.prefix)).await)?;
    Ok(marker.map(|bytes| excerpt(&String::from_utf8_lossy(bytes.trim_ascii()))))
}

pub(crate) async fn take_over(client: &Client) -> Result<(), Error> {
    client.put(&format!("{}{MARKER}", client.config.prefix), format!("{}\n", client.cluster_id).into()).await
}

/// Returns whether the marker exists. It may be absent only if this client has never seen it.
pub(crate) async fn check_owner(client: &Client) -> Result<bool, Error> {
    match check_marker(client).await {
        // The first write creates the root of a folder store.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NoBucket) => {
            if !client.has_seen_marker.load(Relaxed) {
                return Ok(false);
            }
            let message = format!(
                "{error}, but it was there before, so this is no longer the cluster's store; mount or restore the store, \
                 or restart the broker if only this object was removed"
            );
            Err(Error::new(ErrorKind::NoBucket, message))
        }
        result => result.map(|()| true),
    }
}

pub(crate) async fn check_marker(client: &Client) -> Result<(), Error> {
    let key = &format!("{}{MARKER}", client.config.prefix);
    let bytes = read(client, key).await?;
    let owner = String::from_utf8_lossy(bytes.trim_ascii());
    if owner == client.cluster_id {
        client.has_seen_marker.store(true, Relaxed);
        return Ok(());
    }
    let message = format!(
        "the prefix belongs to another cluster, {}, and this is cluster {}; \
         use another prefix, or delete this object if that cluster no longer exists (ottla tier recover restores its topics)",
        excerpt(&owner),
        client.cluster_id
    );
    Err(client.failed("claim", key, Error::new(ErrorKind::ForeignCluster, message)))
}

/// Reads without changing the statistics, which count reads of segments.
async fn read(client: &Client, key: &str) -> Result<Bytes, Error> {
    client.call("read", key, 0, |store| store.get(key, 0..MAX_BYTES)).await
}
