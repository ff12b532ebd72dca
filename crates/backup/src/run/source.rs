//! The cluster that is copied: its batches, its ACLs and quotas, and the status that it gets.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_admin::capture::{Capture, CaptureEvent, CaptureOptions, Resume, without_coordinators};
use ottla_admin::{Admin, ErrorCode};
use ottla_base::sort::StableSort;
use ottla_client::Cluster;
use ottla_import::PartitionId;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::monitor::Monitor;
use crate::format::state::{Access, Acl, Quota};
use crate::task::Task;
use crate::{Error, Result};

const ACCESS_INTERVAL: Duration = Duration::from_secs(2);
/// For this long, the last ACLs or quotas stand in for a failed read.
const ACCESS_GRACE: Duration = Duration::from_secs(30);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// What a run needs of its source.
pub(crate) trait Source {
    /// It must be cancel safe.
    async fn next(&mut self) -> Result<CaptureEvent>;
    fn seek(&mut self, partition: &PartitionId, resume: Option<Resume>);
    fn end(&self, partition: &PartitionId) -> Option<i64>;
    fn obstacle(&self) -> Option<String>;
    fn access(&self) -> Access;
    /// Returns why the points may lack groups.
    fn hidden_groups(&self) -> Option<String>;
}

pub(crate) struct ClusterSource {
    capture: Capture,
    /// `None` until the first reads have ended.
    access: watch::Receiver<Option<Access>>,
    /// It is taken to report hidden coordinators once.
    monitor: Option<Arc<Monitor>>,
    /// The registry's topic and the reason, if the principal cannot see it. The capture then does not know that it is missing.
    schemas_denial: Option<(String, String)>,
    _tasks: [Task<()>; 2],
}

impl ClusterSource {
    pub(crate) fn start(
        cluster: &Cluster,
        options: CaptureOptions,
        schemas_denial: Option<(String, String)>,
        monitor: &Arc<Monitor>,
    ) -> Self {
        let (sender, access) = watch::channel(None);
        let tasks = [
            Task::spawn(poll_access(Admin::new(cluster), sender, monitor.clone())),
            Task::spawn(keep_reporting(Admin::new(cluster), monitor.clone())),
        ];
        ClusterSource {
            capture: Capture::start(cluster, options),
            access,
            monitor: Some(monitor.clone()),
            schemas_denial,
            _tasks: tasks,
        }
    }
}

impl Source for ClusterSource {
    async fn next(&mut self) -> Result<CaptureEvent> {
        _ = self.access.wait_for(Option::is_some).await;
        let mut event = self.capture.next().await.map_err(Error::cluster("read the cluster"))?;
        if let CaptureEvent::Point(point) = &mut event {
            self.schemas_denial.take_if(|(topic, _)| point.topics.contains_key(topic));
            if let Some((topic, why)) = self.schemas_denial.clone() {
                point.left_out.entry(topic).or_insert(why);
            }
        }
        if matches!(event, CaptureEvent::Point(_))
            && let Some(why) = self.capture.hidden_coordinators()
            && let Some(monitor) = self.monitor.take()
        {
            monitor.log(&without_coordinators(&why));
        }
        Ok(event)
    }

    fn seek(&mut self, partition: &PartitionId, resume: Option<Resume>) {
        self.capture.seek(partition, resume);
    }

    fn end(&self, partition: &PartitionId) -> Option<i64> {
        self.capture.source_end(partition)
    }

    fn obstacle(&self) -> Option<String> {
        self.capture.obstacle()
    }

    fn access(&self) -> Access {
        self.access.borrow().clone().unwrap_or_default()
    }

    fn hidden_groups(&self) -> Option<String> {
        self.capture.hidden_coordinators()
    }
}

