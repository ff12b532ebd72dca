//! Searches the audit log of an Ottla cluster. That needs READ on its topic.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use ottla_base::AUDIT_TOPIC;
use ottla_client::reader::Read;
use ottla_client::{Isolation, OffsetSpec, TopicPartition};
use ottla_records::{Batch, Decompressor};
pub use ottla_status::audit::{AuditEvent, AuditOutcome, AuditPage};
use uuid::Uuid;

use crate::error::{check, only};
use crate::{Admin, Error, ErrorCode, Result};

/// The log is read backwards in windows of this many offsets.
const WINDOW: i64 = 4_000;
const FETCH_BYTES: i32 = 1 << 20;
const MAX_BATCH_BYTES: usize = 16 << 20;
/// A page ends once its events are this large, or it has taken this long.
const MAX_PAGE_BYTES: usize = 8 << 20;
const MAX_PAGE_TIME: Duration = Duration::from_secs(3);

/// The conditions of a search. An event must meet all of them.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct AuditQuery {
    /// The user's name, with or without `User:`.
    pub user: Option<String>,
    /// Text in the resource's name, or in the values of an ACL.
    pub resource: Option<String>,
    /// Text in the operation's name, in any case.
    pub operation: Option<String>,
    /// The outcome.
    pub outcome: Option<AuditOutcome>,
    /// The earliest time, in milliseconds since the Unix epoch.
    pub since_ms: Option<i64>,
    /// The latest time.
    pub until_ms: Option<i64>,
    /// [`AuditPage::next`] of the previous page.
    pub before: Option<i64>,
}

impl AuditQuery {
    fn user(&self) -> Option<&str> {
        self.user.as_deref().map(|user| user.strip_prefix("User:").unwrap_or(user))
    }

    /// Rules out most events without parsing them. JSON escapes other characters.
    fn may_match(&self, json: &str) -> bool {
        let is_verbatim = |text: &&str| !text.contains(|c: char| c.is_control() || matches!(c, '"' | '\\'));
        self.user()
            .into_iter()
            .chain(self.resource.as_deref())
            .filter(is_verbatim)
            .all(|text| json.contains(text))
    }

    fn matches(&self, event: &AuditEvent) -> bool {
        self.user().is_none_or(|user| event.user == user)
            && self.resource.as_ref().is_none_or(|text| {
                let mut values = event.before.iter().chain(&event.after);
                event.resource.contains(text)
                    || event.resource_type == "acl" && values.any(|it| it.contains(text))
            })
            && self
                .operation
                .as_ref()
                .is_none_or(|text| event.operation.to_lowercase().contains(&text.to_lowercase()))
            && self.outcome.is_none_or(|outcome| event.outcome == outcome)
            && (self.since_ms.unwrap_or(i64::MIN)..=self.until_ms.unwrap_or(i64::MAX))
                .contains(&event.time_ms)
    }
}

impl Admin {
    /// Returns up to `limit` events, the last stored one first. A page may have fewer, or none, although the search goes on.
    pub async fn search_audit_log(&self, query: &AuditQuery, limit: usize) -> Result<AuditPage> {
        let topic = only(self.cluster.metadata(Some(&[AUDIT_TOPIC])).await?.topics)?;
        if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            return Ok(AuditPage::default());
        }
        check(topic.error_code, Some(failure(topic.error_code)))?;
        let first = query.since_ms.map_or(OffsetSpec::Earliest, |ms| OffsetSpec::Timestamp(ms.max(0)));
        let mut end = self.audit_offset(OffsetSpec::Latest).await?.min(query.before.unwrap_or(i64::MAX));
        // No offset means that every event is older.
        let start = Some(self.audit_offset(first).await?).filter(|offset| *offset >= 0).unwrap_or(end);
        let mut page = AuditPage { has_topic: true, ..AuditPage::default() };
        let (mut seen, mut bytes, began) = (HashSet::new(), 0, Instant::now());
        while end > start && began.elapsed() < MAX_PAGE_TIME {
            let from = start.max(end - WINDOW);
            let found = self.read_events(topic.topic_id, from..end, query, &mut page.unreadable).await?;
            // A retry stores an event twice.
            for (offset, event) in found.into_iter().rev().filter(|(_, event)| seen.insert(event.id.clone()))
            {
                if page.events.len() >= limit || bytes > MAX_PAGE_BYTES {
                    return Ok(AuditPage { next: Some(offset + 1), ..page });
                }
                bytes += event.ocsf.len();
                page.events.push(event);
            }
            end = from;
        }
        Ok(AuditPage { next: (end > start).then_some(end), ..page })
    }

    async fn audit_offset(&self, spec: OffsetSpec) -> Result<i64> {
        let found = self
            .cluster
            .list_offsets(&[(TopicPartition::new(AUDIT_TOPIC, 0), spec)], Isolation::ReadUncommitted)
            .await?;
        Ok(only(found.into_values().collect())?.map_err(rejected)?.offset)
    }

    async fn read_events(
        &self,
        topic_id: Uuid,
        offsets: std::ops::Range<i64>,
        query: &AuditQuery,
        unreadable: &mut u64,
    ) -> Result<Vec<(i64, AuditEvent)>> {
        let damaged = |why: &dyn std::fmt::Display| {
            Error::failed(format!("a batch of {AUDIT_TOPIC} cannot be read: {why}"))
        };
        let (mut next, mut found, mut decompressor) = (offsets.start, Vec::new(), Decompressor::default());
        while next < offsets.end {
            let read = Read::new(TopicPartition::new(AUDIT_TOPIC, 0), topic_id, next, FETCH_BYTES);
            let chunk = self.cluster.fetch(read, Isolation::ReadUncommitted).await?.map_err(rejected)?;
            let batches = chunk.split().map_err(|why| damaged(&why))?;
            let last = batches.last().filter(|last| last.next > next);
            next = last
                .ok_or_else(|| {
                    Error::transient(format!("{AUDIT_TOPIC} returned no events at offset {next}; try again"))
                })?
                .next;
            for batch in batches.iter().take_while(|batch| batch.first < offsets.end) {
                let batch = Batch::parse(&batch.bytes).map_err(|why| damaged(&why))?;
                for record in decompressor.records(&batch, MAX_BATCH_BYTES).map_err(|why| damaged(&why))? {
                    let record = record.map_err(|why| damaged(&why))?;
                    let json = str::from_utf8(record.value.unwrap_or_default()).unwrap_or_default();
                    if offsets.contains(&record.offset) && query.may_match(json) {
                        let event = AuditEvent::parse(json);
                        *unreadable += u64::from(event.is_none());
                        found.extend(
                            event.filter(|event| query.matches(event)).map(|event| (record.offset, event)),
                        );
                    }
                }
            }
        }
        Ok(found)
    }
}

fn failure(code: i16) -> String {
    match ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::TopicAuthorizationFailed => {
            format!("the audit log needs the permission Read on the topic {AUDIT_TOPIC}")
        }
        code => format!("failed to read {AUDIT_TOPIC}: {}", code.name()),
    }
}

fn rejected(code: ErrorCode) -> Error {
    Error::rejected(code, Some(failure(code.code())))
}
