//! The contents of the shell's files, formatted like the `toString` of Kafka's classes.

use ottla_base::sort::StableSort;
use ottla_base::uuid_text;
use ottla_metadata::image::{Acl, Broker, Controller, Partition, Provenance, ScramCredential, Token};
use uuid::Uuid;

fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    format!("[{}]", items.join(", "))
}

fn ids(ids: &[Uuid]) -> String {
    list(ids.iter().map(uuid_text::encode))
}

/// Formats the image's offset, epoch and UTC time.
pub(super) fn provenance(p: &Provenance) -> String {
    format!("offset {}, epoch {}, time {}", p.offset, p.epoch, utc(p.timestamp_ms))
}

/// Formats like `DateTimeFormatter.ISO_ZONED_DATE_TIME` in UTC, without trailing zeros in the fraction. A time beyond the
/// year 9999 stays a number.
fn utc(ms: i64) -> String {
    let Ok(at) = time::OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000) else {
        return ms.to_string();
    };
    let (hour, minute, second, millis) = at.to_hms_milli();
    let fraction = format!(".{millis:03}");
    let fraction = fraction.trim_end_matches(['0', '.']);
    format!("{}T{hour:02}:{minute:02}:{second:02}{fraction}Z[UTC]", at.date())
}

fn endpoints(endpoints: &[ottla_metadata::image::Endpoint]) -> String {
    let mut sorted: Vec<_> = endpoints.iter().collect();
    sorted.stable_sort_by(|a, b| a.name.cmp(&b.name));
    list(sorted.into_iter().map(|e| {
        let protocol = match e.security_protocol {
            0 => "PLAINTEXT",
            1 => "SSL",
            2 => "SASL_PLAINTEXT",
            3 => "SASL_SSL",
            _ => "null",
        };
        format!(
            "Endpoint(listenerName='{}', securityProtocol={protocol}, host='{}', port={})",
            e.name, e.host, e.port
        )
    }))
}

fn features(features: &std::collections::BTreeMap<String, ottla_metadata::features::LevelRange>) -> String {
    let items: Vec<String> = features
        .iter()
        .map(|(name, range)| match (range.min, range.max) {
            (min, max) if min == max => format!("{name}: {min}"),
            (min, i16::MAX) => format!("{name}: {min}+"),
            (min, max) => format!("{name}: {min}-{max}"),
        })
        .collect();
    format!("{{{}}}", items.join(", "))
}

pub(super) fn broker(b: &Broker) -> String {
    let rack = b.rack.as_ref().map_or("Optional.empty".to_owned(), |rack| format!("Optional[{rack}]"));
    let cordoned = b.cordoned.as_ref().map_or("null".to_owned(), |dirs| ids(dirs));
    format!(
        "BrokerRegistration(id={}, epoch={}, incarnationId={}, listeners={}, supportedFeatures={}, rack={rack}, \
         fenced={}, inControlledShutdown={}, isMigratingZkBroker={}, directories={}, cordonedDirectories={cordoned})",
        b.id,
        b.epoch,
        uuid_text::encode(&b.incarnation_id),
        endpoints(&b.endpoints),
        features(&b.features),
        b.fenced,
        b.in_controlled_shutdown,
        b.is_migrating_zk_broker,
        ids(&b.directories)
    )
}

pub(super) fn controller(c: &Controller) -> String {
    format!(
        "ControllerRegistration(id={}, incarnationId={}, zkMigrationReady={}, listeners={}, supportedFeatures={})",
        c.id,
        uuid_text::encode(&c.incarnation_id),
        c.zk_migration_ready,
        endpoints(&c.endpoints),
        features(&c.features)
    )
}

pub(super) fn partition(p: &Partition) -> String {
    let recovery = if p.recovery.code() == 0 { "RECOVERED" } else { "RECOVERING" };
    format!(
        "PartitionRegistration(replicas={}, directories={}, isr={}, removingReplicas={}, addingReplicas={}, elr={}, \
         lastKnownElr={}, leader={}, leaderRecoveryState={recovery}, leaderEpoch={}, partitionEpoch={})",
        list(p.replicas.iter()),
        ids(&p.directories),
        list(p.isr.iter()),
        list(p.removing()),
        list(p.adding()),
        list(p.elr()),
        list(p.last_known_elr()),
        p.leader,
        p.leader_epoch,
        p.partition_epoch
    )
}

pub(super) fn acl(a: &Acl) -> String {
    let name = |names: &[&'static str], code: i8| {
        usize::try_from(code).ok().and_then(|code| names.get(code)).copied().unwrap_or("UNKNOWN")
    };
    let resource = name(
        &["UNKNOWN", "ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"],
        a.resource_type,
    );
    let pattern = name(&["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"], a.pattern_type);
    let operation = name(
        &[
            "UNKNOWN",
            "ANY",
            "ALL",
            "READ",
            "WRITE",
            "CREATE",
            "DELETE",
            "ALTER",
            "DESCRIBE",
            "CLUSTER_ACTION",
            "DESCRIBE_CONFIGS",
            "ALTER_CONFIGS",
            "IDEMPOTENT_WRITE",
            "CREATE_TOKENS",
            "DESCRIBE_TOKENS",
            "TWO_PHASE_COMMIT",
        ],
        a.operation,
    );
    let permission = name(&["UNKNOWN", "ANY", "DENY", "ALLOW"], a.permission_type);
    format!(
        "StandardAcl[resourceType={resource}, resourceName={}, patternType={pattern}, principal={}, host={}, \
         operation={operation}, permissionType={permission}]",
        a.resource_name, a.principal, a.host
    )
}

pub(super) fn scram(c: &ScramCredential) -> String {
    let hex = |bytes: &[u8]| bytes.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"));
    format!(
        "ScramCredentialData(salt={}, storedKey={}, serverKey={}, iterations={})",
        hex(&c.salt),
        hex(&c.stored_key),
        hex(&c.server_key),
        c.iterations
    )
}

/// Formats a token exactly as Kafka does, including the unbalanced parentheses.
pub(super) fn token(t: &Token) -> String {
    format!(
        "DelegationTokenDatatokenId={}(owner={}(tokenRequester={}(renewers={}, issueTimestamp={}, maxTimestamp={}), \
         expiryTimestamp={}",
        t.token_id,
        t.owner,
        t.requester,
        t.renewers.join(" "),
        t.issue_timestamp,
        t.max_timestamp,
        t.expiration_timestamp
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_javas() {
        assert_eq!(utc(0), "1970-01-01T00:00:00Z[UTC]");
        assert_eq!(utc(-1), "1969-12-31T23:59:59.999Z[UTC]");
        assert_eq!(utc(951_782_400_000), "2000-02-29T00:00:00Z[UTC]");
        assert_eq!(utc(1_763_715_045_120), "2025-11-21T08:50:45.12Z[UTC]");
    }
}