/// Returns no ACLs for a cluster without an authorizer.
pub(crate) async fn read_acls(admin: &Admin) -> ottla_admin::Result<Vec<Acl>> {
    let resources = match admin.describe_acls(None).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        result => result?,
    };
    let mut acls = Vec::new();
    for (resource, entries) in resources {
        acls.extend(entries.into_iter().map(|entry| Acl {
            resource_type: resource.resource.code(),
            resource_name: resource.name.clone(),
            pattern_type: resource.pattern.code(),
            principal: entry.principal,
            host: entry.host,
            operation: entry.operation.code(),
            permission_type: entry.permission.code(),
        }));
    }
    acls.stable_sort();
    Ok(acls)
}

pub(crate) async fn read_quotas(admin: &Admin) -> ottla_admin::Result<Vec<Quota>> {
    let described = admin.describe_client_quotas(Vec::new(), &[]).await?.into_iter();
    let quotas = described.map(|quota| Quota {
        entity: quota.entity.into_iter().map(|(kind, name)| (kind.name().to_owned(), name)).collect(),
        // JSON has no infinity, which means no limit anyway.
        values: quota.values.into_iter().filter(|(_, value)| value.is_finite()).collect(),
    });
    let mut quotas: Vec<Quota> = quotas.collect();
    quotas.stable_sort_by(|a, b| a.entity.cmp(&b.entity));
    Ok(quotas)
}

/// The ACLs or the quotas, as far as they are known.
struct Polled<T> {
    subject: &'static str,
    last: Option<(Vec<T>, Instant)>,
    has_warned: bool,
}

impl<T: Clone> Polled<T> {
    async fn poll(
        &mut self,
        read: impl Future<Output = ottla_admin::Result<Vec<T>>>,
        monitor: &Monitor,
    ) -> Option<Vec<T>> {
        let why = match timeout(REQUEST_TIMEOUT, read).await {
            Ok(Ok(values)) => {
                (self.last, self.has_warned) = (Some((values.clone(), Instant::now())), false);
                return Some(values);
            }
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        self.last.take_if(|(_, at)| at.elapsed() > ACCESS_GRACE);
        if self.last.is_none() && !std::mem::replace(&mut self.has_warned, true) {
            let subject = self.subject;
            monitor.log(&format!(
                "failed to read the {subject}: {why}; restore points have no {subject} until that succeeds, which needs \
                 DESCRIBE and DESCRIBE_CONFIGS on the cluster"
            ));
        }
        self.last.as_ref().map(|(values, _)| values.clone())
    }
}

async fn poll_access(admin: Admin, sender: watch::Sender<Option<Access>>, monitor: Arc<Monitor>) {
    let mut acls = Polled { subject: "ACLs", last: None, has_warned: false };
    let mut quotas = Polled { subject: "quotas", last: None, has_warned: false };
    loop {
        let (acls, quotas) =
            tokio::join!(acls.poll(read_acls(&admin), &monitor), quotas.poll(read_quotas(&admin), &monitor));
        sender.send_replace(Some(Access { acls, quotas }));
        sleep(ACCESS_INTERVAL).await;
    }
}

/// Stores the status in the cluster. Returns why that has failed.
pub(crate) async fn report(admin: &Admin, monitor: &Monitor) -> Option<String> {
    match timeout(REQUEST_TIMEOUT, admin.report_backup(&monitor.topic()?, &monitor.status())).await {
        Ok(result) => result.err().map(|error| error.to_string()),
        Err(elapsed) => Some(elapsed.to_string()),
    }
}

async fn keep_reporting(admin: Admin, monitor: Arc<Monitor>) {
    let mut failures = 0u64;
    loop {
        sleep(if monitor.has_own_point() { REPORT_INTERVAL } else { REPORT_INTERVAL / 2 }).await;
        let failure = report(&admin, &monitor).await;
        failures = if failure.is_some() { failures + 1 } else { 0 };
        if let Some(why) = failure.filter(|_| failures == 3) {
            monitor.log(&format!(
                "failed to report the status to the cluster: {why}; the backup goes on, but ottla status does not show it"
            ));
        }
    }
}
